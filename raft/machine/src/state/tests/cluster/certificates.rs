//! Revocation and renewal of certificates, and the names under which users join.

use crate::command::{Actor, CertificatesEnd, Change, Joiner, Role, Verdict};
use crate::event::Event;
use crate::id::{ControllerId, JoinTokenId, PersonId};
use crate::reason::Reason;
use crate::reply::Rejected;
use crate::state::Certificates;
use crate::state::tests::rig::{Rig, boot, host};
use crate::time::Millis;
use crate::token::LogIndex;

fn ends(of: &Actor, end: CertificatesEnd) -> Change {
    Change::CertificatesEnd { of: of.clone(), end }
}

fn person(name: &str) -> PersonId {
    name.parse().unwrap()
}

/// Lets somebody in with a token of their own.
fn join(rig: &mut Rig, role: Role, joiner: Joiner) -> Result<Event, Rejected> {
    let id: JoinTokenId = format!("p{}", rig.index).parse().unwrap();
    let secret_hash = [9; 32];
    rig.ok(Change::JoinTokenCreate { id: id.clone(), secret_hash, role, life: Millis(1000), uses: 1 });
    rig.apply(Change::Join { id, secret_hash, joiner }).reply?;
    Ok(rig.last_event())
}

fn row(rig: &Rig, of: &Actor) -> Certificates {
    let row = rig.state.certificates().find(|row| row.of == *of);
    assert_eq!(rig.state.certificates_of(of), row);
    row.cloned().unwrap()
}

fn message(rejected: Rejected) -> String {
    let Rejected::Invalid(message) = rejected else { panic!("{rejected}") };
    message
}

#[test]
fn user_joins_only_with_a_token_of_the_right_role_and_a_free_name() {
    let mut rig = Rig::disarmed().upgraded();
    let (anna, screen) = (Actor::Operator("anna".into()), Actor::Reader("anna".into()));
    let as_operator = || Joiner::Operator { name: person("anna") };
    let as_reader = || Joiner::Reader { name: person("anna") };
    assert_eq!(join(&mut rig, Role::Operator, as_operator()), Ok(Event::PersonJoined { person: anna.clone() }));
    assert_eq!(join(&mut rig, Role::ReadOnly, as_reader()), Ok(Event::PersonJoined { person: screen }));
    assert!(matches!(join(&mut rig, Role::ReadOnly, as_operator()), Err(Rejected::JoinToken(_))));
    assert!(matches!(join(&mut rig, Role::Agent, as_reader()), Err(Rejected::JoinToken(_))));
    assert!(
        message(join(&mut rig, Role::Operator, as_operator()).unwrap_err())
            .contains("operator anna has joined already")
    );

    rig.ok(ends(&anna, CertificatesEnd::Refused));
    assert_eq!(join(&mut rig, Role::Operator, as_operator()), Ok(Event::PersonJoined { person: anna.clone() }));
    let row = row(&rig, &anna);
    assert!(row.joined && row.refusal(LogIndex(0)).is_some(), "what she had before stays refused: {row:?}");
}

#[test]
fn revocation_affects_only_certificates_signed_before_it() {
    let mut rig = Rig::disarmed().upgraded();
    let admin = Actor::Operator("admin".into());
    rig.ok(ends(&admin, CertificatesEnd::Refused));
    let at = rig.index;
    let row = row(&rig, &admin);
    assert_eq!(
        [0, at - 1, at].map(|as_of| row.refusal(LogIndex(as_of))),
        [Some(LogIndex(at)), Some(LogIndex(at)), None]
    );
    let nothing_said = Certificates { refused: None, ..row };
    assert_eq!(nothing_said.refusal(LogIndex(0)), None);
}

#[test]
fn agent_of_an_admitted_host_is_revoked_only_in_maintenance() {
    let mut rig = Rig::green().upgraded();
    let agent = Actor::Agent(host(1));
    let needs_maintenance = message(rig.refused(ends(&agent, CertificatesEnd::Refused)));
    assert!(needs_maintenance.contains("put it into maintenance first"), "{needs_maintenance}");
    rig.ok(ends(&agent, CertificatesEnd::Renewed));
    assert_eq!(row(&rig, &agent).renewed, Some(LogIndex(rig.index)));

    rig.ok(Change::HostMaintenance { host: host(1), reason: Some("its disk was sold".into()) });
    rig.ok(ends(&agent, CertificatesEnd::Refused));
    let back = || Change::HostMaintenance { host: host(1), reason: None };
    let unheard = message(rig.refused(back()));
    assert!(unheard.contains("let its agent join again first"), "{unheard}");
    assert_eq!(
        join(&mut rig, Role::Agent, Joiner::Agent { host: host(1) }),
        Ok(Event::AgentJoined { host: host(1) }),
        "its name is free for another certificate"
    );
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    rig.ok(back());
}

#[test]
fn maintenance_of_a_lost_host_with_a_revoked_agent_ends_only_after_a_heartbeat() {
    let mut rig = Rig::green().upgraded();
    let maintain = |reason: Option<&str>| Change::HostMaintenance { host: host(1), reason: reason.map(Into::into) };
    rig.ok(maintain(Some("its disk was sold")));
    rig.ok(ends(&Actor::Agent(host(1)), CertificatesEnd::Refused));
    rig.vote_all(1, Verdict::Unreachable);
    assert_eq!(
        join(&mut rig, Role::Agent, Joiner::Agent { host: host(1) }),
        Ok(Event::AgentJoined { host: host(1) }),
        "it has a certificate, and does not run yet"
    );
    let silent = message(rig.refused(maintain(None)));
    assert!(silent.contains("start its agent first"), "{silent}");
    rig.vote_all(1, Verdict::Alive { boot: boot(1) });
    rig.ok(maintain(None));

    rig.ok(maintain(Some("another disk")));
    rig.vote_all(1, Verdict::Unreachable);
    rig.ok(maintain(None));
}

#[test]
fn host_with_a_revoked_agent_is_not_admitted() {
    let mut rig = Rig::green().upgraded();
    rig.join(4);
    rig.ok(rig.enrolment(4, 1));
    rig.report(4, 4, &[]);
    rig.vote_all(4, Verdict::Alive { boot: boot(4) });
    rig.ok(ends(&Actor::Agent(host(4)), CertificatesEnd::Refused));
    let admit = Change::HostAdmit { host: host(4), boot: boot(4) };
    assert_eq!(rig.refused(admit), Rejected::Held(Reason::WaitsForHeartbeats { heard: 0, needed: 2 }));
}

#[test]
fn nobody_joins_under_the_name_of_the_founder() {
    let mut rig = Rig::disarmed().upgraded();
    let founder = || Joiner::Operator { name: person("ada") };
    assert!(
        message(join(&mut rig, Role::Operator, founder()).unwrap_err()).contains("operator ada has joined already")
    );
    rig.ok(ends(&Actor::Operator("ada".into()), CertificatesEnd::Refused));
    assert!(join(&mut rig, Role::Operator, founder()).is_ok());
}

#[test]
fn certificates_of_a_controller_can_be_renewed_but_not_revoked() {
    let mut rig = Rig::disarmed().upgraded();
    let member = Actor::Controller(ControllerId(1));
    let refused = message(rig.refused(ends(&member, CertificatesEnd::Refused)));
    assert!(refused.starts_with("controller-1 is heard while it is a member; take it out with"), "{refused}");
    rig.ok(ends(&member, CertificatesEnd::Renewed));
    assert_eq!(row(&rig, &member).renewed, Some(LogIndex(rig.index)));
    let unknown = Actor::Controller(ControllerId(9));
    assert!(message(rig.refused(ends(&unknown, CertificatesEnd::Renewed))).contains("never joined"));
}
