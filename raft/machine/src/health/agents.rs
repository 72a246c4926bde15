//! Findings about what agents' connections have shown the judging controller: whom it refuses to hear, and whose ping
//! address is another machine's. Every agent connects to every controller, so none needs to ask the others.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Findings, Operation as Op, Remedy, Subject};
use crate::health::protection::Code;
use crate::id::{ControllerId, HostId, SystemUuid};
use crate::state::{Host, HostState, State};
use crate::time::{Millis, span};

/// What the judging controller knows from its own connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConnectionFacts {
    /// The agents whose heartbeats it does not count.
    pub refused: Vec<RefusedAgent>,
    /// For each host, a ping address that its agent does not have.
    pub foreign_pings: BTreeMap<HostId, String>,
    /// The controller, if its clock is earlier than the signing of its certificate, and by how much.
    pub early_clock: Option<(ControllerId, Millis)>,
    /// The hosts that another Masakari in the cloud's catalog has in an enabled segment.
    pub in_other_masakari: BTreeSet<HostId>,
    /// Why that Masakari has not listed its segments.
    pub masakari_failure: Option<String>,
}

/// An agent whose heartbeats do not count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedAgent {
    /// The name in its certificate.
    pub host: HostId,
    /// Where it connects from.
    pub address: Option<IpAddr>,
    /// Why it is refused.
    pub why: AgentRefusal,
}

/// Why an agent's heartbeats do not count.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum AgentRefusal {
    /// The machine that had its name before still shows life, at this address.
    SecondMachine(Option<IpAddr>),
    /// It was the one that counted of two machines with one name. Both are silent, so an Off may be that of the other.
    Contested,
    /// It runs on this machine, and the host is known as another one.
    OtherMachine(SystemUuid),
    /// Its certificate is valid, and the log has no such host.
    UnknownHost,
    /// Its certificate is refused, in these words.
    Certificate(String),
    /// TLS handshakes from its last address fail over its certificate or the controller's, in these words.
    Handshake(String),
}

pub(super) fn check(state: &State, facts: &ConnectionFacts, findings: &mut Findings) {
    for agent in &facts.refused {
        findings.add(refused(state, agent));
    }
    for (host, address) in &facts.foreign_pings {
        if let Some(host) = state.host(host) {
            let finding = misdirected_ping(host, address, "not among the addresses that its agent reports");
            findings.add(finding.blocking_arming());
        }
    }
    if let Some((id, early_by)) = facts.early_clock {
        let text = format!("the clock of {id} is {} before the signing of its own certificate", span(early_by));
        let finding = Finding::new(Code::ClocksApart, id, text)
            .meaning("Events have wrong times, and this controller signs no certificates.")
            .advise("Set the clock, and check its battery and its time server.", []);
        findings.add(finding.detail(&format!("If the clock is right, run 'quorumfence cert rotate {id}'.")));
    }
}

pub(super) fn misdirected_ping(host: &Host, address: &str, whose: &str) -> Finding {
    Finding::new(Code::PingMisdirected, host, format!("host {} is pinged at {address}, which is {whose}", host.id))
        .advise("If it is not the host's own, drop it with {}.", [Op::SetHost.with("--remove-ping").value(address)])
}

fn at(address: Option<IpAddr>) -> String {
    address.map_or_else(|| "at an unknown address".into(), |address| format!("at {address}"))
}

fn refused(state: &State, agent: &RefusedAgent) -> Finding {
    let RefusedAgent { host, address, why } = agent;
    let finding = |text: String| Finding::new(Code::AgentRefused, Subject::Host(host.clone()), text);
    let there = at(*address);
    let is_fenced = state.host(host).is_some_and(|host| matches!(host.state, HostState::Fenced { .. }));
    let rejoin = format!(
        "Run 'quorumfence token create --role agent'. Then stop the agent on {host}, run 'quorumfence agent join --again \
         --host {host} --controller HOST:PORT --token TOKEN' there, and start it again."
    );
    match why {
        AgentRefusal::SecondMachine(first) => {
            let text = format!("two machines have the name {host}: the first {}, and a second {there}", at(*first));
            if is_fenced {
                let advice = "If the second is the host itself, run {}. If it is a copy, power it off.";
                return finding(text).advise(advice, [enrol_again(state.host(host))]);
            }
            let advice = "Find out which is the copy, and power it off: stopping its agent would leave its guests running. \
                          If there is no copy, and the host has only moved to another address, run {}.";
            finding(text).advise(advice, [Op::Fence.with("--reason moved")])
        }
        AgentRefusal::Contested => {
            let text = format!(
                "two machines had the name {host}, and its fencing device may switch the wrong one; the machine {there} \
                 may still run its guests"
            );
            let advice = "Make sure that this machine is off, or runs none of them. Then run {}.";
            finding(text).advise(advice, [Op::ConfirmDead.with("--reason checked")])
        }
        AgentRefusal::OtherMachine(machine) => {
            let advice = if is_fenced {
                "If its mainboard was replaced and the old one stays off, run {}. If it is a copy, stop its agent."
            } else {
                "If it is a copy, stop its agent. If the mainboard was replaced, keep the new one off until the host is \
                 fenced or confirmed dead, and then run {}."
            };
            finding(format!("an agent {there} has the name {host}, but runs on another machine, {machine}"))
                .advise(advice, [enrol_again(state.host(host))])
        }
        AgentRefusal::UnknownHost => {
            let steps = format!(
                "{rejoin} If it runs no guests and is not to be a member, run 'quorumfence finding accept agent_refused \
                 {host}' instead."
            );
            finding(format!("{host} {there} has a valid certificate, but the cluster does not know that host"))
                .meaning("After a restore, it may be running guests that the cluster takes for down.")
                .detail(&steps)
        }
        AgentRefusal::Handshake(words) => finding(format!("the agent of {host} {there} cannot connect: {words}"))
            .advise("Check that host's clock. If it is right, the agent needs a new certificate.", [])
            .detail(&rejoin),
        AgentRefusal::Certificate(words) => finding(format!("the agent of {host} {there} is refused: {words}"))
            .advise("Give it a new certificate, or stop it.", [])
            .detail(&rejoin)
            // The agent of a host that was removed may well run on.
            .note_unless(state.host(host).is_some_and(|host| host.enrolment.is_some())),
    }
}

/// A new mainboard has a new BMC, which the cluster has to meet.
fn enrol_again(host: Option<&Host>) -> Remedy {
    if host.is_some_and(|host| host.devices().any(|device| device.identity.is_some())) {
        return Op::Enrol.with("--bmc ADDRESS --user USER --password-file FILE");
    }
    Op::Enrol.plain()
}
