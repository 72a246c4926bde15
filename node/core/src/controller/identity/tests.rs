use quorumfence_machine::{Actor, Change, Evidence, Verdict, Vote};

use super::Probed::{Answered, NotSent, Silent};
use super::*;
use crate::sample::{Log, ME, boot, host, report};

const OLD: [u8; 4] = [192, 0, 2, 1];

struct Site {
    log: Log,
    view: View,
    identities: Identities,
}

impl Site {
    /// The host has booted with the id 1, and was last heard at 100 s.
    fn new() -> Self {
        let mut view = View::default();
        view.heard(&host("a"), boot(1), Millis(100_000), Millis(1000));
        let mut log = Log::of(&["a"]);
        log.report("a", report(1, Vec::new()));
        log.vote(vec![Vote {
            host: host("a"),
            verdict: Verdict::Alive { boot: boot(1) },
            evidence: Evidence::default(),
        }]);
        log.apply(Actor::Controller(ME), Change::HostAdmit { host: host("a"), boot: boot(1) }).unwrap();
        Self { log, view, identities: Identities::default() }
    }

    fn counts(&mut self, number: u8, claimant: &Claimant, now: u64) -> bool {
        let host = self.log.state.host(&host("a")).unwrap();
        let claim = Claim { host, boot: boot(number), claimant, known_address: Some(OLD.into()) };
        self.identities.judge(&self.log.state, &self.view, &claim, Millis(now)).is_none()
    }

    fn probe(&mut self, probed: Probed, now: u64) {
        assert_eq!(self.identities.due_probes(Millis(now)), [(host("a"), OLD.into())]);
        self.identities.probed(&(host("a"), probed), Millis(now));
    }
}

fn at(address: [u8; 4]) -> Claimant {
    Claimant { address: Some(address.into()), ..Claimant::default() }
}

#[test]
fn a_new_boot_counts_once_the_boot_before_is_silent_on_the_network_and_on_its_storage() {
    let mut site = Site::new();
    assert!(site.counts(1, &at(OLD), 100_100));
    assert!(!site.counts(2, &at(OLD), 100_100));
    assert!(site.counts(2, &at(OLD), 103_001));
    site.view.hosts.get_mut(&host("a")).unwrap().storage.wrote = Some(Millis(120_000));
    assert!(!site.counts(2, &at(OLD), 125_000));
    assert!(site.counts(2, &at(OLD), 131_000));
}

#[test]
fn at_another_address_it_counts_once_the_old_one_has_stopped_answering() {
    let mut site = Site::new();
    let copy = at([192, 0, 2, 9]);
    for (probed, now) in [Answered, Silent, NotSent, NotSent, Answered, Silent, Silent].into_iter().zip(108..) {
        assert!(!site.counts(2, &copy, now * 1000));
        site.probe(probed, now * 1000);
    }
    assert!(site.counts(2, &copy, 115_000));

    let has_both = Claimant { own_addresses: [OLD.into()].into(), ..copy };
    assert!(Site::new().counts(2, &has_both, 110_000));
}

#[test]
fn a_boot_that_ran_beside_the_host_does_not_take_its_place_when_the_host_dies() {
    let mut site = Site::new();
    assert!(!site.counts(2, &at(OLD), 100_100));
    site.view.heard(&host("a"), boot(1), Millis(110_000), Millis(1000));
    assert!(!site.counts(2, &at(OLD), 500_000));
    assert!(site.counts(3, &at(OLD), 500_000));
}

#[test]
fn a_copy_stays_one_if_the_host_falls_silent_just_before_the_alarm() {
    let mut site = Site::new();
    assert!(!site.counts(2, &at(OLD), 100_100));
    site.view.heard(&host("a"), boot(1), Millis(105_600), Millis(1000));
    assert!(!site.counts(2, &at(OLD), 100_100 + SHOWN_AFTER.0));
    assert!(!site.counts(2, &at(OLD), 500_000));
}

#[test]
fn an_address_from_before_a_restart_must_be_found_silent_too() {
    let mut site = Site { view: View::default(), ..Site::new() };
    let moved = at([198, 51, 100, 1]);
    for (probed, now) in [Answered, NotSent, NotSent, Silent, Silent].into_iter().zip(1..) {
        assert!(!site.counts(2, &moved, now * 1000));
        site.probe(probed, now * 1000);
    }
    assert!(site.counts(2, &moved, 6000));
}

#[test]
fn only_a_present_claim_of_another_host_takes_an_address_over() {
    let is_taken = |why, now| {
        let mut identities = Identities::default();
        identities.refuse(RefusedAgent { host: host("b"), address: Some(OLD.into()), why }, Millis(1000));
        identities.has_other_claim_at(&host("a"), OLD.into(), Millis(now))
    };
    assert!(is_taken(AgentRefusal::SecondMachine(None), 2000));
    assert!(!is_taken(AgentRefusal::SecondMachine(None), 60_000));
    assert!(!is_taken(AgentRefusal::UnknownHost, 2000));
    assert!(!is_taken(AgentRefusal::Handshake(String::new()), 2000));
}

#[test]
fn a_copy_stays_one_when_it_reboots_until_the_fenced_host_is_enrolled_again() {
    let mut site = Site::new();
    let copy = Claimant { own_addresses: [OLD.into()].into(), ..at([192, 0, 2, 9]) };
    assert!(!site.counts(2, &copy, 100_100));
    site.view.heard(&host("a"), boot(1), Millis(110_000), Millis(1000));
    assert!(!site.counts(2, &copy, 110_100));
    assert!(!site.counts(3, &copy, 500_000));
    let mut original = site.log.state.host(&host("a")).unwrap().clone();
    site.identities.enrolled(&original);
    assert!(!site.counts(3, &copy, 500_000));
    original.state = HostState::Fenced { token: quorumfence_machine::Token(site.log.last()) };
    site.identities.enrolled(&original);
    assert!(site.counts(3, &copy, 500_000));
}

#[test]
fn a_name_is_contested_until_its_host_has_outlived_the_second_machine() {
    let mut site = Site::new();
    let second = RefusedAgent { host: host("a"), address: None, why: AgentRefusal::SecondMachine(None) };
    for (now, contested_at) in [(100_000, None), (103_000, None), (108_000, Some(Millis(108_000)))] {
        site.identities.refuse(second.clone(), Millis(now));
        assert_eq!(site.identities.contested_at(&host("a")), contested_at);
    }
    for (heard_at, is_contested) in [(109_000, true), (112_000, false)] {
        site.view.heard(&host("a"), boot(1), Millis(heard_at), Millis(1000));
        site.identities.settle(&site.view);
        assert_eq!(site.identities.contested_at(&host("a")).is_some(), is_contested);
    }
}

#[test]
fn a_name_is_foreign_if_it_leads_to_another_machine() {
    let mut site = Site::new();
    site.identities.note_addresses(&host("a"), &Claimant { own_addresses: [OLD.into()].into(), ..at(OLD) });
    let mut pinged = site.log.state.host(&host("a")).unwrap().clone();
    pinged.enrolment.as_mut().unwrap().ping = Some("a.example".into());
    let foreign = |address: [u8; 4]| site.identities.foreign_ping(&pinged, |_| vec![address.into()]);
    assert_eq!([foreign(OLD), foreign([192, 0, 2, 101])], [None, Some("a.example".into())]);
}
