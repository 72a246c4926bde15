//! Tests of signing, data directories and external CAs.

mod directories;
mod external_ca;
mod signing;

use super::authority::Authority;
use super::identity::SignedCertificate;
use super::sample::{DAY, authority, cluster, controller, expired, member, peer, successor, untidy};

fn reply<'a>(authority: &'a Authority, certificate_pem: &'a str) -> SignedCertificate<'a> {
    SignedCertificate { certificate_pem, authority_pem: authority.certificate_pem(), pinned: authority.fingerprint() }
}

#[test]
fn only_canonical_hex_is_decoded() {
    assert_eq!(super::decode_hex("000fa5ff"), Some([0, 0x0f, 0xa5, 0xff]));
    for text in ["", "000fa5f", "000fa5ff0", "000fa5ff00", "000FA5FF", "000fa5fg", "+00fa5ff", "00é5ff", "00éa5ff"] {
        assert_eq!(super::decode_hex::<4>(text), None, "{text}");
    }
}
