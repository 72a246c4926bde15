//! Controller check: the number of voters, and whether each reaches the others.

use quorumfence_machine::protection::Code;
use quorumfence_machine::{ControllerId, Version};

use super::{Check, ClusterView, Finding, Member};

pub(super) fn check(cluster: &ClusterView) -> Check {
    let voters = cluster.members.iter().filter(|member| member.votes).count();
    let silent: Vec<ControllerId> =
        cluster.members.iter().filter(|member| !member.answers).map(|member| member.id).collect();
    let mut findings = Vec::new();
    findings.extend(cluster.members.iter().filter(|member| !member.answers).map(does_not_answer));
    findings.extend(broken_links(cluster, &silent));
    findings.extend(cluster.observations.iter().filter(|(id, _)| !silent.contains(id)).filter_map(
        |(id, observation)| {
            let why = observation.as_ref().err()?;
            Some(Finding::warning(
                format!("this machine cannot ask {id}: {why}"),
                "Its view of the hosts and their fencing devices was not checked.",
                "Run 'quorumfence doctor' where every controller can be reached.",
            ))
        },
    ));
    findings.extend(number(voters));
    for (id, _) in cluster.seen().filter(|(_, observation)| observation.knows_boot == Some(false)) {
        let finding = Finding::warning(
            format!("{id} cannot read the boot id of its machine"),
            "If it runs on an enrolled host, it may vote to power that host off, and the quorum may go with it.",
            "Let it read /proc/sys/kernel/random/boot_id (remove ProcSubset=pid from its unit), then restart it.",
        );
        findings.push(finding.grouped_as("controllers cannot read their boot id", id));
    }
    findings.extend(cluster.seen().filter_map(|(id, seen)| Some(inside_guest(id, seen.inside_guest.as_ref()?))));
    let warnings = cluster.seen().flat_map(|(_, seen)| &seen.warnings);
    findings.extend(warnings.map(|warning| Finding::warning(&warning.what, &warning.meaning, &warning.advice)));
    if cluster.version < Version::PROTECTS_HOSTS {
        findings.push(Finding::warning(
            format!("the cluster version is {}, below {}", cluster.version.0, Version::PROTECTS_HOSTS.0),
            "A planned reboot counts as a failure, and a fence that is decided cannot be paused or cancelled.",
            "Once every controller runs this release, run 'quorumfence cluster upgrade'.",
        ));
    }
    if cluster.is_changing_members {
        findings.push(Finding::warning(
            "the voters are changing",
            "Until that ends, decisions need a majority of both the old and the new voters.",
            "Wait until 'quorumfence status' no longer shows the change.",
        ));
    }
    if cluster.is_laboratory {
        findings.push(Finding::warning(
            "laboratory mode is on",
            "Controllers can be paused by tests, and simulated hosts are accepted.",
            "Take 'laboratory = true' out of every controller's configuration where real hosts are fenced.",
        ));
    }
    Check { name: "controllers", seen: format!("{voters} vote"), findings }
}

fn does_not_answer(member: &Member) -> Finding {
    let Member { id, address, votes, .. } = member;
    let what = format!("{id} at {address} does not answer the leader");
    let advice = format!(
        "Check its process and its log. If it is permanently gone, 'quorumfence member replace {id} NEW' puts \
         another one in its place."
    );
    if *votes {
        let meaning = "Its vote is missing: the cluster is closer to losing its quorum, which stops fencing.";
        Finding {
            code: Some(Code::VoterMissing.name().into()),
            subject: Some(id.to_string()),
            ..Finding::stop(what, meaning, advice)
        }
    } else {
        Finding::warning(what, "It does not vote, so no decision waits for it.", advice)
    }
}

/// Returns where one controller does not reach another that the leader reaches.
fn broken_links(cluster: &ClusterView, silent: &[ControllerId]) -> Vec<Finding> {
    let votes = |id: ControllerId| cluster.members.iter().any(|member| member.id == id && member.votes);
    let contacts = cluster
        .seen()
        .flat_map(|(from, observation)| observation.members.iter().map(move |(to, time)| (from, *to, time)));
    let contacts = contacts.filter(|(from, to, _)| !silent.contains(from) && !silent.contains(to));
    let broken_link = |(from, to, answered): (ControllerId, ControllerId, &Result<_, String>)| {
        let why = answered.as_ref().err()?;
        let what = format!("{from} does not reach {to}: {why}");
        let meaning = format!("While {from} leads, {to} counts as dead.");
        let advice = format!("Let {from} connect to {}.", cluster.address(to));
        let both_vote = votes(from) && votes(to);
        Some(if both_vote { Finding::stop(what, meaning, advice) } else { Finding::warning(what, meaning, advice) })
    };
    contacts.filter_map(broken_link).collect()
}

fn number(voters: usize) -> Option<Finding> {
    let (what, meaning): (String, String) = match voters {
        1 => (
            "one controller decides alone".into(),
            "While it is down nothing is fenced, and nothing starts elsewhere.".into(),
        ),
        count if count % 2 == 0 => {
            let meaning = format!("They tolerate the loss of {}, as {} would.", count / 2 - 1, count - 1);
            (format!("{count} controllers vote, an even number"), meaning)
        }
        _ => return None,
    };
    let advice = "Add controllers with 'quorumfence token create --role controller': three tolerate the loss of one.";
    Some(Finding::warning(what, meaning, advice))
}

fn inside_guest(controller: ControllerId, guest: &str) -> Finding {
    Finding::warning(
        format!("{controller} runs inside the protected guest {guest}"),
        "A protected guest starts only with a quorum, so after a power cut of the site this controller waits for itself.",
        format!("Run 'quorumfence instance set {guest} --protection off --autostart on', or move the controller."),
    )
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::super::sample::{cluster, seen_by};
    use super::*;

    fn found(change: impl FnOnce(&mut ClusterView)) -> Vec<(Severity, String)> {
        let mut cluster = cluster();
        change(&mut cluster);
        check(&cluster).findings.into_iter().map(|finding| (finding.grade, finding.what)).collect()
    }

    #[test]
    fn three_that_reach_each_other_are_well() {
        assert_eq!(found(|_| {}), []);
    }

    #[test]
    fn a_hidden_boot_id_and_an_old_cluster_version_are_reported() {
        let found = found(|cluster| {
            seen_by(cluster, 2).knows_boot = Some(false);
            seen_by(cluster, 3).knows_boot = None;
            cluster.version = Version(3);
        });
        let expected = ["controller-2 cannot read the boot id of its machine", "the cluster version is 3, below 4"];
        assert_eq!(found, expected.map(|what| (Severity::Warning, what.into())));
    }

    #[test]
    fn a_controller_inside_a_protected_guest_is_named() {
        let found = found(|cluster| seen_by(cluster, 2).inside_guest = Some("ctl2".into()));
        assert_eq!(found, [(Severity::Warning, "controller-2 runs inside the protected guest ctl2".into())]);
    }

    #[test]
    fn a_voter_that_does_not_answer_is_one_finding() {
        let silent = found(|cluster| {
            cluster.members[1].answers = false;
            cluster.observations.insert(ControllerId(2), Err("it cannot be reached".into()));
            seen_by(cluster, 3).members.insert(ControllerId(2), Err("no answer in time".into()));
        });
        assert_eq!(silent, [(Severity::Stop, "controller-2 at c2:7420 does not answer the leader".into())]);
    }

    #[test]
    fn a_broken_link_between_followers_is_found() {
        let broken_link = found(|cluster| {
            seen_by(cluster, 2).members.insert(ControllerId(3), Err("no answer in time".into()));
        });
        assert_eq!(
            broken_link,
            [(Severity::Stop, "controller-2 does not reach controller-3: no answer in time".into())]
        );
        let unseen = found(|cluster| {
            cluster.observations.insert(ControllerId(2), Err("it cannot be reached".into()));
        });
        assert_eq!(unseen, [(Severity::Warning, "this machine cannot ask controller-2: it cannot be reached".into())]);
    }

    #[test]
    fn a_number_of_voters_that_bears_less_than_one_thinks_is_found() {
        let reported = |voters| number(voters).map(|finding| finding.what);
        assert_eq!(reported(1).as_deref(), Some("one controller decides alone"));
        assert_eq!(reported(4).as_deref(), Some("4 controllers vote, an even number"));
        assert_eq!((reported(3), reported(5)), (None, None));
    }
}
