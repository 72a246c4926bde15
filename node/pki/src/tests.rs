//! Tests of signing, data directories and external CAs.

mod directories;
mod external_ca;
mod signing;

use super::authority::Authority;
use super::identity::SignedCertificate;
use super::sample::{DAY, authority, cluster, controller, expired, member, peer, successor};

fn reply<'a>(authority: &'a Authority, certificate_pem: &'a str) -> SignedCertificate<'a> {
    SignedCertificate { certificate_pem, authority_pem: authority.certificate_pem(), pinned: authority.fingerprint() }
}
