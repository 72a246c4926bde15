//! Sample CAs and identities for tests.

use std::time::{Duration, SystemTime};

use quorumfence_machine::{ClusterId, ControllerId, LogIndex};

use super::authority::{Authority, NODE_LIFE};
use super::identity::{Identity, Peer};

pub const DAY: Duration = Duration::from_secs(24 * 60 * 60);

pub fn cluster() -> ClusterId {
    ClusterId([7; 16])
}

pub fn authority() -> Authority {
    Authority::create(&cluster(), SystemTime::now()).expect("an authority")
}

/// Returns the authority that follows another, during the rotation and after it.
pub fn successor(old: &Authority) -> (Authority, Authority) {
    let next = authority();
    let bridge = old.cross_sign(&next, SystemTime::now()).expect("it is another one");
    let beside = Authority::from_pem(&format!("{}{bridge}", next.certificate_pem()), &next.key_pem());
    (beside.expect("the key fits"), next)
}

pub fn controller(id: u64) -> Peer {
    Peer::Controller(ControllerId(id))
}

pub fn peer(name: &str) -> Peer {
    name.parse().expect("a member's name")
}

pub fn member(authority: &Authority, peer: &Peer) -> Identity {
    authority.issue(peer, SystemTime::now(), LogIndex(0)).expect("an identity")
}

/// Returns a node identity that expired yesterday.
pub fn expired(authority: &Authority, peer: &Peer) -> Identity {
    authority.issue(peer, SystemTime::now() - NODE_LIFE - DAY, LogIndex(0)).expect("it was valid then")
}

/// Returns text as an editor might save it: with a byte order mark, CRLF, trailing blanks and a blank last line.
pub fn untidy(text: &str) -> String {
    format!("\u{feff}{} \r\n", text.replace('\n', " \t\r\n"))
}
