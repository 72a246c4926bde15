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
    use serde_json::{Value, json};

    use super::assert_controllers_agree;
    use crate::lab::{Lab, Ran, failed};
    use crate::members::{enter, join};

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

    fn leader(ran: &Ran) -> Option<String> {
        let list: Value = serde_json::from_str(&ran.out).ok()?;
        let row = list["items"].as_array()?.iter().find(|row| row["leader"] == true)?;
        Some(row["name"].as_str()?.into())
    }

    #[test]
    fn a_controller_whose_state_differs_is_named_and_spreads_it_nowhere_until_it_is_replaced() {
        let mut lab = Lab::empty();
        let known = lab.found();
        let first = lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        for number in ["2", "3"] {
            join(&mut lab, &known, number);
        }
        lab.must(&["segment", "create", "rack-7"]);
        assert_controllers_agree(&lab);
        lab.eventually(&["cluster", "upgrade", "--yes"], |ran| ran.code == 0);
        assert_eq!(differing(&lab), [""; 0]);

        // The command line asks the first controller first.
        lab.stop(first);
        lose_segment(&lab, "c1", "rack-7");
        lab.start_controller("c1");
        lab.eventually(&["finding", "list"], |ran| ran.out.contains("state_differs"));
        assert_eq!(differing(&lab), ["controller-1"]);
        let alarm = "controller-1 has applied the same log as the others (controller-2, controller-3), but its state \
                     differs from theirs";
        assert_eq!(lab.items(&["status"])[0]["needsPerson"], json!([alarm]));

        lab.eventually(&["leader", "transfer", "1"], |ran| ran.code == 0);
        lab.eventually(&["-o", "json", "member", "list"], |ran| leader(ran).is_some_and(|name| name != "controller-1"));
        let backup = lab.must(&["cluster", "backup", "cluster.backup"]);
        assert!(backup.contains("1 segment") && !backup.contains("by controller-1"), "{backup}");

        let refusal = format!(
            "error: {alarm}, so nothing was changed. Remove it with 'quorumfence member remove controller-1 --reason TEXT \
             --demote'. Then stop it, move its data directory away, and join it again with a token from 'quorumfence \
             token create --role controller'. Keep the old directory for a bug report.\n"
        );
        assert_eq!(lab.run(&["cluster", "upgrade", "--yes"]), failed(4, &refusal));
        enter(&mut lab, &known, "4");
        assert_eq!(lab.run(&["member", "add", "4"]), failed(4, &refusal));

        lab.must(&["member", "remove", "controller-1", "--reason", "differs", "--demote", "--yes"]);
        lab.must(&["member", "add", "4", "--promote", "--wait"]);
        lab.eventually(&["cluster", "upgrade", "--yes"], |ran| ran.code == 0);
        assert_eq!(differing(&lab), [""; 0]);
        assert_controllers_agree(&lab);
    }
}
