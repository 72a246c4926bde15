//! The records of incidents, and the start of an unprotected guest by hand.

use super::fleet::{FIRST, Fleet, machine, vm};
use crate::added::Added;
use crate::agent::StartVerdict;
use crate::command::{Change, Evidence, OffSeen, Uncertainty, Verdict, Vote};
use crate::guest::{GuestAction, GuestDetails};
use crate::id::ControllerId;
use crate::incident::{GuestOutcome, INCIDENTS_MAX, Incident, IncidentCause};
use crate::lifecycle::HostStep;
use crate::outcome::{Doubt, InstanceState, Outcome, Power};
use crate::state::tests_rig::{Rig, boot, host, instance};
use crate::state::{Instance, Record, State};
use crate::time::{Millis, WallMillis};
use crate::version::Version;

const MAIL: u8 = FIRST + 1;

/// Returns three hosts. The first has a protected guest, and the unprotected `MAIL` with these details.
fn fleet(edit: impl FnOnce(&mut GuestDetails)) -> Fleet {
    let mut mail = vm(1, 64);
    mail.details.disks_digest = Added(Some(1));
    edit(&mut mail.details);
    let mut fleet = Fleet::new(vec![machine(1024); 3], vec![vm(1, 64), mail]);
    switch_protection_off(&mut fleet);
    fleet
}

fn switch_protection_off(fleet: &mut Fleet) {
    let row = Instance { ha_enabled: false, ..fleet.row(MAIL).clone() };
    fleet.rig.state = State::from_records(fleet.rig.state.records().into_iter().chain([Record::Instance(row)]));
}

fn last(rig: &Rig) -> Incident {
    rig.state.incidents().pop().unwrap().into_owned()
}

fn downtimes(rig: &Rig) -> Vec<(bool, u64)> {
    let incident = last(rig);
    incident
        .guests
        .values()
        .map(|guest| (guest.end.is_some(), incident.downtime(guest, WallMillis(rig.clock)).0))
        .collect()
}

fn request(action: GuestAction) -> Change {
    Change::InstanceRequest { instance: instance(MAIL), action }
}

#[test]
fn an_incident_counts_from_the_last_heartbeat_and_lasts_while_an_unprotected_guest_is_down() {
    let mut fleet = fleet(|_| {});
    fleet.rig.clock += 100_000;
    for (voter, age) in [(1, 91_000), (2, 90_000)] {
        let evidence = Evidence { heartbeat_age: Some(Millis(age)), ..Evidence::default() };
        let votes = vec![Vote { host: host(1), verdict: Verdict::Unreachable, evidence }];
        fleet.rig.ok(Change::Votes { controller: ControllerId(voter), votes });
    }
    fleet.kill(&[1]);
    fleet.rig.clock += 2000;
    fleet.recover();
    fleet.rig.clock += 8000;
    assert_eq!(downtimes(&fleet.rig), [(true, 92_000), (false, 100_000)]);
    let open = last(&fleet.rig);
    assert_eq!((open.cause, open.recovery_time(), open.ended), (IncidentCause::Silence, Some(Millis(92_000)), None));

    fleet.rig.ok(request(GuestAction::Shutdown));
    assert_eq!(last(&fleet.rig).ended, Some(WallMillis(fleet.rig.clock)));
    assert_eq!((fleet.row(MAIL).state, fleet.rig.state.incidents().len()), (InstanceState::Stopped, 1));
}

#[test]
fn a_host_that_is_found_off_has_lost_power_unless_an_earlier_attempt_may_have_powered_it_off() {
    let found_off = Outcome::Observed(OffSeen { reads: 2, sessions: 2, ordered: false });
    for (outcomes, cause) in [
        (vec![found_off.clone()], IncidentCause::PowerLoss),
        (vec![Outcome::Unknown(Doubt::Timeout), found_off], IncidentCause::Silence),
    ] {
        let mut rig = fleet(|_| {}).rig;
        let token = rig.decide(1);
        for outcome in outcomes {
            rig.clock += 5000;
            let permit = rig.permit(token);
            rig.ok(Change::FenceResult { token, permit, outcomes: vec![outcome] });
        }
        let incident = last(&rig);
        assert_eq!((incident.cause, incident.proven.is_some()), (cause, true));
    }
}

#[test]
fn a_fence_by_order_counts_from_the_last_heartbeat_only_if_the_host_has_read_off() {
    for (power, expected) in [(Power::Off, (IncidentCause::PowerLoss, 80_000)), (Power::On, (IncidentCause::Order, 0))]
    {
        let mut rig = Rig::green().upgraded();
        rig.clock += 100_000;
        for voter in 1..=3 {
            let evidence = Evidence { heartbeat_age: Some(Millis(5000)), power: Some(power), ..Evidence::default() };
            let votes = vec![Vote { host: host(1), verdict: Verdict::CannotTell(Uncertainty::AgentSilent), evidence }];
            rig.ok(Change::Votes { controller: ControllerId(voter), votes });
        }
        rig.clock += 75_000;
        let step = HostStep::Fence { reason: "it is off".into(), boot: None, force: false };
        rig.ok(Change::Host { host: host(1), step });
        rig.ok(Change::FenceDecide {
            host: host(1),
            lost_at: rig.state.lost_at(rig.state.host(&host(1)).unwrap()).unwrap(),
        });
        assert_eq!((last(&rig).cause, rig.clock - last(&rig).began.0), expected);
    }
}

#[test]
fn after_a_power_cut_of_the_whole_site_an_incident_counts_from_the_latest_heartbeat_that_any_controller_had() {
    let mut rig = Rig::green().upgraded();
    let cut = rig.clock;
    rig.clock += 3_600_000;
    rig.ok(Change::AgentReport { host: host(1), report: Rig::list(11, &[]) });
    let heard = |rig: &Rig, at| Change::LastHeard(vec![(last(rig).number, WallMillis(at))]);
    assert_eq!(downtimes(&rig), [(false, 0)]);

    rig.refused(heard(&rig, rig.clock + 1));
    rig.ok(heard(&rig, cut));
    assert_eq!(downtimes(&rig), [(false, 3_600_000)]);
    rig.ok(heard(&rig, cut + 10_000));
    rig.refused(heard(&rig, cut + 5000));
    assert_eq!(downtimes(&rig), [(false, 3_590_000)]);
}

#[test]
fn a_host_that_answers_again_has_cost_no_downtime() {
    let mut rig = Rig::green().upgraded();
    rig.lose(1);
    rig.clock += 5000;
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert_eq!((downtimes(&rig), last(&rig).ended), (vec![(true, 0)], Some(WallMillis(rig.clock))));
}

#[test]
fn a_crash_is_an_incident_and_the_loss_of_its_host_does_not_count_it_twice() {
    let mut fleet = Fleet::new(vec![machine(1024); 3], vec![vm(1, 64), vm(1, 64)]);
    fleet.vm(FIRST).state = InstanceState::Crashed;
    fleet.report(1);
    assert_eq!(last(&fleet.rig).cause, IncidentCause::GuestCrash);
    fleet.kill(&[1]);
    fleet.recover();
    let all = fleet.rig.state.incidents();
    assert_eq!(Vec::from_iter(all.iter().map(|one| (one.guests.len(), one.ended.is_some()))), [(1, true); 2]);
}

#[test]
fn a_wrong_proof_names_the_guests_that_ran_twice() {
    let mut fleet = fleet(|_| {});
    fleet.kill(&[1]);
    fleet.recover();
    fleet.rig.clock += 60_000;
    fleet.rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    let incident = last(&fleet.rig);
    assert_eq!(Vec::from_iter(incident.guests.values().map(|guest| incident.ran_twice(guest))), [true, false]);
}

#[test]
fn the_incidents_of_an_earlier_version_keep_their_numbers_and_go_on_as_records() {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: Version(5) });
    rig.lose(1);
    let before = last(&rig);
    assert_eq!((rig.state.incident(before.number), before.guests.len()), (None, 1));
    let mut rig = rig.upgraded();
    assert_eq!(rig.state.incident(before.number), Some(&before));
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    assert!(last(&rig).ended.is_some());
}

#[test]
fn only_ended_incidents_are_pruned() {
    let mut rig = Rig::green().upgraded();
    rig.lose(2);
    for _ in 0..INCIDENTS_MAX + 5 {
        rig.lose(1);
        rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    }
    let all = rig.state.incidents();
    assert_eq!((all.len(), &all[0].host), (INCIDENTS_MAX + 1, &host(2)));
}

#[test]
fn a_start_by_hand_recovers_an_unprotected_guest_and_its_old_host_stays_guarded() {
    let mut fleet = fleet(|_| {});
    fleet.kill(&[1]);
    fleet.rig.ok(request(GuestAction::Start));
    fleet.recover();
    let owner = fleet.row(MAIL).owner.clone();
    let guest = &last(&fleet.rig).guests[&instance(MAIL)];
    assert_eq!((guest.is_protected, &guest.end.as_ref().unwrap().1), (false, &GuestOutcome::Runs(owner.clone())));

    switch_protection_off(&mut fleet);
    let ownership = fleet.rig.state.guest_record(&host(1), instance(MAIL)).unwrap().ownership;
    assert_eq!(StartVerdict::of(false, Some(&ownership)), StartVerdict::Elsewhere(owner));
}

#[test]
fn it_is_refused_while_a_second_copy_cannot_be_ruled_out() {
    let refusal = |fleet: &mut Fleet| fleet.rig.refused(request(GuestAction::Start)).to_string();
    let mut unknown = fleet(|details| *details.disks_digest = None);
    unknown.kill(&[1]);
    assert!(refusal(&mut unknown).contains("does not know its disks"));

    let mut unguarded = fleet(|_| {});
    unguarded.machines[0].details.guard_missing = true;
    unguarded.report(1);
    switch_protection_off(&mut unguarded);
    unguarded.kill(&[1]);
    assert!(refusal(&mut unguarded).contains("no start guard"));

    let mut booting = fleet(|details| *details.notes.has_libvirt_autostart = true);
    booting.kill(&[1]);
    assert!(refusal(&mut booting).contains("libvirt starts it when host1 boots"));
    let mut given_up = booting.clone();
    given_up.recover();
    assert!(refusal(&mut given_up).contains("run 'quorumfence host remove host1'"));
    // The rig's own guest is not part of the fleet, and would keep its host in the cluster.
    given_up.rig.ok(Change::InstanceForget { instance: instance(1) });
    given_up.rig.ok(Change::Host { host: host(1), step: HostStep::Remove });
    booting.rig.vote_all(1, Verdict::Alive { boot: boot(9) });
    assert!(refusal(&mut booting).contains("has booted again"));
}

#[test]
fn a_lost_host_that_is_admitted_without_a_fence_has_rebooted() {
    let mut fleet = fleet(|_| {});
    fleet.rig.ok(Change::Disarm { reason: "work".into() });
    fleet.rig.vote_all(1, Verdict::Unreachable);
    assert_eq!(last(&fleet.rig).cause, IncidentCause::Silence);
    fleet.revive(1);
    assert_eq!(last(&fleet.rig).cause, IncidentCause::Reboot);
}
