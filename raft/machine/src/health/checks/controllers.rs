//! Checks of the controllers: their number, their places, their links and their own setup.

use std::path::Path;

use crate::address::{split_endpoint, with_brackets};
use crate::health::protection::Code;
use crate::health::{ControllerChecks, Finding, Findings, Inputs, Operation as Op, Subject, UNKNOWN_GRACE};
use crate::id::ControllerId;
use crate::state::{Cluster, Controller, Host, State};
use crate::store::Store;
use crate::version::Version;

pub(super) fn check(state: &State, inputs: &Inputs, findings: &mut Findings) {
    let Some(cluster) = state.cluster() else { return };
    check_quorum(cluster, inputs, findings);
    check_witness(state, cluster, inputs, findings);
    for (id, checks) in &inputs.checks {
        check_links_of_learners(cluster, inputs, *id, findings);
        check_setup(state, *id, checks, findings);
        check_cloud(*id, checks, findings);
    }
    for (id, address) in &inputs.members {
        if !cluster.voters.contains(id) && !inputs.observations.answers_leader(*id) {
            let finding =
                Finding::hint(Code::ControllerSetup, *id, format!("{id} at {address} does not answer the leader"))
                    .meaning("It does not vote, so no decision waits for it.");
            findings.push(finding.advise("Check its process and its log.", []));
        }
    }
    check_unfinished_joins(state, inputs, findings);
}

/// A controller that has joined holds the cluster's keys and its address, even if it never became a member.
fn check_unfinished_joins(state: &State, inputs: &Inputs, findings: &mut Findings) {
    for Controller { id, address, .. } in state.controllers() {
        if inputs.members.contains_key(id) || state.cluster().is_some_and(|cluster| cluster.voters.contains(id)) {
            continue;
        }
        let finding = Finding::hint(Code::ControllerSetup, *id, format!("{id} at {address} joined, and is no member"))
            .meaning("It does not vote, and does not follow the log.");
        let advice =
            "If its join with --with-agent was interrupted, repeat that. Otherwise run {}, or give it up with {}.";
        findings.push(finding.advise(advice, [Op::AddMember.with("--promote --wait"), Op::RemoveMember.plain()]));
    }
}

fn cluster_hint(text: impl Into<String>) -> Finding {
    Finding::hint(Code::ClusterSetup, Subject::Cluster, text)
}

fn check_quorum(cluster: &Cluster, inputs: &Inputs, findings: &mut Findings) {
    let voters = cluster.voters.len();
    let advice = "Add controllers with {}: three tolerate the loss of one.";
    let add = [Op::CreateToken.with("--role controller")];
    if voters <= 1 {
        let meaning = "While it is down nothing is fenced, and nothing starts elsewhere.";
        findings.push(cluster_hint("one controller decides alone").meaning(meaning).advise(advice, add));
    } else if voters.is_multiple_of(2) {
        let finding = cluster_hint(format!("{voters} controllers vote, an even number")).meaning(format!(
            "They tolerate the loss of {}, as {} would.",
            voters / 2 - 1,
            voters - 1
        ));
        findings.push(finding.advise(advice, add));
    }
    if cluster.version < Version::PROTECTS_HOSTS {
        let text = format!("the cluster version is {}, below {}", cluster.version.0, Version::PROTECTS_HOSTS.0);
        let finding = cluster_hint(text).meaning(
            "A planned reboot counts as a failure, and a fence that is decided cannot be paused or cancelled.",
        );
        findings.push(finding.advise("Once every controller runs this release, run {}.", [Op::Upgrade.plain()]));
    }
    if inputs.are_voters_changing {
        let finding = cluster_hint("the voters are changing")
            .meaning("Until that ends, decisions need a majority of both the old and the new voters.");
        findings.push(finding.advise("Wait until {} no longer shows the change.", [Op::Status.plain()]));
    }
    if inputs.checks.values().any(|checks| checks.is_laboratory) {
        let meaning = "Controllers can be paused by tests, and simulated hosts are accepted.";
        let advice = "Take 'laboratory = true' out of every controller's configuration where real hosts are fenced.";
        findings.push(cluster_hint("laboratory mode is on").meaning(meaning).advise(advice, []));
    }
}

/// The links between voters are a part of the forecast.
fn check_links_of_learners(cluster: &Cluster, inputs: &Inputs, from: ControllerId, findings: &mut Findings) {
    let Some(tests) = inputs.observations.quorum_tests(from) else { return };
    for (to, test) in &tests.links {
        let Some(why) = test.failure() else { continue };
        let are_voters = cluster.voters.contains(&from) && cluster.voters.contains(to);
        // A member that the leader misses too has one finding for all its links.
        if !are_voters && inputs.observations.answers_leader(from) && inputs.observations.answers_leader(*to) {
            let finding = Finding::hint(Code::LinkBroken, *to, format!("{from} does not reach {to}: {why}"));
            findings.push(finding.detail(&format!("Let {from} connect to {}.", inputs.address(*to))));
        }
    }
}

fn check_setup(state: &State, id: ControllerId, checks: &ControllerChecks, findings: &mut Findings) {
    if checks.lacks_boot_id {
        let finding = Finding::hint(Code::ControllerSetup, id, format!("{id} cannot read the boot id of its machine"))
            .plural("controllers cannot read their boot id")
            .meaning(
                "If it runs on an enrolled host, it may vote to power that host off, and the quorum may go with it.",
            );
        let advice =
            "Let it read /proc/sys/kernel/random/boot_id (remove ProcSubset=pid from its unit), then restart it.";
        findings.push(finding.advise(advice, []));
    }
    if let Some(guest) = checks.own_guest.and_then(|guest| state.instance(&guest))
        && guest.ha_enabled
    {
        let text = format!("{id} runs inside the protected guest {}", guest.name);
        let finding = Finding::hint(Code::ControllerSetup, id, text).meaning(
            "A protected guest starts only with a quorum, so after a power cut of the site this controller waits for itself.",
        );
        let remedy = Op::SetGuest.with("--protection off --autostart on").on(guest);
        findings.push(finding.advise("Run {}, or move the controller.", [remedy]));
    }
    for warning in &checks.warnings {
        let finding = Finding::hint(Code::ControllerSetup, id, &warning.what);
        findings.push(finding.meaning(warning.meaning.clone()).detail(&warning.advice));
    }
}

fn check_cloud(id: ControllerId, checks: &ControllerChecks, findings: &mut Findings) {
    if let Some(why) = &checks.cloud.failure {
        let finding = Finding::new(Code::CloudUnusable, id, format!("{id} cannot use OpenStack: {why}"))
            .advise("Run {} on its machine.", [Op::DoctorOpenStack.plain()]);
        findings.add(finding.after(UNKNOWN_GRACE).blocking_arming());
    }
    if checks.cloud.is_unverified {
        let finding = Finding::hint(Code::CloudSetup, id, format!("{id} does not verify OpenStack's certificates"))
            .meaning("A machine that poses as Keystone gets the password.");
        let advice = "Remove 'verify: false' from its clouds.yaml, and set cacert to the CA file or the server's own certificate.";
        findings.push(finding.advise(advice, []));
    }
    if let Some(why) = &checks.cloud.untested {
        let text = format!("{id} could not test that Cinder and Neutron accept its credential: {why}");
        let finding =
            Finding::hint(Code::CloudSetup, id, text).meaning("If they refuse it, evacuated servers end in ERROR.");
        findings.push(finding.advise("Run {} on its machine.", [Op::DoctorOpenStack.plain()]));
    }
}

/// Two hosts that run controllers need a third controller elsewhere, the witness, which takes part in every decision.
fn check_witness(state: &State, cluster: &Cluster, inputs: &Inputs, findings: &mut Findings) {
    let hosts = Vec::from_iter(state.hosts().filter(|host| host.enrolment.is_some()).take(3));
    if hosts.len() != 2 {
        return;
    }
    let mut elsewhere = Vec::new();
    for id in &cluster.voters {
        let Some(seen) = inputs.observations.controllers.get(id) else { return };
        if seen.host(state).is_none() {
            elsewhere.push((*id, seen));
        }
    }
    if cluster.voters.len() - elsewhere.len() < 2 {
        return;
    }
    let mut hint = |text: String, meaning: &'static str, advice| {
        findings.push(Finding::hint(Code::WeakWitness, Subject::Cluster, text).meaning(meaning).advise(advice, []));
    };
    let Some((witness, seen)) = elsewhere.first() else {
        return hint(
            "every controller runs on one of the two hosts".into(),
            "The quorum can be lost together with a host, and then nothing is recovered.",
            "Run one controller on each host, and a third on a machine of its own: see \
             /usr/share/doc/quorumfence/deploy/docs/setup/witness.md.",
        );
    };
    for host in hosts.iter().filter(|host| seen.why_unfenceable(host).is_some()) {
        hint(
            format!("the witness {witness} cannot read the power of {}", host.id),
            "Only one other controller would be left to read it, so a power loss of that host gets the full wait.",
            "Give the witness a route to the BMCs.",
        );
    }
    if let Some(directory) = hosts.iter().find_map(|host| mailboxes_served_by(state, host, inputs.address(*witness))) {
        hint(
            format!("the witness {witness} also serves the mailbox directory {directory}"),
            "If it fails while one host is down, the other loses both ways to renew its lease, and resets.",
            "Put the mailboxes on another server, or switch self-fencing off.",
        );
    }
}

/// Returns a host's mailbox directory if that is on an NFS export of the machine with this address.
fn mailboxes_served_by<'a>(state: &'a State, host: &Host, address: &str) -> Option<&'a String> {
    let directory = state.segment_of(&host.id)?.policy.fencing.watchdog.0.as_ref()?;
    let machine = with_brackets(split_endpoint(address)?.0);
    for (store, reading) in &host.storage()?.stores {
        // A mount is named 'EXPORT on MOUNT POINT'.
        if let Store::Folder { mount, .. } = store
            && let Some((_, mount_point)) = mount.rsplit_once(" on ")
            && Path::new(directory).starts_with(mount_point)
            && reading.identity.starts_with(&format!("export {machine}:"))
        {
            return Some(directory);
        }
    }
    None
}
