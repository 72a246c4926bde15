//! Sets the definitions of guests that have left aside, so that no tool takes them for stopped guests of this host.
//!
//! The definition and its snapshot records go to `aside/` in the agent's directory, and libvirt forgets them. TPM state
//! and UEFI variables stay where they are. The inventory goes on listing the guest, so the start guard's table does too.
//!
//! Invariant: whatever needs the definition finds it as it was: a start, a migration to this host, and `guard allow`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Instant;
use std::{fs, io};

use quorumfence_machine::InstanceId;
use virt::connect::Connect;
use virt::sys;

use super::inventory::inactive_definition;
use super::session::{self, Session};
use super::snapshots::{Records, unsaved};
use super::start::flags_to_keep_state;
use super::state::{find, runs};
use super::{Failure, leftovers, lock};
use crate::hypervisor::definition;
use crate::hypervisor::describe::{describe, has_same_disks};
use crate::hypervisor::guard::{GuardFiles, OVERRIDE_LIFE};
use crate::hypervisor::needs::{self, HostView};
use crate::order::Domain;

const FOLDER: &str = "aside";

/// When each guest was first found defined again after it had been set aside.
#[derive(Debug, Default)]
pub(super) struct DefinedAgain(Mutex<BTreeMap<InstanceId, Instant>>);

fn path(files: &GuardFiles, instance: InstanceId) -> PathBuf {
    files.data_dir.join(FOLDER).join(format!("{instance}.xml"))
}

fn load(files: &GuardFiles, instance: InstanceId) -> Result<Option<String>, Failure> {
    match fs::read_to_string(path(files, instance)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(unsaved),
    }
}

/// Returns the guests whose definitions are set aside.
pub(super) fn guests(files: &GuardFiles) -> Vec<InstanceId> {
    let listed = files.guests_in(FOLDER, "xml");
    listed
        .inspect_err(|error| tracing::warn!(%error, "cannot list the definitions that are set aside"))
        .unwrap_or_default()
}

/// Returns the row of a guest whose definition is set aside.
pub(super) fn row(files: &GuardFiles, instance: InstanceId, host: &HostView) -> Option<Domain> {
    describe(&load(files, instance).ok()??, None, host).ok().filter(|row| row.instance == instance)
}

/// Sets a definition aside, unless libvirt has more of the guest than that.
pub(super) fn set_aside(
    session: &Session,
    instance: InstanceId,
    files: &GuardFiles,
    again: &DefinedAgain,
) -> Result<(), Failure> {
    let Some(guest) = find(session.connect(), instance)? else { return Ok(()) };
    if runs(&guest)? || guest.has_managed_save(0)? {
        return Ok(());
    }
    let earlier = load(files, instance)?;
    // Whoever has defined it again is about to start it, and is to meet the start guard.
    if earlier.is_some() && lock(&again.0).entry(instance).or_insert_with(Instant::now).elapsed() < OVERRIDE_LIFE {
        return Ok(());
    }
    let definition = inactive_definition(&guest)?;
    let keeps_state = flags_to_keep_state(session.connect().lib_version()?, needs::has_tpm(&definition))?;
    let records = Records::of(&guest)?;
    if !records.is_empty() {
        Records::retire(files, FOLDER, instance)?;
        records.save(files, FOLDER, instance)?;
    }
    if let Some(earlier) = earlier.filter(|earlier| *earlier != definition) {
        files.keep_definition(instance, &earlier).map_err(unsaved)?;
    }
    files.write(FOLDER, &format!("{instance}.xml"), definition.as_bytes()).map_err(unsaved)?;
    session.before_deadline()?;
    // If a migration brings the guest at this moment, it goes on as a transient one, and the next inventory defines it.
    let records_too = sys::VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA | sys::VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA;
    guest.undefine_flags(keeps_state | records_too)?;
    lock(&again.0).remove(&instance);
    tracing::info!(%instance, "set the definition of a guest that has left aside");
    Ok(())
}

/// Puts a definition back for a guest that returns. Returns whether it was set aside.
///
/// A failure stops nothing: the guest brings its present definition along, and the old one is kept in `replaced/`.
pub(super) fn put_back(connect: &Connect, instance: InstanceId, files: Option<&GuardFiles>) -> bool {
    let Some(files) = files else { return false };
    let Ok(Some(definition)) = load(files, instance) else { return false };
    if let Err(error) = define_again(connect, instance, &definition, files) {
        tracing::warn!(%instance, %error, "cannot put a definition back that was set aside; it is in replaced/");
    }
    let retired = Records::retire(files, FOLDER, instance).and_then(|()| {
        files
            .keep_definition(instance, &definition)
            .and_then(|()| fs::remove_file(path(files, instance)))
            .map_err(unsaved)
    });
    if let Err(error) = retired {
        tracing::warn!(%instance, %error, "cannot take a definition out of aside/");
    }
    true
}

fn define_again(connect: &Connect, instance: InstanceId, definition: &str, files: &GuardFiles) -> Result<(), Failure> {
    let guest = match find(connect, instance)? {
        Some(guest) if guest.is_persistent()? => guest,
        Some(running) => {
            // Its old disks may be backing files by now.
            let live = running.xml_desc(sys::VIR_DOMAIN_XML_MIGRATABLE | sys::VIR_DOMAIN_XML_SECURE)?;
            connect.define_domain_xml(if has_same_disks(definition, &live)? { definition } else { &live })?
        }
        None => {
            leftovers::make_way(connect, definition, &files.table())?;
            connect.define_domain_xml(definition)?
        }
    };
    match Records::load(files, FOLDER, instance)? {
        Some(records) if Records::of(&guest)?.is_empty() => records.redefine(&guest),
        Some(_) | None => Ok(()),
    }
}

/// Defines a guest again that the agent has set aside, and returns whether there was one. `guest` is its name or UUID.
///
/// It runs as root and beside the agent, so it changes nothing in the agent's directory.
pub fn put_definition_back(uri: &str, files: &GuardFiles, guest: &str) -> Result<bool, String> {
    let mut meant = Vec::new();
    for instance in guests(files) {
        let text = load(files, instance).map_err(|failure| failure.to_string())?.unwrap_or_default();
        if definition::parse(&text).is_ok_and(|parsed| parsed.name == guest) || instance.to_string() == guest {
            meant.push((instance, text));
        }
    }
    let (instance, text) = match &meant[..] {
        [] => return Ok(false),
        [only] => only,
        several => {
            let uuids = Vec::from_iter(several.iter().map(|(instance, _)| instance.to_string()));
            return Err(format!("several guests had that name; give one of the UUIDs {}", uuids.join(", ")));
        }
    };
    let connect = session::connect(uri).map_err(|error| error.message().to_string())?;
    // The name may belong to another guest by now, and then that is the one which the operator means.
    if connect.lookup_domain_by_name(guest).is_ok() {
        return Ok(false);
    }
    define_again(&connect, *instance, text, files).map(|()| true).map_err(|failure| failure.to_string())
}
