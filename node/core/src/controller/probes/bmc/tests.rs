use quorumfence_machine::{Actor, Change, Doubt, Host, Trust, Verdict, Vote};

use super::schedule::IN_FLIGHT_MAX;
use super::*;
use crate::sample::{Log, ME, enrolment, host};

fn result(request: ProbeRequest, outcome: Outcome<Power>) -> ProbeResult {
    ProbeResult { request, levels: vec![vec![DeviceReading::of(outcome)]] }
}

/// Returns the probe times of a host that stays suspect, with a tick of 10 ms and `outcome` as the instant result.
fn asked_at(rank: u64, until: u64, outcome: &Outcome<Power>) -> Vec<u64> {
    let log = Log::of(&["a"]);
    let row = log.state.host(&host("a")).unwrap();
    let mut scheduler = Scheduler::default();
    let mut asked = Vec::new();
    let mut off = None;
    for now in (0..until).step_by(10).map(Millis) {
        for request in scheduler.suspects(&[(row, off)], rank, now) {
            asked.push(now.0);
            let result = result(request, outcome.clone());
            off = result.reading();
            scheduler.ended(&result, now);
        }
    }
    asked
}

#[test]
fn suspect_is_asked_at_once_then_less_and_less_often() {
    let on = Outcome::Observed(Power::On);
    assert_eq!(asked_at(0, 20_000, &on), [0, 1000, 3000, 7000, 15_000]);
}

#[test]
fn a_vote_of_off_cuts_the_backoff_short() {
    let (mut log, mut scheduler, mut asked) = (Log::of(&["a"]), Scheduler::default(), Vec::new());
    for now in (0..12_000).step_by(10).map(Millis) {
        if now == Millis(8000) {
            log.vote(vec![Vote { host: host("a"), verdict: Verdict::PoweredOff, evidence: Default::default() }]);
        }
        for request in scheduler.suspects(&[(log.state.host(&host("a")).unwrap(), None)], 0, now) {
            asked.push(now.0);
            scheduler.ended(&result(request, Outcome::Observed(Power::On)), now);
        }
    }
    assert_eq!(asked, [0, 1000, 3000, 7000, 9000]);
}

#[test]
fn voters_ask_one_after_the_other() {
    let on = Outcome::Observed(Power::On);
    assert_eq!([asked_at(0, 500, &on), asked_at(1, 500, &on), asked_at(2, 500, &on)], [[0], [40], [80]]);
}

#[test]
fn fresh_reading_of_off_is_not_asked_for_again() {
    assert_eq!(asked_at(0, 12_000, &Outcome::Observed(Power::Off)), [0, 10_000]);
}

#[test]
fn refused_credentials_are_tried_again_slowly_or_when_the_enrolment_changes() {
    let refused = Outcome::Refused(Refusal::Credentials);
    assert_eq!(asked_at(0, 600_000, &refused), [0, 60_000, 180_000, 420_000]);
    assert_eq!(asked_at(1, 600_000, &refused), [40, 180_040, 540_040]);

    let mut log = Log::of(&["a"]);
    let mut scheduler = Scheduler::default();
    let before = log.state.host(&host("a")).unwrap().clone();
    let request = scheduler.suspects(&[(&before, None)], 0, Millis(0)).pop().unwrap();
    scheduler.ended(&result(request, refused), Millis(0));
    let change = Change::HostEnrol { host: host("a"), enrolment: enrolment("a", "another secret") };
    log.apply(Actor::Controller(ME), change).unwrap();
    let after = log.state.host(&host("a")).unwrap();
    assert_eq!(scheduler.suspects(&[(after, None)], 0, Millis(5000)).len(), 1);
}

#[test]
fn enrolment_that_changed_during_the_probe_is_not_blamed() {
    let mut log = Log::of(&["a"]);
    let mut scheduler = Scheduler::default();
    let request = scheduler.suspects(&[(log.state.host(&host("a")).unwrap(), None)], 0, Millis(0)).pop().unwrap();
    let change = Change::HostEnrol { host: host("a"), enrolment: enrolment("a", "another secret") };
    log.apply(Actor::Controller(ME), change).unwrap();
    let row = log.state.host(&host("a")).unwrap();
    scheduler.ended(&result(request, Outcome::Refused(Refusal::Credentials)), Millis(0));
    assert_eq!(
        scheduler.suspects(&[(row, None)], 0, Millis(1000)).len(),
        1,
        "the old secret was refused, not the new one"
    );
}

#[test]
fn concurrent_probes_are_limited_and_one_per_host() {
    let log = Log::of_many(300);
    let suspects: Vec<(&Host, Option<PowerReading>)> = log.state.hosts().map(|row| (row, None)).collect();
    let mut scheduler = Scheduler::default();
    let asked = scheduler.suspects(&suspects, 0, Millis(0));
    let hosts: BTreeSet<HostId> = asked.iter().map(|request| request.host.clone()).collect();
    assert_eq!((asked.len(), hosts.len()), (IN_FLIGHT_MAX, IN_FLIGHT_MAX));
    assert!(scheduler.suspects(&suspects, 0, Millis(5000)).is_empty(), "all places are taken");
}

#[test]
fn sweep_asks_every_host_once_a_minute() {
    let log = Log::of(&["a", "b"]);
    let mut scheduler = Scheduler::default();
    let mut asked = Vec::new();
    for now in (0..130_000).step_by(1000).map(Millis) {
        for request in scheduler.sweep(&log.state, 1, now) {
            asked.push((now.0, request.host.to_string()));
            scheduler.ended(&result(request, Outcome::Observed(Power::On)), now);
        }
    }
    let at = |time: u64| [(time, "a".to_owned()), (time, "b".to_owned())];
    assert_eq!(asked, [at(5000), at(65_000), at(125_000)].concat());
}

#[test]
fn sweep_comes_to_the_last_host_where_a_round_takes_longer_than_a_minute() {
    let log = Log::of_many(1200);
    let (mut scheduler, mut asked) = (Scheduler::default(), BTreeSet::new());
    for now in (0..76_000).step_by(250).map(Millis) {
        for request in scheduler.sweep(&log.state, 0, now) {
            asked.insert(request.host.clone());
            scheduler.ended(&result(request, Outcome::Observed(Power::On)), now);
        }
    }
    assert_eq!(asked.len(), 1200);
}

#[test]
fn devices_that_a_person_corrected_are_looked_at_soon() {
    let mut log = Log::of(&["a"]);
    let mut scheduler = Scheduler::default();
    let probe = |scheduler: &mut Scheduler, log: &Log, now| {
        let request = scheduler.sweep(&log.state, 1, Millis(now)).pop()?;
        scheduler.ended(&result(request, Outcome::Refused(Refusal::Credentials)), Millis(now));
        Some(now)
    };
    assert_eq!([0, 5000, 20_000].map(|now| probe(&mut scheduler, &log, now)), [None, Some(5000), None]);
    let change = Change::HostEnrol { host: host("a"), enrolment: enrolment("a", "another secret") };
    log.apply(Actor::Controller(ME), change).unwrap();
    let looked = [21_000, 25_999, 26_000, 40_000].map(|now| probe(&mut scheduler, &log, now));
    assert_eq!(looked, [None, None, Some(26_000), None], "each voter in its turn");
}

#[test]
fn level_is_off_only_when_all_its_devices_are() {
    let off = || Outcome::Observed(Power::Off);
    let doubt = || Outcome::Unknown(Doubt::Timeout);
    assert_eq!(power(&[off(), off()]), Some(off()));
    assert_eq!(power(&[off(), Outcome::Observed(Power::On)]), Some(Outcome::Observed(Power::On)));
    assert_eq!(power(&[off(), doubt()]), Some(doubt()));
    assert_eq!(power(&[]), None);
}

#[test]
fn a_device_that_went_silent_with_its_host_counts_as_unfenceable() {
    let log = Log::of(&["a"]);
    let row = log.state.host(&host("a")).unwrap();
    let mut scheduler = Scheduler::default();
    let silent = result(scheduler.suspects(&[(row, None)], 0, Millis(0)).remove(0), Outcome::Unknown(Doubt::Timeout));
    assert!(silent.is_complete() && !silent.is_fenceable());
}

#[test]
fn silent_devices_do_not_keep_a_later_suspect_from_being_probed() {
    let log = Log::of_many(257);
    let suspects: Vec<_> = log.state.hosts().map(|row| (row, None)).collect();
    let mut scheduler = Scheduler::default();
    for request in scheduler.suspects(&suspects, 0, Millis(0)) {
        scheduler.ended(&result(request, Outcome::Unknown(Doubt::Timeout)), Millis(2000));
    }
    assert_eq!(scheduler.suspects(&suspects, 0, Millis(3000))[0].host, host("h0256"));
}

#[test]
fn a_rack_of_dead_devices_does_not_delay_the_sweep_of_the_next_host() {
    let log = Log::of_many(41);
    let mut scheduler = Scheduler::default();
    let asked = (0..=10).flat_map(|tick| scheduler.sweep(&log.state, 0, Millis(tick * 250)));
    assert_eq!(asked.last().map(|request| request.host), Some(host("h0040")), "none of the others has answered");
}

#[test]
fn a_refused_password_does_not_stop_the_probes_of_another_level() {
    let mut log = Log::of(&["a"]);
    let mut two_levels = enrolment("a", "secret");
    two_levels.levels.extend(enrolment("outlet", "secret").levels);
    log.apply(Actor::Controller(ME), Change::HostEnrol { host: host("a"), enrolment: two_levels.clone() }).unwrap();
    let suspects = [(log.state.host(&host("a")).unwrap(), None)];
    let mut scheduler = Scheduler::default();
    let request = scheduler.suspects(&suspects, 0, Millis(0)).remove(0);
    scheduler.ended(&result(request, Outcome::Refused(Refusal::Credentials)), Millis(0));
    let next = scheduler.suspects(&suspects, 0, Millis(1000)).remove(0);
    assert_eq!(next.refused, [account(&two_levels.levels[0].devices[0])].into());
}

#[test]
fn only_a_trusted_device_gives_evidence_of_off() {
    let log = Log::of(&["a"]);
    let request = Scheduler::default().suspects(&[(log.state.host(&host("a")).unwrap(), None)], 0, Millis(0)).remove(0);
    let evidence = |trust| {
        let mut request = request.clone();
        request.levels[0].devices[0].details.status.trust = trust;
        [Power::On, Power::Off].map(|power| result(request.clone(), Outcome::Observed(power)).reading().is_some())
    };
    let all = [Trust::Trusted, Trust::Unverified, Trust::Distrusted];
    assert_eq!(all.map(evidence), [[true, true], [true, false], [false, false]]);
}

#[test]
fn an_off_in_doubt_is_no_evidence_and_an_account_that_may_not_switch_stays_known() {
    let log = Log::of(&["a"]);
    let request = Scheduler::default().suspects(&[(log.state.host(&host("a")).unwrap(), None)], 0, Millis(0)).remove(0);
    let mut first = result(request.clone(), Outcome::Observed(Power::Off));
    first.levels[0][0].off_can_mean_unknown = true;
    assert_eq!((first.reading(), first.is_fenceable()), (None, false));
    first.levels[0][0].notes.may_switch = Some(false);
    let mut second = result(request, Outcome::Observed(Power::Off));
    second.keep_inspection(Some(&first.readiness(WallMillis(1), None)));
    assert!(second.reading().is_some() && !second.is_fenceable());
}

#[test]
fn a_failed_check_is_repeated_after_a_minute_although_a_round_takes_longer() {
    let log = Log::of_many(2000);
    let mut scheduler = Scheduler::default();
    let mut asked = Vec::new();
    for now in (0..100_000).step_by(250).map(Millis) {
        for request in scheduler.sweep(&log.state, 0, now) {
            let mut outcome = Outcome::Observed(Power::On);
            if request.host == host("h0000") {
                asked.push(now.0);
                outcome = Outcome::Unknown(Doubt::Timeout);
            }
            scheduler.ended(&result(request, outcome), now);
        }
    }
    assert_eq!(asked, [0, 60_000]);
}
