//! QEMU hook of the start guard. It must not call libvirt, which waits for it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorumfence_machine::text::guest_argument;
use quorumfence_machine::{
    BootId, DiskQuestion, DiskWriter, GuardTable, HostId, InstanceId, Location, Ownership, StartVerdict,
};
use serde::de::DeserializeOwned;

use super::disks::WrittenDisks;
use super::{ARRIVAL_NOTICE, DISK_QUESTION, DiskAnswer, GuardAnswer, GuardFiles, Marker, REFUSAL};
use crate::hypervisor::definition;
use crate::hypervisor::describe::{disks_digest, is_novas, one_line};
use crate::hypervisor::metadata::{self, Protection};

/// How long the hook waits for the agent. libvirt holds the domain's lock meanwhile.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The same for a server of Nova that may have been evacuated, about which a controller asks Nova, and for an arrival,
/// which the log must record.
pub const SERVER_ANSWER_TIMEOUT: Duration = Duration::from_secs(11);

/// An override that was not used in this time lapses.
pub const OVERRIDE_LIFE: Duration = Duration::from_secs(600);

/// `prepare` follows `migrate` within one call of libvirt, which may first have to probe QEMU.
const INCOMING_LIFE: Duration = Duration::from_secs(30);

/// A migration waits for a quorum for longer than an election takes. The agent takes up to a second for each try.
const QUORUM_TRIES: u32 = 6;
const QUORUM_PAUSE: Duration = Duration::from_millis(750);

/// A migration waits for the news of its target's admission for a few heartbeats.
const ADMISSION_TRIES: u32 = 30;
const ADMISSION_PAUSE: Duration = Duration::from_millis(100);

const AGENT_SILENT: &str = "the agent of that host does not answer";

/// The XML namespace of the stamp `<incoming id='…'/>`.
const STAMP_NAMESPACE: &str = "https://quorumfence.dev/xmlns/incoming/1";

/// An answer holds the names of a host, a guest and a disk at most.
const ANSWER_BYTES_MAX: u64 = 65_536;

/// One call of the hook.
#[derive(Debug)]
pub struct Hook<'a> {
    files: &'a GuardFiles,
    boot: BootId,
    instance: InstanceId,
    uuid: String,
    name: String,
    tagged: bool,
    disks_digest: u64,
    /// The stamp of the last migration that brought this definition to any host.
    stamp: String,
    /// The definition, unless it is a server of Nova's, whose disks are not checked.
    checked_xml: Option<String>,
    /// This host's name, for advice.
    host: Option<HostId>,
}

impl<'a> Hook<'a> {
    /// Reads the definition that libvirt passes.
    pub fn new(files: &'a GuardFiles, boot: BootId, xml: &str) -> Result<Self, definition::Error> {
        let document = definition::document_of_any_length(xml)?;
        let definition::Definition { instance, name, .. } = definition::read(document.root_element())?;
        let tagged = Protection::read(document.root_element(), &mut BTreeSet::new()).is_some_and(|tag| tag.enabled);
        let stamp = metadata::element(document.root_element(), STAMP_NAMESPACE).and_then(|stamp| stamp.attribute("id"));
        let stamp = stamp.unwrap_or_default().into();
        let disks_digest = disks_digest(document.root_element());
        let checked_xml = (!is_novas(document.root_element())).then(|| xml.to_string());
        let uuid = instance.to_string();
        Ok(Self { files, boot, instance, uuid, name, tagged, disks_digest, stamp, checked_xml, host: None })
    }

    /// Lets its refusals name this host in a command.
    #[must_use]
    pub fn on_host(self, host: Option<HostId>) -> Self {
        Self { host, ..self }
    }

    /// Handles the phase `migrate` for a script that hands a changed definition to libvirt, and returns that definition.
    ///
    /// libvirt calls no hook when a migration fails after this phase, and `prepare` does not say whether it is for a
    /// migration. So the incoming definition gets a stamp, which no start by hand has.
    pub fn stamp_migration(&self, xml: &str) -> io::Result<Option<String>> {
        let table = self.files.table();
        if !table.enforced || !self.is_protected(table.ownership(&self.instance, self.boot).as_ref()) {
            return self.run("migrate").map(|_| None);
        }
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let stamp = format!("{}.{}", self.boot, now.as_nanos());
        let stamped = metadata::with_element(xml, STAMP_NAMESPACE, Some(&format!("<incoming id='{stamp}'/>")));
        let stamped = stamped.map_err(io::Error::other)?;
        self.files.mark_with(Marker::Incoming, &self.uuid, &stamp)?;
        Ok(Some(stamped))
    }

    fn is_protected(&self, known: Option<&Ownership>) -> bool {
        self.tagged || known.is_some_and(|known| known.protected)
    }

    /// Handles a phase, and returns the refusal if there is one. Only `prepare` is ever refused.
    pub fn run(&self, phase: &str) -> io::Result<Option<String>> {
        let table = self.files.table();
        match phase {
            _ if !table.enforced => {}
            "prepare" => return self.prepare(&table),
            "migrate" => self.files.mark(Marker::Incoming, &self.uuid)?,
            "started" => {
                self.files.unmark(Marker::Migrated, &self.uuid)?;
                self.files.unmark(Marker::Deferred, &self.uuid)?;
            }
            "stopped" if self.is_migrating() => self.files.mark(Marker::Migrated, &self.uuid)?,
            _ => {}
        }
        Ok(None)
    }

    fn prepare(&self, table: &GuardTable) -> io::Result<Option<String>> {
        let stored = table.ownership(&self.instance, self.boot);
        if self.take_incoming()? {
            return if self.is_protected(stored.as_ref()) { self.prepare_migration(stored.as_ref()) } else { Ok(None) };
        }
        let is_in_doubt = stored.as_ref().is_some_and(Ownership::is_server_in_doubt);
        let answer = self.ask_agent(&self.instance.0, if is_in_doubt { SERVER_ANSWER_TIMEOUT } else { ANSWER_TIMEOUT });
        let has_quorum = matches!(answer, Ok(GuardAnswer::Confirmed(_)));
        let mut ownership = match answer {
            Ok(GuardAnswer::Ordered { resumes }) => return self.check_image(!resumes),
            Ok(GuardAnswer::Confirmed(ownership)) => Some(ownership),
            Ok(GuardAnswer::NoQuorum) | Err(_) => stored,
        };
        // The log records a migration later than this host sees it, and not at all while the agent is down.
        if self.files.has_migrated(self.instance)
            && let Some(known) = ownership.as_mut().filter(|known| known.location == Location::Here)
        {
            known.location = Location::Migrated;
        }
        let protected = ownership.as_ref().filter(|known| self.is_protected(Some(known)));
        let stale_image = self.check_image(protected.is_some_and(|known| known.stale))?;
        let is_overridden = self.is_overridden();
        let mut verdict =
            if is_overridden { StartVerdict::Allow } else { StartVerdict::of(self.tagged, ownership.as_ref()) };
        if verdict == StartVerdict::Allow {
            verdict = protected.and_then(|known| known.outdated(self.disks_digest, has_quorum)).unwrap_or(verdict);
        }
        if verdict == StartVerdict::Defer {
            self.files.mark(Marker::Deferred, &self.uuid)?;
        }
        let refusal = if protected.is_some_and(|known| *known.belongs_to_nova) {
            self.server_refusal(&verdict)
        } else {
            let second_writer = || if is_overridden { None } else { self.check_disks(table, has_quorum) };
            self.refusal(&verdict).or(stale_image).or_else(second_writer)
        };
        if refusal.is_none() {
            self.end_override()?;
        }
        Ok(refusal)
    }

    /// Handles the live migration of a protected guest to this host.
    fn prepare_migration(&self, known: Option<&Ownership>) -> io::Result<Option<String>> {
        let belongs_to_nova = self.checked_xml.is_none() || known.is_some_and(|known| *known.belongs_to_nova);
        if self.is_overridden() {
            self.end_override()?;
        } else if !belongs_to_nova && let Some(why) = self.why_arrival_is_unsafe() {
            return Ok(Some(self.migration_refusal(why)));
        }
        self.set_image_aside()?;
        Ok(None)
    }

    /// The cluster must hear of a guest that arrives, or it would start a second copy if the source died. And a host that
    /// is not admitted yet has its arrivals stopped, because they cannot be told from second copies.
    fn why_arrival_is_unsafe(&self) -> Option<&'static str> {
        for _ in 0..QUORUM_TRIES {
            match self.ask_agent(&self.instance.0, ANSWER_TIMEOUT) {
                Ok(GuardAnswer::Confirmed(_)) if !self.is_admitted_soon() => {
                    return Some("the cluster has not admitted that host since it booted");
                }
                // This includes a guest that is not registered yet, since its source may register it at any moment.
                Ok(GuardAnswer::Confirmed(_)) => return self.why_arrival_is_not_recorded(),
                Ok(GuardAnswer::NoQuorum | GuardAnswer::Ordered { .. }) => std::thread::sleep(QUORUM_PAUSE),
                Err(_) => return Some(AGENT_SILENT),
            }
        }
        Some("the agent of that host reaches no quorum of controllers")
    }

    /// Returns whether this boot is admitted. The agent learns of that a heartbeat later than the log, so this waits.
    fn is_admitted_soon(&self) -> bool {
        for _ in 0..ADMISSION_TRIES {
            if !self.files.awaits_admission(self.boot) {
                return true;
            }
            std::thread::sleep(ADMISSION_PAUSE);
        }
        false
    }

    /// Announces the arrival. Returns `None` once the log has recorded that the guest may run on this host.
    fn why_arrival_is_not_recorded(&self) -> Option<&'static str> {
        let notice = [&ARRIVAL_NOTICE.0[..], &self.instance.0, self.name.as_bytes()].concat();
        match self.ask_agent(&notice, SERVER_ANSWER_TIMEOUT) {
            Ok(true) => None,
            Ok(false) => Some("the cluster has not recorded that the guest is on its way"),
            Err(_) => Some(AGENT_SILENT),
        }
    }

    fn migration_refusal(&self, why: &str) -> String {
        let host = self.host.as_ref().map_or("HOST", HostId::as_str);
        format!(
            "{REFUSAL} {} on the target of this migration, because {why}. The guest keeps running where it is. Migrate it \
             again once 'quorumfence host show {host}' has no warning. To migrate it anyway, run 'quorumfence agent guard \
             allow {}' as root on the target first; if its source then dies before the cluster has heard of the move, the \
             guest runs twice.",
            self.name,
            self.name_in_commands()
        )
    }

    fn is_overridden(&self) -> bool {
        [&self.name, &self.uuid].iter().any(|key| self.marked_within(Marker::Override, key, OVERRIDE_LIFE).is_some())
    }

    fn end_override(&self) -> io::Result<()> {
        [&self.name, &self.uuid].iter().try_for_each(|key| self.files.unmark(Marker::Override, key))
    }

    /// Refuses a start that would write a disk of a guest which runs here, or may run on another host.
    fn check_disks(&self, table: &GuardTable, has_quorum: bool) -> Option<String> {
        let WrittenDisks { disks, doubt } = self.files.written_disks(self.checked_xml.as_ref()?);
        if disks.is_empty() {
            return None;
        }
        let question = DiskQuestion { instance: self.instance, disks };
        let answer = if has_quorum { self.ask_about_disks(&question).ok() } else { None };
        let is_confirmed = match answer {
            Some(DiskAnswer::Taken(writer)) => {
                let why = format!("may be using it on {}", writer.host);
                return Some(self.disk_refusal(&writer, &why));
            }
            Some(DiskAnswer::Free) => true,
            Some(DiskAnswer::NoQuorum) | None => false,
        };
        let listed = self.files.disk_list().and_then(|list| Ok((list.users(&question)?, list)));
        let (users, list) = match listed {
            Ok(listed) => listed,
            Err(error) => {
                let why = format!("it cannot read its list of protected guests' disks: {error}");
                return Some(self.refusal_in_doubt(&why, "Restart the agent, which writes the list anew"));
            }
        };
        for user in users {
            if self.runs_here(&user) {
                return Some(self.disk_refusal(&user, "is running with it on this host"));
            }
            let is_here =
                table.ownership(&user.instance, self.boot).is_some_and(|known| known.location == Location::Here);
            // The log records a migration later than this host sees it.
            if is_here && self.files.has_migrated(user.instance) {
                return Some(self.disk_refusal(&user, "left this host with it by live migration"));
            }
            if !is_here && !is_confirmed {
                let why =
                    format!("may be using it; it was last known on {}, and the cluster cannot be asked", user.host);
                return Some(self.disk_refusal(&user, &why));
            }
        }
        if list.is_empty() {
            return None;
        }
        Some(self.refusal_in_doubt(&doubt?, "Try again when the storage works"))
    }

    fn refusal_in_doubt(&self, why: &str, remedy: &str) -> String {
        format!(
            "{REFUSAL} {}, because {why}. A protected guest may be writing the same file. {remedy}. If you are sure that \
             nothing else uses its disks, run 'quorumfence agent guard allow {}' as root on this host first.",
            self.name,
            self.name_in_commands()
        )
    }

    /// libvirt has a status file for each guest with a process. A guest that is replaced passes its name on.
    fn runs_here(&self, guest: &DiskWriter) -> bool {
        let status = self.files.root.join("run/libvirt/qemu").join(format!("{}.xml", guest.name.replace('/', "_")));
        fs::read_to_string(status).is_ok_and(|status| status.contains(&format!("<uuid>{}</uuid>", guest.instance)))
    }

    fn ask_about_disks(&self, question: &DiskQuestion) -> io::Result<DiskAnswer> {
        self.ask_agent(&[&DISK_QUESTION.0[..], &serde_json::to_vec(question)?].concat(), ANSWER_TIMEOUT)
    }

    fn disk_refusal(&self, writer: &DiskWriter, why: &str) -> String {
        format!(
            "{REFUSAL} {}: it would write the disk {}, and the guest {} ({}) {why}. See 'quorumfence instance show {3}'. If \
             you are sure that nothing else uses that disk, run 'quorumfence agent guard allow {}' as root on this host and \
             start it again.",
            self.name,
            one_line(&writer.path),
            one_line(&writer.name),
            writer.instance,
            self.name_in_commands()
        )
    }

    fn name_in_commands(&self) -> String {
        guest_argument(self.instance, &self.name)
    }

    fn refusal(&self, verdict: &StartVerdict) -> Option<String> {
        let guest = self.name_in_commands();
        let move_here =
            format!("quorumfence instance move {guest} --to {}", self.host.as_ref().map_or("HOST", HostId::as_str));
        let why = match verdict {
            StartVerdict::Allow => return None,
            StartVerdict::OldDisks | StartVerdict::OldState | StartVerdict::Forgotten => {
                return Some(format!("{REFUSAL} {}: {}", self.name, leftover_advice(verdict, &guest, &move_here)));
            }
            StartVerdict::Elsewhere(host) => {
                format!(
                    "it belongs to {host} and may be running there. If {host} is up and has it, '{move_here}' brings it here"
                )
            }
            StartVerdict::Migrated => "it left this host by live migration and may be running elsewhere".into(),
            StartVerdict::Unknown => {
                "it is protected, and the cluster cannot be asked whether it runs elsewhere".into()
            }
            StartVerdict::Defer => {
                "it may have been recovered on another host. The cluster starts it here once this host is \
                                    admitted, if it still belongs here"
                    .into()
            }
        };
        Some(format!(
            "{REFUSAL} {}: {why}. See 'quorumfence instance show {guest}'. If you are sure that it runs nowhere else, run \
             'quorumfence agent guard allow {guest}' as root on this host and start it again.",
            self.name
        ))
    }

    /// Nova shows the text to the server's administrators, as the fault of the action.
    fn server_refusal(&self, verdict: &StartVerdict) -> Option<String> {
        let why = match verdict {
            StartVerdict::Allow => return None,
            StartVerdict::Elsewhere(host) => format!("it was evacuated from this host, and Nova has it on {host}"),
            StartVerdict::Migrated => {
                "it was evacuated from this host, and Nova has not confirmed that it is back".into()
            }
            StartVerdict::Defer
            | StartVerdict::Unknown
            | StartVerdict::Forgotten
            | StartVerdict::OldDisks
            | StartVerdict::OldState => {
                "this host has rebooted, and the cluster has not said whether it was evacuated".into()
            }
        };
        Some(format!(
            "{REFUSAL} server {uuid}: {why}. If you are sure that it runs nowhere else, run 'quorumfence agent guard \
             allow {uuid}' as root on this host and start it again.",
            uuid = self.uuid
        ))
    }

    fn ask_agent<Answer: DeserializeOwned>(&self, question: &[u8], limit: Duration) -> io::Result<Answer> {
        let mut agent = self.files.with_socket(|path| UnixStream::connect(path))?;
        agent.set_read_timeout(Some(limit))?;
        agent.set_write_timeout(Some(limit))?;
        agent.write_all(question)?;
        agent.shutdown(Shutdown::Write)?;
        let mut answer = Vec::new();
        agent.take(ANSWER_BYTES_MAX).read_to_end(&mut answer)?;
        Ok(serde_json::from_slice(&answer)?)
    }

    /// Returns whether this start is the target of a live migration.
    fn take_incoming(&self) -> io::Result<bool> {
        let Some(began) = self.marked_within(Marker::Incoming, &self.uuid, INCOMING_LIFE) else { return Ok(false) };
        // A script of release 0.2.0 drops the stamped definition, and then there is no stamp to compare.
        let stamp = fs::read_to_string(self.files.marker(Marker::Incoming, &self.uuid))?;
        if !stamp.is_empty() && stamp != self.stamp {
            return Ok(false);
        }
        self.files.unmark(Marker::Incoming, &self.uuid)?;
        // An offline migration runs `migrate` too, and then writes the definition in place of starting anything.
        Ok(modified(&self.libvirt_file("etc/libvirt/qemu", "xml"))
            .is_none_or(|written| written < began || written > SystemTime::now()))
    }

    /// Returns whether the domain's status file, which libvirt removes after `stopped`, shows a migration.
    fn is_migrating(&self) -> bool {
        let status = fs::read_to_string(self.libvirt_file("run/libvirt/qemu", "xml")).unwrap_or_default();
        roxmltree::Document::parse(&status).is_ok_and(|status| {
            let job = definition::child(status.root_element(), "job");
            job.and_then(|job| job.attribute("async")).is_some_and(|kind| kind.starts_with("migration"))
        })
    }

    /// libvirt has opened a saved image by now, so the start that would resume a stale one has to fail.
    fn check_image(&self, is_stale: bool) -> io::Result<Option<String>> {
        let kept = if is_stale { self.set_image_aside()? } else { None };
        Ok(kept.map(|kept| {
            format!(
                "{REFUSAL} {} from its saved image: it may have run on another host since, and its disks would be corrupted. \
                 The image is now {}. Start the guest again to boot it.",
                self.name,
                kept.display()
            )
        }))
    }

    fn set_image_aside(&self) -> io::Result<Option<PathBuf>> {
        let image = self.libvirt_file("var/lib/libvirt/qemu/save", "save");
        let Some(saved) = modified(&image) else { return Ok(None) };
        let seconds = saved.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let kept = image.with_extension(format!("stale-{seconds}"));
        fs::rename(image, &kept)?;
        Ok(Some(kept))
    }

    fn marked_within(&self, marker: Marker, key: &str, life: Duration) -> Option<SystemTime> {
        modified(&self.files.marker(marker, key)).filter(|at| at.elapsed().unwrap_or_default() <= life)
    }

    fn libvirt_file(&self, directory: &str, extension: &str) -> PathBuf {
        self.files.root.join(directory).join(format!("{}.{extension}", self.name))
    }
}

fn leftover_advice(verdict: &StartVerdict, guest: &str, move_here: &str) -> String {
    if *verdict == StartVerdict::Forgotten {
        return format!(
            "it was removed with 'instance forget', and another guest may use its disks by now. To bring it back, run \
             'quorumfence agent guard allow {guest}' as root on this host and start it again."
        );
    }
    let what = if *verdict == StartVerdict::OldDisks {
        "its definition on this host names other disks than it last wrote"
    } else {
        "its TPM state or UEFI variables on this host may be older than the cluster's copy"
    };
    format!(
        "{what}, and no override lifts that. Use 'quorumfence instance start {guest}', after '{move_here}' if it is \
         to run here."
    )
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|file| file.modified()).ok()
}
