//! Facts from the rig, not from the product: when hosts had power, and when QEMU ran for which guest.
//!
//! ```text
//!   power         the chassis' own record, written once every process of the host is gone
//!   QEMU starts   the time of libvirt's pid file          ends   the last look that still saw it, on a host with power
//! ```
//!
//! So a start is never too early and an end never too late: whoever doubts, acquits.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Context;
use quorumfence_machine::{HostId, InstanceId, WallMillis};
use quorumfence_node_demo::cluster::Cluster;
use quorumfence_node_demo::hosts::Host;

use crate::history::account::Fact;
use crate::observation::{Cause, Seen};

/// Watches QEMU and remembers what the world did to the power.
#[derive(Debug, Default)]
pub(super) struct Facts {
    running: BTreeMap<(HostId, InstanceId), Qemu>,
    /// Starts and ends of QEMU, as they were seen. Starts have no token yet.
    seen: Vec<Fact>,
    cuts: Vec<Cut>,
}

/// A pid file's inode and change time, which name a QEMU process for good: pids come again with every boot.
type PidFile = (u64, i64, i64);

/// A QEMU process.
#[derive(Debug)]
struct Qemu {
    file: PidFile,
    seen_at: WallMillis,
    /// Its host lost power. The pid file may stay until the next boot's libvirt removes it.
    is_over: bool,
}

/// A power cut by the world's own hand.
#[derive(Debug)]
struct Cut {
    host: HostId,
    from: WallMillis,
    to: WallMillis,
}

impl Facts {
    /// Returns whether a QEMU ran for a guest at the last look.
    pub(super) fn has_process(&self, guest: InstanceId) -> bool {
        self.running.iter().any(|((_, instance), qemu)| *instance == guest && !qemu.is_over)
    }

    /// Looks for QEMU processes that began and ended since the last look.
    pub(super) fn look(&mut self, cluster: &Cluster, now: WallMillis) {
        for host in cluster.rig().hosts() {
            // Who cannot be read has power: an end is never too early.
            let record = host.power_record().unwrap_or_default();
            let has_power = record.last().is_none_or(|fact| fact.boot.is_some());
            for guest in cluster.guests() {
                self.look_for(host, (guest.instance, &guest.name), has_power.then_some(now));
                if !has_power {
                    self.end((host.id().clone(), guest.instance));
                }
            }
        }
    }

    /// `now` is missing where the host has no power: nothing runs there, whatever files it left.
    fn look_for(&mut self, host: &Host, (instance, name): (InstanceId, &str), now: Option<WallMillis>) {
        let key = (host.id().clone(), instance);
        let pid_file = host.directory().join("run/libvirt/qemu").join(format!("{name}.pid"));
        let file = written(&pid_file);
        if let (Some(file), Some(qemu)) = (file, self.running.get_mut(&key))
            && qemu.file == file
        {
            qemu.seen_at = now.unwrap_or(qemu.seen_at);
            return;
        }
        self.end(key.clone());
        self.running.remove(&key);
        if let Some(file) = file {
            let (host, instance) = key.clone();
            let at = wall((file.1, file.2));
            self.seen.push(Fact { at, seen: Seen::Started { instance, host, token: None } });
            // It may have begun after this look did, and no run ends before it begins.
            let seen_at = now.unwrap_or(at).max(WallMillis(at.0 + 1));
            self.running.insert(key, Qemu { file, seen_at, is_over: false });
        }
    }

    /// Notes that a guest ended, unless that is noted already.
    fn end(&mut self, key: (HostId, InstanceId)) {
        if let Some(qemu) = self.running.get_mut(&key)
            && !qemu.is_over
        {
            qemu.is_over = true;
            let (host, instance) = key;
            self.seen.push(Fact { at: qemu.seen_at, seen: Seen::Ended { instance, host } });
        }
    }

    /// Notes that the world cut a host's power at some time in between.
    pub(super) fn cut(&mut self, host: &HostId, from: WallMillis, to: WallMillis) {
        self.cuts.push(Cut { host: host.clone(), from, to });
    }

    /// Returns everything that was seen so far, in no order.
    pub(super) fn all(&self, cluster: &Cluster) -> anyhow::Result<Vec<Fact>> {
        let mut facts = self.seen.clone();
        for host in cluster.rig().hosts() {
            let record = host.power_record().with_context(|| format!("the chassis of {} kept no record", host.id()))?;
            for fact in record {
                let seen = match fact.boot {
                    Some(boot) => Seen::PowerOn { host: host.id().clone(), boot },
                    None => Seen::PowerOff { host: host.id().clone(), cause: self.cause(host.id(), fact.at) },
                };
                facts.push(Fact { at: fact.at, seen });
            }
        }
        Ok(facts)
    }

    /// Only the world and the BMCs have a switch. Where both used it at the same time, it is taken for the world's.
    fn cause(&self, host: &HostId, at: WallMillis) -> Cause {
        let is_ours = self.cuts.iter().any(|cut| cut.host == *host && (cut.from..=cut.to).contains(&at));
        if is_ours { Cause::Outside } else { Cause::Bmc }
    }
}

/// Returns the pid file at a path once its pid stands in it. libvirt makes the file first, and writing changes its time:
/// who looked in between would see a second QEMU.
fn written(path: &Path) -> Option<PidFile> {
    let file = fs::metadata(path).ok().filter(|file| file.len() > 0)?;
    Some((file.ino(), file.ctime(), file.ctime_nsec()))
}

fn wall((seconds, nanos): (i64, i64)) -> WallMillis {
    WallMillis(u64::try_from(seconds * 1000 + nanos / 1_000_000).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pid_file_without_its_pid_is_no_qemu_yet() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("vm2.pid");
        assert_eq!(written(&path), None);
        fs::write(&path, "").unwrap();
        assert_eq!(written(&path), None);
        fs::write(&path, "4711").unwrap();
        assert!(written(&path).is_some());
        assert_eq!(written(&path), written(&path));
    }
}
