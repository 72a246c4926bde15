//! Signed values that a browser keeps, and that every controller of the cluster can check.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::ClusterId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::Sha256;

/// What a value is for. One that was signed for one purpose is worthless for another.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose {
    Link = 1,
    Session = 2,
    Notice = 3,
    SignOn = 4,
    Nonce = 5,
    CodeVerifier = 6,
}

/// Signs values with the present cluster key, so that an earlier one cannot forge a login. It does not hide them.
pub(crate) struct Seal {
    pub(crate) key: ClusterKey,
    /// A cluster that is restored as a new one keeps the key.
    pub(crate) cluster: ClusterId,
}

impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Seal")
    }
}

impl Seal {
    fn mac(&self, purpose: Purpose, text: &str) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(self.key.expose()).expect("HMAC takes a key of any length");
        let mac = mac.chain_update(b"quorumfence console logins:").chain_update(self.cluster.0);
        mac.chain_update([purpose as u8]).chain_update(text)
    }

    /// Returns a secret of 43 characters that only controllers can compute from the text.
    pub(crate) fn derive(&self, purpose: Purpose, text: &str) -> String {
        URL_SAFE_NO_PAD.encode(self.mac(purpose, text).finalize().into_bytes())
    }

    pub(crate) fn sign(&self, purpose: Purpose, value: &impl Serialize) -> String {
        let payload = URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).expect("these values have text keys"));
        format!("{payload}.{}", self.derive(purpose, &payload))
    }

    /// Returns a value, if this cluster has signed it for this purpose.
    pub(crate) fn open<T: DeserializeOwned>(&self, purpose: Purpose, signed: &str) -> Option<T> {
        let (payload, signature) = signed.split_once('.')?;
        self.mac(purpose, payload).verify_slice(&URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).ok()?).ok()
    }
}
