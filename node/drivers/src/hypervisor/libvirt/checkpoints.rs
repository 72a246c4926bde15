//! Reads, forgets and redefines libvirt's records of checkpoints, which virt 0.5 does not wrap. No bitmap is touched.

#![expect(unsafe_code, reason = "virt 0.5 does not wrap checkpoints")]

use std::ffi::{CStr, CString};
use std::ptr;

use virt::domain::Domain as Guest;
use virt::error::Error;
use virt::sys;

use super::Failure;

/// A reference to the record of one checkpoint.
#[derive(Debug)]
pub(super) struct Checkpoint(sys::virDomainCheckpointPtr);

impl Drop for Checkpoint {
    fn drop(&mut self) {
        // SAFETY: this value holds one reference, which libvirt has given to it.
        unsafe { sys::virDomainCheckpointFree(self.0) };
    }
}

impl Checkpoint {
    /// Returns a guest's checkpoints, parents first.
    pub(super) fn all(guest: &Guest) -> Result<Vec<Self>, Failure> {
        let mut array = ptr::null_mut();
        let flags = sys::VIR_DOMAIN_CHECKPOINT_LIST_TOPOLOGICAL;
        // SAFETY: `guest` holds a reference to the domain during the call.
        let count = unsafe { sys::virDomainListAllCheckpoints(guest.as_ptr(), &raw mut array, flags) };
        let count = usize::try_from(count).map_err(|_| Error::last_error())?;
        // SAFETY: libvirt has allocated an array of so many references. The caller owns both the array and them.
        let all = (0..count).map(|index| Self(unsafe { *array.add(index) })).collect();
        // SAFETY: the array is not used again.
        unsafe { libc::free(array.cast()) };
        Ok(all)
    }

    pub(super) fn name(&self) -> String {
        // SAFETY: the name of a valid checkpoint is a text that lives as long as the checkpoint.
        unsafe { CStr::from_ptr(sys::virDomainCheckpointGetName(self.0)) }.to_string_lossy().into()
    }

    /// Returns its record, without the passwords of the guest's console. Nothing is ever started from it.
    pub(super) fn xml(&self) -> Result<String, Failure> {
        // SAFETY: the checkpoint is valid.
        let text = unsafe { sys::virDomainCheckpointGetXMLDesc(self.0, 0) };
        if text.is_null() {
            return Err(Error::last_error().into());
        }
        // SAFETY: libvirt has allocated a text, which the caller owns.
        let xml = unsafe { CStr::from_ptr(text) }.to_string_lossy().into();
        // SAFETY: the text is not used again.
        unsafe { libc::free(text.cast()) };
        Ok(xml)
    }

    pub(super) fn forget(&self) -> Result<(), Failure> {
        // SAFETY: the checkpoint is valid.
        if unsafe { sys::virDomainCheckpointDelete(self.0, sys::VIR_DOMAIN_CHECKPOINT_DELETE_METADATA_ONLY) } < 0 {
            return Err(Error::last_error().into());
        }
        Ok(())
    }

    pub(super) fn redefine(guest: &Guest, xml: &str) -> Result<(), Failure> {
        let xml = CString::new(xml).map_err(|_| Failure::Refused("the record of a checkpoint is no text".into()))?;
        let flags = sys::VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE;
        // SAFETY: `guest` holds a reference to the domain, and `xml` outlives the call.
        let created = unsafe { sys::virDomainCheckpointCreateXML(guest.as_ptr(), xml.as_ptr(), flags) };
        if created.is_null() {
            return Err(Error::last_error().into());
        }
        drop(Self(created));
        Ok(())
    }
}
