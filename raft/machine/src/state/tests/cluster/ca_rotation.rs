//! Rotation of the certificate authority.

use crate::command::{Actor, AuthorityStep, CertificatesEnd, Change, Role, SealedAuthority};
use crate::id::ControllerId;
use crate::reply::Rejected;
use crate::state::tests::rig::{Rig, host, operator};
use crate::state::{AuthorityRecord, State};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

const RETIRE: Change = Change::Authority(AuthorityStep::Retire);

fn next() -> SealedAuthority {
    SealedAuthority { fingerprint: "b0".into(), certificate: "next".into(), sealed_key: vec![1] }
}

fn begin(after: Option<LogIndex>) -> Change {
    Change::Authority(AuthorityStep::Begin { next: next(), bridge: "old".into(), after, people: vec![operator()] })
}

fn shown(begun: LogIndex, members: Vec<Actor>) -> Change {
    Change::Authority(AuthorityStep::Shown { begun, members })
}

fn revoke(of: Actor) -> Change {
    Change::CertificatesEnd { of, end: CertificatesEnd::Refused }
}

fn entry(rig: &mut Rig, change: Change) -> LogIndex {
    rig.ok(change);
    LogIndex(rig.index)
}

fn agent(number: u8) -> Actor {
    Actor::Agent(host(number))
}

#[test]
fn the_old_authority_stays_until_every_member_renewed_or_was_revoked() {
    let mut rig = Rig::green().upgraded();
    let begun = entry(&mut rig, begin(None));
    assert_eq!(rig.last_event().to_string(), "authority b0 signs, and the old one is trusted beside it");
    let first = Actor::Controller(ControllerId(1));
    assert_eq!(rig.state.unrenewed(), [first.clone(), agent(1), agent(2), agent(3), operator()]);
    rig.ok(shown(begun, vec![first, agent(1), agent(2)]));
    rig.ok(shown(LogIndex(begun.0 - 1), vec![agent(3)]));
    let refused = rig.refused(RETIRE).to_string();
    assert!(refused.starts_with("2 member(s) ") && refused.contains(": agent host3, operator ada. "), "{refused}");

    rig.ok(revoke(operator()));
    rig.refused(revoke(agent(3)));
    rig.ok(Change::HostMaintenance { host: host(3), reason: Some("away".into()) });
    rig.refused(RETIRE);
    rig.ok(revoke(agent(3)));
    let changed = entry(&mut rig, RETIRE);
    assert_eq!(rig.last_event().to_string(), "authority b0 alone is trusted");
    assert_eq!(rig.state.authority(), Some(&AuthorityRecord { signer: next(), changed, rotation: None }));
    assert_eq!(State::from_records(rig.state.records()), rig.state);

    rig.ok(begin(Some(changed)));
    assert!(!rig.state.unrenewed().contains(&operator()), "who was revoked stays so");
}

#[test]
fn ca_rotation_begins_only_after_the_previous_one_has_ended() {
    assert_eq!(Rig::green().refused(begin(None)), Rejected::NeedsVersion(Version(2)));
    let mut rig = Rig::green().upgraded();
    assert!(rig.refused(RETIRE).to_string().contains("none is to be retired"));
    let begun = entry(&mut rig, begin(None));
    assert!(rig.refused(begin(Some(begun))).to_string().contains("being replaced already"));
    rig.ok(shown(begun, rig.state.unrenewed()));
    rig.ok(RETIRE);
    assert!(rig.refused(begin(None)).to_string().contains("replaced meanwhile"));
}

#[test]
fn retiring_the_old_ca_revokes_join_tokens_from_before_the_rotation() {
    let mut rig = Rig::green().upgraded();
    let token = |id: &str| {
        let id = id.parse().unwrap();
        Change::JoinTokenCreate { id, secret_hash: [9; 32], role: Role::Agent, life: Millis(600_000), uses: 1 }
    };
    rig.ok(token("earlier"));
    let begun = entry(&mut rig, begin(None));
    rig.ok(token("later"));
    rig.ok(shown(begun, rig.state.unrenewed()));
    rig.ok(RETIRE);
    let tokens: Vec<_> = rig.state.join_tokens().map(|token| (token.id.as_str(), token.revoked)).collect();
    assert_eq!(tokens, [("earlier", true), ("later", false)]);
}

#[test]
fn agent_renewals_after_a_ca_rotation_are_staggered() {
    let mut rig = Rig::green().upgraded();
    let own = entry(&mut rig, Change::CertificatesEnd { of: agent(1), end: CertificatesEnd::Renewed });
    let told = |rig: &Rig, number| [0, 1].map(|beat| rig.state.renewal_wanted(&host(number), beat));
    assert_eq!([told(&rig, 1), told(&rig, 2)], [[Some(own); 2], [None; 2]]);
    let begun = entry(&mut rig, begin(None));
    assert_eq!([told(&rig, 1), told(&rig, 2)], [[Some(begun); 2]; 2]);
    (4..=17).for_each(|number| rig.join(number));
    assert_eq!([told(&rig, 1), told(&rig, 2)], [[Some(own), Some(begun)], [Some(begun), None]]);
}

#[test]
fn retire_step_has_a_display_text() {
    assert_eq!(RETIRE.to_string(), "retire the old authority");
}
