//! Starts a libvirt domain without deleting any of its state (S11).
//!
//! A refusal says that the guest does not run here, so that another host may get it. It is given only after libvirt was asked for
//! the guest and runs none.

use quorumfence_machine::{InstanceId, InstanceState, StateKind, Token};
use virt::connect::Connect;
use virt::domain::Domain as Guest;
use virt::sys;

use super::inventory::{inactive_definition, migratable_definition};
use super::session::{Fault, Session};
use super::state::{ProcessState, find, process_state, runs, state};
use super::{Failure, aside, host, leftovers, networks, operations, pools, snapshots};
use crate::hypervisor::describe::{describe, has_same_disks};
use crate::hypervisor::guard::GuardFiles;
use crate::hypervisor::record::Record;
use crate::hypervisor::{definition, needs};
use crate::order::StartPlan;

/// `VIR_DOMAIN_UNDEFINE_KEEP_TPM`, which libvirt has since 8.9.
const KEEP_TPM: sys::virDomainUndefineFlagsValues = 1 << 6;
const KEEP_TPM_SINCE: u32 = 8_009_000;

/// One start.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) instance: InstanceId,
    pub(super) record: Record,
    pub(super) plan: StartPlan,
    pub(super) files: Option<GuardFiles>,
    /// Why it is refused unless the guest runs already.
    pub(super) obstacle: Option<String>,
    pub(super) refreshes_pools: bool,
    /// The recovery's order; `None` for a request on the guest's own host.
    pub(super) order: Option<Token>,
}

/// How to take back the definition of a start that was refused.
enum Undo {
    Nothing,
    Undefine,
    Define(String),
}

/// Which definition is booted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Text {
    /// The persistent one on this host.
    Defined,
    /// The record. The persistent one stays for the start after the next clean stop.
    Record,
}

impl Start {
    /// Starts the guest, and reads back that it runs.
    pub(super) fn run(&self, session: &Session) -> Result<InstanceState, Failure> {
        let connect = session.connect();
        self.end_panicked(session)?;
        if self.runs(connect)? {
            return Ok(InstanceState::Running);
        }
        let mut undo = Undo::Nothing;
        let started = self.send(session, &mut undo);
        if self.runs(connect)? {
            self.announce(connect);
            return Ok(InstanceState::Running);
        }
        let reason = match started {
            Ok(()) => return Ok(InstanceState::Crashed),
            // The connection has just answered, so a connection error is about one of libvirt's own: to virtlogd or virtlockd.
            Err(Failure::Libvirt(error)) if matches!(Fault::of(&error), Fault::Answer | Fault::Connection) => {
                super::session::reason(error.message())
            }
            Err(Failure::Refused(reason)) => reason,
            Err(failure) => return Err(failure),
        };
        tracing::warn!(instance = %self.instance, reason, "a start was refused");
        if let Err(error) = self.undo(connect, undo) {
            tracing::warn!(instance = %self.instance, ?error, "the definition of a refused start stays on this host");
        }
        Err(Failure::Refused(reason))
    }

    /// Destroys a panicked guest whose QEMU libvirt preserves. With other settings libvirt ends or resets it by itself,
    /// perhaps after a core dump that must not be cut short, so the start is tried again later.
    fn end_panicked(&self, session: &Session) -> Result<(), Failure> {
        match find(session.connect(), self.instance)? {
            Some(guest) if runs(&guest)? && state(&guest)? == InstanceState::Crashed => {
                if !guest.xml_desc(0)?.contains("<on_crash>preserve<") {
                    return Err(Failure::Ambiguous);
                }
                operations::destroy(session, self.instance).map(drop)
            }
            Some(_) | None => Ok(()),
        }
    }

    fn runs(&self, connect: &Connect) -> Result<bool, Failure> {
        match find(connect, self.instance)?.as_ref().map(process_state).transpose()? {
            Some(ProcessState::Settled) => Ok(true),
            Some(ProcessState::Unsettled) => Err(Failure::Ambiguous),
            Some(ProcessState::Absent) | None => Ok(false),
        }
    }

    /// Nothing is validated against libvirt's schema, which refuses definitions that libvirt itself wrote and runs.
    fn send(&self, session: &Session, undo: &mut Undo) -> Result<(), Failure> {
        if let Some(reason) = &self.obstacle {
            return Err(Failure::Refused(reason.clone()));
        }
        aside::put_back(session.connect(), self.instance, self.files.as_ref());
        let present = find(session.connect(), self.instance)?;
        // The guest may have run since this order first defined it. What this host has of it is then the newest.
        let is_repeated =
            self.files.iter().zip(self.order).any(|(files, order)| files.has_noted_order(self.instance, order));
        if let Some(guest) = present.as_ref().filter(|_| self.plan.keeps_definition || is_repeated) {
            let own = migratable_definition(guest)?;
            let text = if self.restarts_as_it_ran(&own)? { Text::Record } else { Text::Defined };
            let started = if text == Text::Record { &self.record.started } else { &own };
            self.check_mounts(session.connect(), started)?;
            networks::require_free_taps(started)?;
            self.discover_volumes(session.connect(), started);
            if !is_repeated {
                self.restore_state()?;
            }
            return self.boot(session, guest, text);
        }
        self.prepare(session)?;
        networks::require_free_taps(&self.record.started)?;
        if present.is_none() && !self.plan.persistent && !needs::has_managed_state(&self.record.started) {
            return Ok(session.before_deadline()?.create_domain_xml(&self.record.started, 0).map(drop)?);
        }
        let guest = self.define(session, undo)?;
        self.restore_state()?;
        let text = self.define_pending_edits(session)?;
        self.note_order(self.order);
        self.boot(session, &guest, text)
    }

    fn note_order(&self, order: Option<Token>) {
        if let Some(files) = self.files.as_ref().filter(|_| self.order.is_some()) {
            files.note_order(self.instance, order);
        }
    }

    /// Returns whether a guest's own host starts the record, and not the persistent definition that it has.
    fn restarts_as_it_ran(&self, own: &str) -> Result<bool, Failure> {
        let Some(persistent) = &self.record.persistent else { return Ok(false) };
        // Other disks may be a snapshot that the log has missed.
        if !self.plan.was_lost || !has_same_disks(own, persistent)? {
            return Ok(false);
        }
        // Any other edit counts too, unless it would bring back a disk that another guest may have by now.
        Ok(own.trim() == persistent.trim() || !has_same_disks(own, &self.record.started)?)
    }

    /// Gives the defined guest its persistent definition, and returns which text is to be booted then.
    fn define_pending_edits(&self, session: &Session) -> Result<Text, Failure> {
        let Some(persistent) = &self.record.persistent else { return Ok(Text::Defined) };
        let Err(error) = session.before_deadline()?.define_domain_xml(persistent) else { return Ok(Text::Record) };
        // An edit for later must not keep the guest down now.
        self.keep(persistent)?;
        tracing::warn!(instance = %self.instance, %error, "libvirt refuses a guest's pending edits; they are in replaced/");
        Ok(Text::Defined)
    }

    fn keep(&self, definition: &str) -> Result<(), Failure> {
        let kept = self.files.iter().try_for_each(|files| files.keep_definition(self.instance, definition));
        kept.map_err(|error| Failure::Refused(format!("the agent cannot keep the definition that is there: {error}")))
    }

    fn announce(&self, connect: &Connect) {
        if self.plan.conditions.announces
            && let Ok(Some(guest)) = find(connect, self.instance)
            && let Err(error) = networks::announce(&guest, &self.record.started)
        {
            tracing::warn!(instance = %self.instance, %error, "cannot announce the addresses of a guest");
        }
    }

    /// Does all that a start on a new host does, except to boot the guest.
    pub(super) fn define_only(&self, session: &Session) -> Result<(), Failure> {
        if self.runs(session.connect())? {
            return Err(Failure::Refused("a copy of it is running on the target".into()));
        }
        aside::put_back(session.connect(), self.instance, self.files.as_ref());
        self.prepare(session)?;
        let mut undo = Undo::Nothing;
        let defined = self.define(session, &mut undo).and_then(|guest| {
            self.restore_state()?;
            self.define_pending_edits(session)?;
            let Some(files) = &self.files else { return Ok(()) };
            snapshots::unpack(&guest, self.instance, files)?;
            files.note_return(self.instance);
            Ok(())
        });
        if defined.is_err()
            && let Err(error) = self.undo(session.connect(), undo)
        {
            tracing::warn!(instance = %self.instance, ?error, "the definition of a refused move stays on this host");
        }
        defined
    }

    fn prepare(&self, session: &Session) -> Result<(), Failure> {
        self.check(session.connect())?;
        self.discover_volumes(session.connect(), &self.record.started);
        let table = self.files.as_ref().map(GuardFiles::table).unwrap_or_default();
        leftovers::make_way(session.before_deadline()?, &self.record.started, &table)
    }

    /// Makes the cluster's definition this host's, and keeps the one that it replaces.
    fn define(&self, session: &Session, undo: &mut Undo) -> Result<Guest, Failure> {
        // A handle keeps the name that it was made with, so one from before `prepare` will not do.
        let before = match find(session.connect(), self.instance)? {
            None => Undo::Undefine,
            Some(guest) => {
                let old = inactive_definition(&guest)?;
                // Older agents recorded the plain form.
                if old != self.record.started && migratable_definition(&guest)?.trim() != self.record.to_define().trim()
                {
                    self.keep(&old)?;
                }
                Undo::Define(old)
            }
        };
        let guest = session.before_deadline()?.define_domain_xml(&self.record.started)?;
        *undo = before;
        Ok(guest)
    }

    fn discover_volumes(&self, connect: &Connect, definition: &str) {
        if self.refreshes_pools {
            pools::discover_volumes(connect, definition);
        }
    }

    /// Refuses a definition that is not this guest's, or whose disks would be other files here than on its owner.
    fn check(&self, connect: &Connect) -> Result<(), Failure> {
        if self.record.started.is_empty() {
            return Err(Failure::Refused("neither the host nor the cluster has its definition".into()));
        }
        let refused = |error: definition::Error| Failure::Refused(error.to_string());
        let named = definition::parse(&self.record.started).map_err(refused)?.instance;
        if named != self.instance {
            return Err(Failure::Refused(format!("the definition is that of instance {named}")));
        }
        if self.plan.files.is_empty() {
            return Ok(());
        }
        let here = describe(&self.record.started, None, &host::storage(connect, &self.record.started)?)
            .map_err(refused)?
            .details
            .files;
        match here.iter().find(|file| file.kind == StateKind::Disk && !file.is_among(&self.plan.files)) {
            Some(file) => Err(Failure::Refused(format!("its {file} is on other storage here than on its former host"))),
            None => Ok(()),
        }
    }

    /// Refuses a start on the guest's own host if a file's mount is missing: an old copy may lie below the mount point.
    fn check_mounts(&self, connect: &Connect, definition: &str) -> Result<(), Failure> {
        for file in needs::files(definition, &host::storage(connect, definition)?)? {
            if let Some(earlier) = file.lost_mount(&self.plan.files) {
                return Err(Failure::Refused(format!("its {file} was on '{}', which is not mounted", earlier.mount)));
            }
        }
        Ok(())
    }

    /// The guest must be defined by now: the state service finds its files by its definition.
    fn restore_state(&self) -> Result<(), Failure> {
        let client = self.files.as_ref().map(GuardFiles::state_client);
        client.map_or(Ok(()), |client| client.restore_all(&self.plan.restores)).map_err(Failure::Refused)
    }

    fn boot(&self, session: &Session, guest: &Guest, text: Text) -> Result<(), Failure> {
        let has_image = guest.has_managed_save(0)?;
        session.before_deadline()?;
        if has_image && self.plan.resumes {
            return Ok(guest.create()?);
        }
        if has_image {
            // The agent may not move the image. The start guard does so when a start is tried, and fails that start. It is
            // tried paused, so that the stale memory writes to no disk even if the guard lets it through.
            if self.files.as_ref().is_some_and(GuardFiles::is_loaded)
                && guest.create_with_flags(sys::VIR_DOMAIN_START_PAUSED).is_ok()
            {
                guest.destroy()?;
            }
            if text == Text::Defined {
                return Ok(guest.create_with_flags(sys::VIR_DOMAIN_START_FORCE_BOOT)?);
            }
            // That fails if the guard has moved it.
            if let Err(error) = guest.managed_save_remove(0)
                && !self.files.as_ref().is_some_and(GuardFiles::is_loaded)
            {
                return Err(error.into());
            }
        }
        match text {
            Text::Defined => Ok(guest.create()?),
            Text::Record => Ok(session.connect().create_domain_xml(&self.record.started, 0).map(drop)?),
        }
    }

    fn undo(&self, connect: &Connect, undo: Undo) -> Result<(), Failure> {
        let texts = [self.record.started.as_str(), self.record.to_define()];
        if !matches!(undo, Undo::Nothing) {
            self.note_order(None);
        }
        match (undo, find(connect, self.instance)?) {
            (Undo::Nothing, _) | (_, None) => {}
            (Undo::Define(old), Some(_)) => drop(connect.define_domain_xml(&old)?),
            (Undo::Undefine, Some(guest)) if texts.into_iter().any(needs::has_managed_state) => {
                guest.undefine_flags(flags_to_keep_state(
                    connect.lib_version()?,
                    texts.into_iter().any(needs::has_tpm),
                )?)?;
            }
            (Undo::Undefine, Some(guest)) => guest.undefine()?,
        }
        Ok(())
    }
}

/// Returns the flags with which this version of libvirt undefines a guest, and deletes none of its state.
pub(super) fn flags_to_keep_state(version: u32, has_tpm: bool) -> Result<sys::virDomainUndefineFlagsValues, Failure> {
    if !has_tpm {
        Ok(sys::VIR_DOMAIN_UNDEFINE_KEEP_NVRAM)
    } else if version >= KEEP_TPM_SINCE {
        Ok(sys::VIR_DOMAIN_UNDEFINE_KEEP_NVRAM | KEEP_TPM)
    } else {
        // The definition stays, like that of any guest which has left this host.
        Err(Failure::Refused("libvirt before 8.9 would delete the TPM's state together with the definition".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_libvirt_gets_no_flag_that_it_lacks_and_deletes_no_tpm() {
        let cases = [(8_000_000, false), (8_000_000, true), (8_009_000, true)];
        assert_eq!(
            cases.map(|(version, has_tpm)| flags_to_keep_state(version, has_tpm).ok()),
            [Some(8), None, Some(72)]
        );
    }
}
