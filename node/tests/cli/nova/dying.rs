//! Controller crashes at each step of an evacuation: no server is evacuated twice.
//!
//! A call that never reached Nova is made again when it cannot arrive any more, which is after five minutes. To see that too:
//! `QUORUMFENCE_LATE_CALLS=1 ./deploy/cargo.sh test --workspace --test cli nova::dying -- --ignored`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::site::Site;

/// Requests that a leader needs to poll three servers three times each; it would call after the first.
const POLL_REQUESTS: u32 = 18;

/// Most of the wait for a call that may still arrive.
const LATE_CALL: Duration = Duration::from_secs(280);

/// Returns the servers that Nova was asked to move; each MUST have been asked for once, and taken.
fn asked_for(site: &Site) -> BTreeSet<String> {
    let calls = site.cloud.calls();
    let once: BTreeSet<String> = calls.iter().filter(|(_, answer)| *answer == 200).map(|(id, _)| id.clone()).collect();
    assert_eq!(once.len(), calls.len(), "{calls:?}");
    once
}

fn running(site: &Site) -> BTreeSet<String> {
    site.each_on_one_host().into_values().flatten().filter(|(_, state)| state == "running").map(|(id, _)| id).collect()
}

#[test]
#[ignore = "needs Nova and Keystone"]
fn a_controller_that_dies_at_every_step_asks_for_each_server_once_in_all_its_lives() {
    let mut site = Site::with_hosts("nova-shared-disks", "password", &["cmp-1", "cmp-2", "cmp-3", "cmp-4", "cmp-5"]);
    // Members of a group are moved one after the other, so each death is of one step.
    let moved = ["unanswered", "followed", "read"].map(|name| site.cloud.boot_apart("cmp-1", name, "soft"));
    let held = ["looked-at", "dropped", "failed"].map(|name| site.cloud.boot("cmp-2", name));
    let steps = [
        "undone/GET/os-services".into(),
        "undone/PUT/os-services".into(),
        "done/PUT/os-services".into(),
        "undone/detail".into(),
        "done/os-server-groups".into(),
        format!("done/POST/{}", moved[0]),
        format!("undone/os-migrations/after-{}", moved[1]),
        format!("done/os-migrations/after-{}", moved[2]),
    ];
    steps.iter().for_each(|step: &String| site.cloud.ask::<()>(&format!("trap/{step}")));
    site.fail_first_host();
    for step in 1..=steps.len() {
        site.wait_until_trapped(step);
        site.restart_controller();
    }
    site.recovered();
    let all: BTreeSet<String> = moved.iter().chain(&held).cloned().collect();
    assert_eq!((asked_for(&site), running(&site)), (moved.clone().into(), all.clone()));

    for (step, server) in ["undone/GET/servers", "undone/POST", "fails/POST"].iter().zip(&held) {
        site.cloud.ask::<()>(&format!("trap/{step}/{server}"));
    }
    site.fail_host(1);
    site.wait_until_trapped(steps.len() + held.len());
    site.restart_controller();
    let asked = || site.cloud.ask::<(u32, u32)>("asked").0;
    let before = asked();
    site.lab.eventually(&["status"], |ran| ran.code == 0 && asked() >= before + POLL_REQUESTS);
    assert_eq!(
        asked_for(&site),
        moved.clone().into(),
        "it reads back, and does not call while an earlier call may arrive"
    );
    if std::env::var_os("QUORUMFENCE_LATE_CALLS").is_some() {
        std::thread::park_timeout(LATE_CALL);
        assert_eq!(asked_for(&site), moved.into());
        held.iter().for_each(|server| site.wait_for_event(&format!("Nova moved {server} from cmp-2")));
        assert_eq!((asked_for(&site), running(&site)), (all.clone(), all));
    }
}
