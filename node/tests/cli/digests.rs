//! Controllers that notice that their states differ.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_node_client::client::{Client, Stub};
use quorumfence_node_pki::operator::Context;
use quorumfence_proto::pb;

use super::lab::Lab;

const DEADLINE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

/// Waits until three controllers of any releases are at one entry, and fails unless they have one digest there.
///
/// The caller must keep the log quiet. This uses `status`, which every release has.
pub(crate) fn assert_controllers_agree(lab: &Lab) {
    // This also writes the addresses of all controllers into the context.
    lab.eventually(&["status"], |ran| ran.code == 0);
    let path = lab.path("operator.toml");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let context = Context::load(&path).expect("it was written");
    let ids = Vec::from_iter(context.controllers.keys().copied());
    assert_eq!(ids.len(), 3, "the context knows all controllers");
    let mut client = Client::new(context, path, DEADLINE);
    let mut seen = Vec::new();
    for _ in 0..DEADLINE.as_millis() / PAUSE.as_millis() {
        seen.clear();
        for id in &ids {
            let status = async |mut stub: Stub| stub.status(pb::ReadRequest { local: true }).await;
            let reply = runtime.block_on(client.ask(*id, status)).expect("it answers");
            seen.push((reply.applied, reply.digest));
        }
        // An older release may read its index and its digest at different entries, so one difference proves nothing.
        if BTreeSet::from_iter(&seen).len() == 1 {
            return;
        }
        std::thread::park_timeout(PAUSE);
    }
    panic!("the controllers' entries and digests stay different: {seen:?}");
}

mod slow {
    use quorumfence_storage::{Batch, Column, Kv, Range, Rocks};
    use serde_json::json;

    use super::assert_controllers_agree;
    use crate::lab::{Lab, failed};
    use crate::members::{join, three};

    /// Takes a segment out of a stopped controller's store, as a bug in one release might.
    fn lose_segment(lab: &Lab, data_dir: &str, segment: &str) {
        let store = Rocks::open(&lab.path(data_dir).join("store/rocksdb")).expect("its controller is stopped");
        let rows = store.scan(Column::Records, &Range::all()).expect("it can be read");
        let (key, _) = rows.into_iter().find(|(key, _)| key.ends_with(segment.as_bytes())).expect("it is stored");
        let mut batch = Batch::default();
        batch.delete(Column::Records, key);
        store.write(batch).expect("it can be written");
    }

    fn differing(lab: &Lab) -> Vec<String> {
        let findings = lab.items(&["finding", "list"]);
        let rows = findings.as_array().expect("a list").iter().filter(|row| row["code"] == "state_differs");
        rows.map(|row| row["subject"].as_str().expect("a subject").into()).collect()
    }

    #[test]
    fn a_controller_whose_state_differs_is_named_and_blocks_an_upgrade_until_it_is_replaced() {
        let (mut lab, known, [_, third]) = three();
        lab.must(&["segment", "create", "rack-7"]);
        assert_controllers_agree(&lab);
        lab.eventually(&["cluster", "upgrade", "--yes"], |ran| ran.code == 0);
        assert_eq!(differing(&lab), [""; 0]);

        lab.stop(third);
        lose_segment(&lab, "c3", "rack-7");
        lab.start_controller("c3");
        // The controller that differs finds that out by itself, and does so as the leader too.
        lab.eventually(&["leader", "transfer", "3"], |ran| ran.code == 0);
        lab.eventually(&["finding", "list"], |ran| ran.out.contains("state_differs"));
        assert_eq!(differing(&lab), ["controller-3"]);
        let alarm = "controller-3 has applied the same log as the others (controller-1, controller-2), but its state \
                     differs from theirs";
        assert_eq!(lab.items(&["status"])[0]["needsPerson"], json!([alarm]));
        let refusal = format!(
            "error: {alarm}, so nothing was changed. Remove it with 'quorumfence member remove controller-3 --reason TEXT \
             --demote'. Then stop it, move its data directory away, and join it again with a token from 'quorumfence \
             token create --role controller'. Keep the old directory for a bug report.\n"
        );
        assert_eq!(lab.run(&["cluster", "upgrade", "--yes"]), failed(4, &refusal));
        lab.must(&["segment", "create", "it-still-leads"]);

        lab.must(&["member", "remove", "controller-3", "--reason", "differs", "--demote", "--yes"]);
        join(&mut lab, &known, "4");
        lab.eventually(&["cluster", "upgrade", "--yes"], |ran| ran.code == 0);
        assert_eq!(differing(&lab), [""; 0]);
        assert_controllers_agree(&lab);
    }
}
