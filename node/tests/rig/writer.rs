//! The guest of `writer.s`, which says how often its disk has been booted each time that it has written to it.

use std::process::Command;

use crate::site::{Site, guest, printed, until};

/// Runs a script outside of the hosts.
#[track_caller]
pub(crate) fn sh(script: &str) -> String {
    let (code, said) = printed(Command::new("sh").args(["-ec", script]));
    assert_eq!(code, 0, "{script}\n{said}");
    said.trim().into()
}

/// Returns a raw disk of a type such as `file`, with the rest of its `<source`.
pub(crate) fn raw_disk(kind: &str, source: &str) -> String {
    format!("<disk type='{kind}'><driver type='raw' cache='none'/><source {source}</source><target dev='vda'/></disk>")
}

pub(crate) fn file_disk(path: &str) -> String {
    raw_disk("file", &format!("file='{path}'>"))
}

pub(crate) fn writer(name: &str, disks: &str) -> String {
    guest(
        name,
        &format!("{disks}<serial type='file'><source path='/var/log/libvirt/{name}.out' append='on'/></serial>"),
    )
}

impl Site {
    /// Makes a disk that has never been booted, in the shared folder.
    pub(crate) fn image(&self, name: &str) -> String {
        let path = self.shared(name);
        sh(&format!("mkdir -p $(dirname {path}); as --32 tests/rig/writer.s -o {path}"));
        sh(&format!("objcopy -O binary -j .text {path}; truncate -s 4M {path}"));
        path
    }

    /// Starts a guest on host2. Its first target is host1.
    #[track_caller]
    pub(crate) fn start_writer(&self, name: &str, disks: &str) {
        self.start(2, name, &writer(name, disks));
        self.writes(2, name, '1');
    }

    /// Returns all that a guest has printed on a host.
    pub(crate) fn output(&self, host: u8, name: &str) -> String {
        std::fs::read_to_string(self.host(host).directory().join(format!("log/{name}.out"))).unwrap_or_default()
    }

    /// Waits until a guest has written to a disk that has been booted so many times.
    #[track_caller]
    pub(crate) fn writes(&self, host: u8, name: &str, boots: char) {
        until(|| self.output(host, name), |output| output.ends_with(boots));
    }

    pub(crate) fn declare(&self, path: &str) {
        self.run(&format!("segment set demo --shared-storage {path}"));
    }
}
