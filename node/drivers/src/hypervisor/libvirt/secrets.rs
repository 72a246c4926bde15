//! libvirt secrets: their names, and the Ceph keys in them.
//!
//! Two calls of the `virt` crate break libvirt's ownership rules, and `clippy.toml` forbids them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use quorumfence_machine::{StoreReading, StoreStatus};
use virt::connect::Connect;
use virt::error::{Error, ErrorNumber};
use virt::sys;
use zeroize::Zeroize;

use super::session::{ConnectionManager, Fault, none_if_unsupported};
use crate::hypervisor::definition::child;
use crate::secret::Secret;
use crate::single_flight::{SingleFlight, lock};
use crate::store::ceph::Keys;
use crate::store::unchecked;

/// libvirt has secrets in memory, so a slower answer means that it hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the UUID and the usage name of each secret.
pub(super) fn names(connect: &Connect) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    for secret in none_if_unsupported(connect.list_all_secrets(0))? {
        names.push(secret.uuid_string()?);
        names.extend(usage(&secret.xml_desc(0)?));
    }
    Ok(names)
}

fn usage(xml: &str) -> Option<String> {
    let document = roxmltree::Document::parse(xml).ok()?;
    Some(child(document.root_element(), "usage")?.first_element_child()?.text()?.into())
}

/// The Ceph keys of one libvirt.
#[derive(Debug)]
pub(super) struct Secrets {
    link: Arc<ConnectionManager>,
    reads: SingleFlight<String, Option<Result<Secret, StoreReading>>>,
    /// Storage heartbeats must go on while libvirt is down.
    last: Mutex<BTreeMap<String, Result<Secret, StoreReading>>>,
}

impl Secrets {
    pub(super) fn new(link: Arc<ConnectionManager>) -> Self {
        Self { link, reads: SingleFlight::default(), last: Mutex::default() }
    }
}

#[async_trait]
impl Keys for Secrets {
    async fn key(&self, secret: &str) -> Result<Secret, StoreReading> {
        let link = Arc::clone(&self.link);
        let name = secret.to_string();
        let fresh = self
            .reads
            .run(&secret.into(), READ_TIMEOUT, move || link.ask(|connect| ceph_key(connect, &name)).ok())
            .await;
        let mut last = lock(&self.last);
        last.extend(fresh.flatten().map(|key| (secret.into(), key)));
        last.get(secret).cloned().unwrap_or_else(|| Err(unchecked("libvirt, which has its key, does not answer")))
    }
}

/// The outer error means that libvirt has not answered, and says nothing about the secret.
fn ceph_key(connect: &Connect, name: &str) -> Result<Result<Secret, StoreReading>, Error> {
    let by_uuid = connect.lookup_secret_by_uuid_string(name);
    let secret =
        by_uuid.or_else(|_| connect.lookup_secret_by_usage(sys::VIR_SECRET_USAGE_TYPE_CEPH.cast_signed(), name));
    match secret.and_then(|secret| value(&secret)) {
        Ok(key) => Ok(Ok(key)),
        Err(error) if error.code() == ErrorNumber::NoSecret.into() => {
            let problem = format!("the libvirt secret '{name}' is not defined, or has no value");
            Ok(Err(StoreReading::with_problem(StoreStatus::Missing, problem)))
        }
        Err(error) if Fault::of(&error) == Fault::Connection => Err(error),
        Err(error) => Ok(Err(unchecked(format!(
            "libvirt does not give out the secret '{name}' ({}); let the agent read a keyring with that key",
            error.message()
        )))),
    }
}

#[expect(unsafe_code, reason = "virt 0.5 leaks the value at each call")]
fn value(secret: &virt::secret::Secret) -> Result<Secret, Error> {
    let mut length = 0;
    // SAFETY: the secret is referenced. libvirt returns null, or `length` bytes from malloc that are the caller's.
    unsafe {
        let allocated = sys::virSecretGetValue(secret.as_ptr(), &raw mut length, 0);
        if allocated.is_null() {
            return Err(Error::last_error());
        }
        let bytes = std::slice::from_raw_parts_mut(allocated, length);
        let value = Secret::new(bytes.to_vec());
        bytes.zeroize();
        libc::free(allocated.cast());
        Ok(value)
    }
}
