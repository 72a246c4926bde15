//! Samples of an authority that is replaced.

use quorumfence_machine::{
    AuthorityRecord, AuthorityStage, AuthorityStep, Change, Event, LogIndex, Record, Rotation, SealedAuthority,
};

use super::changes::members;
use super::join_token_id;

fn signer() -> SealedAuthority {
    SealedAuthority {
        fingerprint: "b0".into(),
        certificate: "a certificate".into(),
        sealed_key: b"a sealed key".into(),
    }
}

pub(super) fn changes() -> [Change; 4] {
    let people = || members().into_iter().skip(2).collect();
    let begin = |after| AuthorityStep::Begin { next: signer(), bridge: "a bridge".into(), after, people: people() };
    let shown = AuthorityStep::Shown { begun: LogIndex(4711), members: people() };
    [begin(None), begin(Some(LogIndex(4710))), shown, AuthorityStep::Retire].map(Change::Authority)
}

pub(super) fn events() -> [Event; 2] {
    [AuthorityStage::Beside, AuthorityStage::Alone]
        .map(|stage| Event::AuthorityChanged { fingerprint: "b0".into(), stage })
}

pub(super) fn records() -> [Record; 2] {
    let renewed = members().into_iter().collect();
    let rotation = Rotation { bridge: "a bridge".into(), renewed, join_tokens: vec![join_token_id()] };
    [Some(rotation), None]
        .map(|rotation| Record::Authority(AuthorityRecord { signer: signer(), changed: LogIndex(4711), rotation }))
}
