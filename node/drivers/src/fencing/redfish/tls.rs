//! Certificate checks for Redfish: a pinned fingerprint or a CA. BMCs ship with self-signed certificates, often expired.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rustls::{CertificateError, ClientConfig};
use sha2::{Digest, Sha256};

use crate::fencing::ConfigError;
use crate::http;
use crate::tls::{CertificateCheck, Presented, client_for_short_keys, client_with, has_short_key};

/// SHA-256 of a certificate.
type Fingerprint = [u8; 32];

/// Which certificate is accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Trust {
    /// The first one that is seen. For enrolment only.
    FirstSeen,
    Pinned(Fingerprint),
    /// One for the address, from these authorities (PEM) or from the system's (`system`).
    Authorities(String),
}

impl Trust {
    pub(super) fn of(fingerprint: Option<&String>, ca: Option<&String>) -> Result<Self, ConfigError> {
        match (fingerprint, ca) {
            (None, None) => Ok(Self::FirstSeen),
            (None, Some(ca)) => Ok(Self::Authorities(ca.clone())),
            (Some(text), None) => {
                let digits = text.to_ascii_lowercase().trim_start_matches("sha256").replace(':', "");
                let bytes = hex::decode(digits).ok().and_then(|bytes| bytes.try_into().ok());
                bytes
                    .map(Self::Pinned)
                    .ok_or_else(|| ConfigError("option fingerprint is not a SHA-256 in hexadecimal".into()))
            }
            (Some(_), Some(_)) => {
                Err(ConfigError("the options fingerprint and ca exclude each other; remove one with --unset".into()))
            }
        }
    }

    /// Returns the TLS configuration, and the verifier if it pins.
    pub(super) fn config(&self) -> Result<(ClientConfig, Option<Arc<Pin>>), ConfigError> {
        let trusted = match self {
            Self::FirstSeen => None,
            Self::Pinned(fingerprint) => Some(*fingerprint),
            Self::Authorities(pem) => {
                let roots = if pem == "system" { http::system_roots() } else { http::parse_roots(pem.as_bytes()) };
                let roots = roots.map_err(|error| {
                    ConfigError(format!(
                        "option ca cannot be used: {error}. Give --option-file ca=FILE, or --option ca=system"
                    ))
                })?;
                return Ok((http::tls_builder().with_root_certificates(roots).with_no_client_auth(), None));
            }
        };
        let pin = Arc::new(Pin { fingerprints: Mutex::new((trusted, None)), has_short_key: AtomicBool::new(false) });
        Ok((client_with(pin.clone()).with_no_client_auth(), Some(pin)))
    }
}

/// Accepts one certificate, whatever its names and dates. The server must still prove that it has the key.
#[derive(Debug)]
pub(super) struct Pin {
    /// The trusted one, and the one that was seen last.
    fingerprints: Mutex<(Option<Fingerprint>, Option<Fingerprint>)>,
    has_short_key: AtomicBool,
}

impl Pin {
    /// Returns the TLS configuration for the pinned certificate, once that has turned out to have a short key.
    pub(super) fn config_for_short_key(self: &Arc<Self>) -> Option<ClientConfig> {
        self.has_short_key.load(Ordering::Relaxed).then(|| client_for_short_keys(self.clone()).with_no_client_auth())
    }

    /// Returns the fingerprint of the certificate that was seen last.
    pub(super) fn seen(&self) -> Option<String> {
        self.fingerprints.lock().unwrap_or_else(PoisonError::into_inner).1.map(hex::encode)
    }
}

impl CertificateCheck for Pin {
    fn check(&self, presented: Presented<'_>) -> Result<(), rustls::Error> {
        let fingerprint: Fingerprint = Sha256::digest(presented.certificate).into();
        let (trusted, seen) = &mut *self.fingerprints.lock().unwrap_or_else(PoisonError::into_inner);
        *seen = Some(fingerprint);
        if *trusted.get_or_insert(fingerprint) == fingerprint {
            self.has_short_key.store(has_short_key(presented.certificate), Ordering::Relaxed);
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }
}
