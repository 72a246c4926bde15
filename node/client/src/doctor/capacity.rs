//! Capacity: how many hosts may be lost before a guest finds no room, or the minimum healthy share holds a fence back.

use quorumfence_machine::{LOSSES_MAX, Shortfall, capacity};

use super::{Check, ClusterView, Finding};

pub(super) fn check(cluster: &ClusterView) -> Check {
    let (mut findings, mut limits) = (Vec::new(), Vec::new());
    for segment in &cluster.segments {
        let (id, percent) = (&segment.id, segment.minimum_healthy_percent);
        let room = capacity(segment, &cluster.hosts, &cluster.instances);
        let allowed = segment.losses_allowed(&cluster.hosts, cluster.version);
        // Nova's instances are not known beforehand, but the share holds their recovery too.
        if allowed == 0 && room.hosts > 1 && (room.protected > 0 || segment.platform.is_nova()) {
            let finding = Finding::warning(
                format!("segment {id} would not recover the next host that it loses"),
                format!("It keeps {percent} % of its hosts healthy, so that fence would wait for a person."),
                format!("Add a host, bring one back, or run 'quorumfence segment set {id} --minimum-healthy PERCENT'."),
            );
            findings.push(finding.grouped_as("segments are at their minimum healthy share", id));
        }
        if room.protected == 0 {
            continue;
        }
        let (losses, why) = if !segment.policy.enabled || !segment.evacuation_enabled {
            (0, ", which recovers no guest".into())
        } else if allowed < room.losses {
            (allowed, format!(", which keeps {percent} % healthy"))
        } else {
            (room.losses, String::new())
        };
        let or_more = if losses == LOSSES_MAX && allowed > losses { " or more" } else { "" };
        limits.push((losses, format!("{losses} of {} hosts{or_more} may be lost in segment {id}{why}", room.hosts)));
        if let Some(Shortfall { lost, parked }) = room.shortfall.filter(|loss| loss.lost.len() == 1) {
            let finding = Finding::warning(
                format!("segment {id} has no room for the loss of {}", lost[0]),
                format!("{parked} of its guests would wait until a host is back."),
                "Add a host, or switch protection off for guests of low priority.",
            );
            findings.push(finding.grouped_as("segments have no room for the loss of a host", id));
        }
    }
    let scarcest = limits.into_iter().min_by_key(|(losses, _)| *losses);
    let seen = scarcest.map_or_else(|| "no protected guest is running".into(), |(_, summary)| summary);
    Check { name: "capacity", seen, findings }
}

#[cfg(test)]
mod tests {
    use super::super::sample::cluster;
    use super::*;

    #[test]
    fn a_loss_that_the_minimum_healthy_share_would_hold_is_not_promised() {
        let of_three = |percent| {
            let mut cluster = cluster();
            cluster.hosts.push(cluster.hosts[0].clone());
            cluster.hosts[2].id = quorumfence_node_core::sample::host("c");
            cluster.segments[0].minimum_healthy_percent = percent;
            let Check { seen, findings, .. } = check(&cluster);
            (seen, findings.len())
        };
        assert_eq!(of_three(33), ("2 of 3 hosts may be lost in segment default".into(), 0));
        assert_eq!(of_three(50), ("1 of 3 hosts may be lost in segment default, which keeps 50 % healthy".into(), 0));
        assert_eq!(of_three(67), ("0 of 3 hosts may be lost in segment default, which keeps 67 % healthy".into(), 1));
    }

    #[test]
    fn the_first_loss_that_has_no_room_is_told() {
        let mut cluster = cluster();
        let Check { seen, findings, .. } = check(&cluster);
        assert_eq!((seen.as_str(), findings), ("1 of 2 hosts may be lost in segment default", vec![]));
        cluster.instances[0].memory_mib = 16_000;
        let Check { seen, findings, .. } = check(&cluster);
        assert_eq!(seen, "0 of 2 hosts may be lost in segment default");
        let what: Vec<&str> = findings.iter().map(|finding| finding.what.as_str()).collect();
        assert_eq!(what, ["segment default has no room for the loss of a"]);
    }
}
