//! The cluster's trust from end to end: certificates, directories, and real handshakes on loopback.

mod bringing;
mod directories;
mod handshakes;
mod signing;

use std::time::{Duration, SystemTime};

use quorumfence_machine::{ClusterId, ControllerId, LogIndex};

use super::authority::{Authority, NODE_LIFE};
use super::identity::{Identity, Peer, SignedCertificate};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn cluster() -> ClusterId {
    ClusterId([7; 16])
}

fn authority() -> Authority {
    Authority::create(&cluster(), SystemTime::now()).expect("an authority")
}

/// Returns the authority that follows another, during the rotation and after it.
fn successor(old: &Authority) -> (Authority, Authority) {
    let next = authority();
    let bridge = old.vouch_for(&next, SystemTime::now()).expect("it is another one");
    let beside = Authority::from_pem(&format!("{}{bridge}", next.certificate_pem()), &next.key_pem());
    (beside.expect("the key fits"), next)
}

fn controller(id: u64) -> Peer {
    Peer::Controller(ControllerId(id))
}

fn peer(name: &str) -> Peer {
    name.parse().expect("a member's name")
}

fn member(authority: &Authority, peer: &Peer) -> Identity {
    authority.issue(peer, SystemTime::now(), LogIndex(0)).expect("an identity")
}

/// An identity of a node whose certificate ended yesterday.
fn expired(authority: &Authority, peer: &Peer) -> Identity {
    authority.issue(peer, SystemTime::now() - NODE_LIFE - DAY, LogIndex(0)).expect("it was valid then")
}

fn reply<'a>(authority: &'a Authority, certificate_pem: &'a str) -> SignedCertificate<'a> {
    SignedCertificate { certificate_pem, authority_pem: authority.certificate_pem(), pinned: authority.fingerprint() }
}
