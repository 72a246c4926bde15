//! Storage heartbeats: who reads the file of a silent host.

use crate::command::Change;
use crate::guest::HostDetails;
use crate::policy::{View, storage_witnesses};
use crate::state::tests::rig::{Rig, boot, host};
use crate::time::Millis;

#[test]
fn only_a_silent_host_is_read_and_only_by_peers_that_write_to_its_directories() {
    let (mut rig, mut view, now) = (Rig::green().upgraded(), View::default(), Millis(60_000));
    for (number, lost) in [(1, ""), (2, ""), (3, "it hangs")] {
        let (mut report, mut details) = (Rig::list(number, &[number]), HostDetails::default());
        details.monitors.directories.insert("/s".into(), lost.into());
        *report.details = Some(details.into());
        rig.ok(Change::AgentReport { host: host(number), report });
        view.heard(&host(number), boot(number), now, Millis(2500));
    }
    assert_eq!(storage_witnesses(&rig.state, &view, now), [].into());
    let later = now + Millis(5000);
    [2, 3].into_iter().for_each(|number| view.heard(&host(number), boot(number), later, Millis(2500)));
    assert_eq!(storage_witnesses(&rig.state, &view, later), [(host(2), vec![host(1)])].into());
}
