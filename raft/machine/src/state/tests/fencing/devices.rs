//! Fencing devices: their trust, their wiring and their timeouts.

use super::drill::switch;
use crate::command::{Change, OffSeen, Verdict};
use crate::device::{Device, Level, Trust, Wiring};
use crate::event::Event;
use crate::lifecycle::HostStep;
use crate::outcome::{Doubt, Outcome, Power, Refusal};
use crate::reply::Rejected;
use crate::state::HostState;
use crate::state::tests::rig::{OFF, Rig, boot, host};
use crate::time::Millis;
use crate::token::{LogIndex, Token};
use crate::work::Work;

const FOUND_OFF: Outcome<OffSeen> = Outcome::Observed(OffSeen { reads: 2, sessions: 2, ordered: false });

fn enrolment(rig: &Rig, number: u8, edit: impl FnOnce(&mut Vec<Level>)) -> Change {
    let Change::HostEnrol { host, mut enrolment } = rig.enrolment(number, 2) else { unreachable!() };
    edit(&mut enrolment.levels);
    Change::HostEnrol { host, enrolment }
}

fn rig(edit: impl FnOnce(&mut Vec<Level>)) -> Rig {
    let mut rig = Rig::green().upgraded();
    rig.ok(enrolment(&rig, 1, edit));
    rig.vouch(1);
    rig
}

fn with_trust(trust: Trust) -> Rig {
    rig(|levels| levels[0].devices[0].details.status.trust = trust)
}

fn outlet(plug: u8) -> impl FnOnce(&mut Vec<Level>) {
    move |levels| {
        let device = &mut levels[1].devices[0];
        (device.address, device.details.target) = ("pdu.example".into(), format!("plug={plug}"));
    }
}

fn bmc(rig: &Rig) -> Device {
    rig.state.host(&host(1)).unwrap().devices().next().unwrap().clone()
}

fn read(device: &Device, power: Power) -> Change {
    let step = HostStep::DeviceRead { device: device.name(), power, as_of: device.details.status.as_of };
    Change::Host { host: host(1), step }
}

/// Makes one attempt, and returns why it failed; `None` for a proof.
fn attempt(rig: &mut Rig, token: Token, outcomes: Vec<Outcome<OffSeen>>) -> Option<Outcome<()>> {
    rig.clock = rig.clock.max(rig.state.fence(&token).unwrap().not_before.0);
    let permit = rig.permit(token);
    let applied = rig.apply(Change::FenceResult { token, permit, outcomes });
    let why = applied.events.into_iter().find_map(|event| match event {
        Event::FenceAttemptFailed { why, .. } => Some(why),
        _ => None,
    });
    assert_eq!(why.is_none(), rig.state.host(&host(1)).unwrap().state == HostState::Fenced { token });
    why
}

fn next_level(rig: &Rig) -> Option<u8> {
    rig.state.work().into_iter().find_map(|work| if let Work::Fence(work) = work { Some(work.level) } else { None })
}

#[test]
fn off_is_a_proof_as_far_as_the_device_is_trusted() {
    let untrusted = Some(Outcome::Refused(Refusal::Untrusted));
    for (trust, seen, why) in [
        (Trust::Trusted, FOUND_OFF, None),
        (Trust::Unverified, OFF, None),
        (Trust::Unverified, FOUND_OFF, untrusted.clone()),
        (Trust::Distrusted, OFF, untrusted.clone()),
        (Trust::Distrusted, FOUND_OFF, untrusted),
    ] {
        let mut rig = with_trust(trust);
        let token = rig.decide(1);
        assert_eq!(attempt(&mut rig, token, vec![seen]), why, "{trust}");
    }
}

#[test]
fn every_device_of_a_level_must_be_off() {
    let timeout = Outcome::Unknown(Doubt::Timeout);
    let mut rig = rig(two_feeds);
    let token = rig.decide(1);
    assert_eq!(attempt(&mut rig, token, vec![OFF, timeout.clone()]), Some(Outcome::Unknown(Doubt::Timeout)));
    assert_eq!(attempt(&mut rig, token, vec![timeout, OFF]), Some(Outcome::Unknown(Doubt::Timeout)));
    assert!(attempt(&mut rig, token, vec![OFF]).is_some());
    assert_eq!(attempt(&mut rig, token, vec![OFF, FOUND_OFF]), None);
}

#[test]
fn device_is_trusted_after_reading_on_and_stays_distrusted_after_a_false_off() {
    let mut rig = with_trust(Trust::Unverified);
    for (power, trust) in [(Power::On, Trust::Trusted), (Power::Off, Trust::Distrusted), (Power::On, Trust::Distrusted)]
    {
        rig.ok(read(&bmc(&rig), power));
        assert_eq!(bmc(&rig).trust(), trust);
    }
}

#[test]
fn a_reading_from_before_an_operators_check_is_ignored() {
    let mut rig = with_trust(Trust::Trusted);
    let (old, now) = (bmc(&rig), LogIndex(rig.index));
    rig.ok(enrolment(&rig, 1, |levels| levels[0].devices[0].details.status.as_of = now));
    assert_eq!(rig.apply(read(&old, Power::Off)).events, []);
    assert_eq!(bmc(&rig).trust(), Trust::Trusted);
}

#[test]
fn stale_enrolment_does_not_restore_trust_in_a_device() {
    let mut rig = with_trust(Trust::Trusted);
    rig.ok(read(&bmc(&rig), Power::Off));
    rig.ok(enrolment(&rig, 1, |_| {}));
    assert_eq!(bmc(&rig).trust(), Trust::Distrusted);
}

#[test]
fn only_a_wrong_password_takes_a_level_out_of_the_next_round() {
    for (refusal, second_round) in [(Refusal::Privilege, 0), (Refusal::Certificate, 0), (Refusal::Credentials, 1)] {
        let mut rig = rig(|_| {});
        let token = rig.decide(1);
        attempt(&mut rig, token, vec![Outcome::Refused(refusal)]);
        assert_eq!(next_level(&rig), Some(1));
        attempt(&mut rig, token, vec![Outcome::Unknown(Doubt::NoEffect)]);
        assert_eq!(next_level(&rig), Some(second_round), "{refusal:?}");
    }
}

#[test]
fn hosts_share_an_address_and_never_an_outlet() {
    let mut rig = rig(outlet(1));
    rig.ok(enrolment(&rig, 2, outlet(2)));
    let taken = Rejected::DeviceTaken { address: "pdu.example plug=1".into(), host: host(1) };
    assert_eq!(rig.refused(enrolment(&rig, 3, outlet(1))), taken);
}

#[test]
fn timeouts_that_leave_no_time_for_the_order_are_refused_with_the_remedy() {
    let mut rig = Rig::green().upgraded();
    let slow = enrolment(&rig, 1, |levels| levels[0].devices[0].details.budget.login = Some(Millis(30_000)));
    let refusal = rig.refused(slow).to_string();
    assert!(refusal.contains("settings set --permit-life 38s"), "{refusal}");
}

#[test]
fn a_device_with_details_needs_the_newer_cluster_version() {
    let mut rig = Rig::green();
    let refusal = rig.refused(enrolment(&rig, 1, outlet(1))).to_string();
    assert!(refusal.contains("version"), "{refusal}");
}

fn wiring(rig: &Rig) -> Vec<Wiring> {
    rig.state.host(&host(1)).unwrap().levels().iter().filter_map(Level::wiring).collect()
}

fn two_feeds(levels: &mut Vec<Level>) {
    let second = levels.remove(1);
    levels[0].devices.extend(second.devices);
}

#[test]
fn a_new_level_that_names_no_machine_proves_nothing_until_it_is_vouched_for() {
    let mut rig = Rig::green().upgraded();
    rig.ok(enrolment(&rig, 1, |levels| *levels[1].devices[0].details.status.wiring = Wiring::Drilled));
    assert_eq!(wiring(&rig), [Wiring::Assumed, Wiring::Unconfirmed], "an entry cannot claim a drill");
    rig.ok(enrolment(&rig, 1, two_feeds));
    let token = rig.decide(1);
    assert_eq!(attempt(&mut rig, token, vec![OFF, OFF]), Some(Outcome::Refused(Refusal::Untrusted)));
    let step = HostStep::Vouch { devices: [bmc(&rig).name()].into(), reason: "one of two".into() };
    assert!(rig.refused(Change::Host { host: host(1), step }).to_string().contains("exactly the devices"));
    rig.vouch(1);
    assert_eq!(attempt(&mut rig, token, vec![OFF, OFF]), None);
}

#[test]
fn a_level_from_before_the_upgrade_keeps_fencing() {
    let mut rig = Rig::green().upgraded();
    assert_eq!(wiring(&rig), [Wiring::Assumed]);
    let token = rig.decide(1);
    assert_eq!(attempt(&mut rig, token, vec![OFF]), None);
}

#[test]
fn changing_what_a_level_switches_makes_its_wiring_unconfirmed() {
    type Edit = fn(&mut Vec<Device>);
    let edits: [(Edit, Wiring); 9] = [
        (
            |devices| devices.iter_mut().for_each(|device| *device.details.status.wiring = Wiring::Unconfirmed),
            Wiring::Unconfirmed,
        ),
        (|devices| devices.reverse(), Wiring::Vouched),
        (|devices| devices[0].sealed_password = vec![9], Wiring::Vouched),
        (|devices| devices[0].details.budget.off = Some(Millis(9000)), Wiring::Vouched),
        (|devices| devices.truncate(1), Wiring::Unconfirmed),
        (|devices| devices[1].address = "other".into(), Wiring::Unconfirmed),
        (|devices| devices[1].details.target = "plug=4".into(), Wiring::Unconfirmed),
        (|devices| devices[1].user = "other".into(), Wiring::Unconfirmed),
        (|devices| devices[1].details.options = [("bank".into(), "2".into())].into(), Wiring::Unconfirmed),
    ];
    for (number, (edit, expected)) in edits.into_iter().enumerate() {
        let mut rig = rig(two_feeds);
        let mut enrolment = rig.state.host(&host(1)).unwrap().enrolment.clone().unwrap();
        edit(&mut enrolment.levels[0].devices);
        rig.ok(Change::HostEnrol { host: host(1), enrolment });
        assert_eq!(wiring(&rig), [expected], "edit {number}");
    }
}

#[test]
fn outlets_that_were_off_while_the_host_ran_prove_nothing_later() {
    let mut rig = rig(two_feeds);
    let token = rig.decide(1);
    attempt(&mut rig, token, vec![Outcome::Refused(Refusal::StillRuns); 2]);
    assert_eq!(attempt(&mut rig, token, vec![FOUND_OFF; 2]), Some(Outcome::Refused(Refusal::Untrusted)));
    assert_eq!((bmc(&rig).trust(), wiring(&rig)), (Trust::Distrusted, vec![Wiring::Unconfirmed]));
}

#[test]
fn a_refused_password_is_tried_again_ever_more_slowly() {
    let mut rig = Rig::green().upgraded();
    let token = rig.decide(1);
    for minutes in [1, 2, 4, 8, 16, 16] {
        attempt(&mut rig, token, vec![Outcome::Refused(Refusal::Credentials)]);
        assert_eq!(rig.state.fence(&token).unwrap().not_before.0 - rig.clock, minutes * 60_000);
        assert_eq!(next_level(&rig), Some(0));
    }
    assert_eq!(attempt(&mut rig, token, vec![OFF]), None);
}

fn fenced_by_the_second_level() -> Rig {
    let mut rig = rig(outlet(1));
    let token = rig.decide(1);
    attempt(&mut rig, token, vec![Outcome::Unknown(Doubt::NoEffect)]);
    assert_eq!(attempt(&mut rig, token, vec![OFF]), None);
    rig
}

#[test]
fn the_level_that_gave_a_wrong_proof_is_distrusted() {
    let mut rig = fenced_by_the_second_level();
    rig.clock += 10_000;
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    let trust = Vec::from_iter(rig.state.host(&host(1)).unwrap().devices().map(Device::trust));
    assert_eq!(trust, [Trust::Trusted, Trust::Distrusted]);
    assert_eq!(wiring(&rig), [Wiring::Vouched, Wiring::Unconfirmed]);
}

#[test]
fn power_on_uses_the_outlets_then_the_bmc_and_reports_a_failure() {
    for (silent_tries, end) in [(5, "is powered on"), (40, "could not be powered on")] {
        let mut rig = fenced_by_the_second_level();
        rig.ok(Change::Host { host: host(1), step: HostStep::PowerOn });
        let mut asked = Vec::new();
        while let Some(work) = rig.state.power_work(rig.state.host(&host(1)).unwrap()) {
            let is_silent = (1..=silent_tries).contains(&asked.len());
            asked.push(work.devices[0].name());
            switch(
                &mut rig,
                Power::On,
                if is_silent { Outcome::Unknown(Doubt::Timeout) } else { Outcome::Observed(()) },
            );
        }
        asked.dedup();
        assert_eq!(asked, ["pdu.example plug=1", "127.0.0.1:0"]);
        assert!(rig.last_event().to_string().contains(end), "{}", rig.last_event());
    }
}

#[test]
fn answer_timeout_grows_with_attempts_and_latency_unless_it_is_configured() {
    let rig = Rig::green().upgraded();
    let mut device = bmc(&rig);
    let answer = |device: &Device, (attempt, measured)| {
        device.grown_timeouts(&rig.state.settings(), rig.state.version(), attempt, Millis(measured)).answer.0
    };
    assert_eq!([(1, 10), (2, 10), (99, 10), (1, 4000)].map(|case| answer(&device, case)), [3000, 6000, 9000, 8000]);
    device.details.budget.answer = Some(Millis(2000));
    assert_eq!(answer(&device, (3, 4000)), 2000);
}
