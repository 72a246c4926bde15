//! A real Ceph cluster of one node on the rig's bridge. It ends when it is dropped, or when this process ends.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::run::{command, find, write};
use super::{Error, Host, Rig, file_error, make_directory};

/// The usage name of the libvirt secret that every host of a rig has.
pub const SECRET_NAME: &str = "client.libvirt secret";

/// The UUID of that secret.
pub const SECRET_UUID: &str = "5ec4e700-0000-4000-8000-000000000001";

const DIRECTORY: &str = "ceph";
const CONFIG: &str = "ceph.conf";

/// One monitor and one OSD with cephx. The user `libvirt` has Ceph's usual capabilities for the pool `vms`, and
/// `quorumfence` those for Ceph fencing.
#[derive(Debug)]
pub struct Ceph {
    directory: PathBuf,
    address: Ipv4Addr,
    daemons: Child,
}

impl Ceph {
    /// Starts a cluster for the hosts of a rig, and waits until its pool works.
    pub fn start(rig: &Rig) -> Result<Self, Error> {
        if ["ceph", "ceph-mon", "ceph-osd", "rbd"].into_iter().any(|program| find(program).is_none()) {
            let advice = "Ceph is not installed: apt-get install ceph-mon ceph-osd ceph-common qemu-block-extra";
            return Err(Error::Missing { what: vec![advice.into()] });
        }
        let directory = rig.directory().join(DIRECTORY);
        make_directory(&directory)?;
        let script = directory.join("ceph.sh");
        write(&script, include_str!("ceph.sh"))?;
        let log = File::create(directory.join("start.log")).map_err(|source| file_error(&directory, source))?;
        let daemons = Command::new("unshare")
            .args(["--pid", "--fork", "--kill-child", "--mount-proc", "sh"])
            .args([&script, &directory])
            .arg(rig.bridge_address().to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .map_err(|source| Error::Start { program: "unshare".into(), source })?;
        let mut ceph = Self { directory, address: rig.bridge_address(), daemons };
        ceph.wait_until_ready()?;
        Ok(ceph)
    }

    /// Adds CephFS, whose data pool is `files`.
    pub fn add_file_system(&mut self) -> Result<(), Error> {
        writeln!(self.daemons.stdin.as_mut().expect("it is piped"))
            .map_err(|source| file_error(&self.directory, source))?;
        self.wait_until_ready()
    }

    fn wait_until_ready(&mut self) -> Result<(), Error> {
        let line = BufReader::new(self.daemons.stdout.as_mut().expect("it is piped")).lines().next();
        if line.is_some_and(|line| line.is_ok_and(|line| line == "ready")) {
            return Ok(());
        }
        Err(Error::Failed { command: "ceph.sh".into(), stderr: format!("see {}/start.log", self.directory.display()) })
    }

    /// Returns where the cluster of a rig has its configuration file, once it is started.
    pub(crate) fn config_of(rig: &Rig) -> PathBuf {
        rig.directory().join(DIRECTORY).join(CONFIG)
    }

    /// Returns its fsid.
    pub fn fsid(&self) -> Result<String, Error> {
        Ok(self.run("ceph", &["fsid"])?.trim().into())
    }

    /// Returns the administrator's configuration file.
    pub fn config(&self) -> PathBuf {
        self.directory.join(CONFIG)
    }

    /// Runs `ceph`, `rbd` or `rados` as the administrator, and returns its output.
    pub fn run(&self, program: &str, arguments: &[&str]) -> Result<String, Error> {
        command("timeout", ["60", program, "--conf", &self.config().to_string_lossy()].iter().chain(arguments))
    }

    /// Puts a user's key into the libvirt secret of a host that is running.
    pub fn give_key(&self, host: &Host, user: &str) -> Result<(), Error> {
        let file = self.directory.join(format!("{user}.key"));
        if !file.exists() {
            write(&file, &self.run("ceph", &["auth", "get-key", &format!("client.{user}")])?)?;
        }
        let uri = host.libvirt_uri();
        command("virsh", ["--connect", &uri, "secret-set-value", SECRET_UUID, "--file", &file.to_string_lossy()])
            .map(drop)
    }

    /// Copies a file into a new image, and returns a `<disk>` for it.
    pub fn import(&self, file: &Path, image: &str) -> Result<String, Error> {
        self.run("rbd", &["import", "--no-progress", &file.to_string_lossy(), &format!("vms/{image}")])?;
        Ok(format!(
            "<disk type='network' device='disk'><driver name='qemu' type='raw' cache='none'/>\
             <auth username='libvirt'><secret type='ceph' uuid='{SECRET_UUID}'/></auth>\
             <source protocol='rbd' name='vms/{image}'><host name='{}' port='6789'/></source>\
             <target dev='vda' bus='virtio'/></disk>",
            self.address
        ))
    }

    /// Returns the content of an image as text.
    pub fn export(&self, image: &str) -> Result<String, Error> {
        self.run("rbd", &["export", "--no-progress", &format!("vms/{image}"), "-"])
    }
}

impl Drop for Ceph {
    fn drop(&mut self) {
        // Waiting closes the script's input, which ends it.
        if let Err(error) = self.daemons.wait() {
            tracing::error!(%error, "Ceph's daemons cannot be waited for");
        }
    }
}
