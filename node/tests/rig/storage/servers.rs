//! Storage servers for a site, and the emulated machine that has the kernel's NFS.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorumfence_node_demo::hosts::ceph::Ceph;

use crate::site::{Site, has, until};
use crate::writer::{raw_disk, sh};

/// Where hosts mount their shared file system.
pub(crate) const IMAGES: &str = "/var/lib/libvirt/images";

pub(crate) const CEPH_PORTS: &str = "3300, 6789-7300";

pub(crate) const TARGET: &str = "iqn.2026-01.example:disks";

/// Set inside the emulated machine.
const EMULATED: &str = "QUORUMFENCE_TEST_EMULATED";

/// The options of `unshare` with which everything that a script starts ends with it.
const ENCLOSED: [&str; 4] = ["--pid", "--fork", "--kill-child", "--mount-proc"];

#[derive(Clone, Copy)]
pub(crate) enum NfsServer {
    Kernel { lease_seconds: u32 },
    Ganesha,
}

impl Site {
    /// Starts Ceph, and gives each host the usual key.
    pub(crate) fn ceph(&self) -> Ceph {
        let ceph = Ceph::start(self.0.rig()).unwrap();
        (1..=3).for_each(|host| ceph.give_key(self.host(host), "libvirt").unwrap());
        ceph
    }

    pub(crate) fn rbd_disk(&self, ceph: &Ceph, image: &str) -> String {
        ceph.import(Path::new(&self.image("new")), image).unwrap()
    }

    pub(crate) fn mount_cephfs(&self, ceph: &Ceph, host: u8) {
        let mount = format!("ceph-fuse --conf {} --admin-socket= {IMAGES} >/dev/null 2>&1", ceph.config().display());
        self.sh(host, &format!("mkdir -p {IMAGES}; mknod /dev/fuse c 10 229; {mount}"));
    }

    /// Mounts CephFS on each host, with the disk `vms/db` and the folder `beats`.
    pub(crate) fn cephfs(&self) -> Ceph {
        let mut ceph = self.ceph();
        ceph.add_file_system().unwrap();
        (1..=3).for_each(|host| self.mount_cephfs(&ceph, host));
        self.declare(IMAGES);
        self.fill_file_system();
        ceph
    }

    /// Gives each host Ceph's configuration, and the key with which agents evict sessions.
    pub(crate) fn let_agents_evict(&self, ceph: &Ceph) {
        let key = ["auth", "get-or-create", "client.quorumfence-agent", "mon", "allow r", "mds", "allow *"];
        let (key, config) = (ceph.run("ceph", &key).unwrap(), ceph.config());
        let script = format!(
            "mount -t tmpfs ceph /etc/ceph; grep -E '^(.global|fsid|mon_host)' {} >/etc/ceph/ceph.conf
             echo '{key}' >/etc/ceph/ceph.client.quorumfence-agent.keyring",
            config.display()
        );
        (1..=3).for_each(|host| drop(self.sh(host, &script)));
    }

    /// Opts in to the release of file locks, and waits until the guest `db` is not forecast to wait for one.
    pub(crate) fn release_file_locks(&self) {
        self.run("segment recovery demo --release-file-locks true");
        until(|| self.forecast_seconds("db"), |seconds| seconds.is_some_and(|seconds| seconds < 30));
    }

    /// Returns the time that a guest's recovery from a power loss would take.
    pub(crate) fn forecast_seconds(&self, name: &str) -> Option<u64> {
        Some(self.show(name)["forecast"]["powerLoss"]["afterMs"].as_u64()? / 1000)
    }

    /// Starts a server of NFS 4. Only the emulated machine can do this.
    pub(crate) fn nfs(&self, server: NfsServer) {
        assert!(is_emulated());
        let address = self.0.rig().bridge_address();
        sh(&match server {
            NfsServer::Kernel { lease_seconds } => format!(
                "modprobe --all nfsd nfsv4; mount -t nfsd nfsd /proc/fs/nfsd; mount -t tmpfs export /srv
                 rpcbind; exportfs -i -o rw,no_root_squash,no_subtree_check,fsid=0 {address}/24:/srv; rpc.mountd
                 echo 10 >/proc/sys/fs/nfs/nlm_grace_period; rpc.nfsd --grace-time 10 --lease-time {lease_seconds} 4"
            ),
            // Ganesha cannot export tmpfs, and 120 s is its longest lease.
            NfsServer::Ganesha => "modprobe --all nfsv4 loop ext4; mkdir /run/ganesha; cd /run/ganesha
                 truncate -s 64M disk; mkfs.ext4 -q disk; mount -o loop disk /srv
                 echo 'NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }
                       NFSV4 { Graceless = true; Lease_Lifetime = 120; }
                       EXPORT { Export_Id = 1; Path = /srv; Pseudo = /; Access_Type = RW; Squash = No_Root_Squash;
                                SecType = sys; FSAL { Name = VFS; } }' >config
                 rpcbind; ganesha.nfsd -f $PWD/config -L $PWD/log >/dev/null 2>&1
                 timeout 120 sh -c 'until grep -q \"SERVER INITIALIZED\" log; do sleep 1; done'"
                .into(),
        });
    }

    /// Mounts that server with Linux's default identity, which is the host's name.
    pub(crate) fn mount_nfs(&self, host: u8) {
        self.sh(host, &format!("unshare --uts sh -ec 'hostname host{host}; {}'", self.nfs_mount_command()));
    }

    /// The same with the host's boot id. The hosts share a kernel, so they cannot use its parameter for that.
    pub(crate) fn mount_nfs_as_this_boot(&self, host: u8) {
        let identify = "cat /proc/sys/kernel/random/boot_id >/sys/fs/nfs/net/nfs_client/identifier";
        self.sh(host, &format!("{identify}; {}", self.nfs_mount_command()));
    }

    fn nfs_mount_command(&self) -> String {
        format!("mkdir -p {IMAGES}; mount -t nfs -o vers=4.2 {}:/ {IMAGES}", self.0.rig().bridge_address())
    }

    /// Creates the disk `vms/db` and the folder `beats` on the hosts' shared file system.
    pub(crate) fn fill_file_system(&self) {
        self.sh(
            1,
            &format!(
                "mkdir {IMAGES}/vms {IMAGES}/beats; cp {} {IMAGES}/vms/db; sync {IMAGES}/vms/db",
                self.image("new")
            ),
        );
    }

    /// Starts an iSCSI target, and returns it with a disk that QEMU reaches by itself.
    pub(crate) fn iscsi(&self) -> (Target, String) {
        let address = self.0.rig().bridge_address();
        let target = Target::start(&format!("{address}:3260"), &[&self.image("lun")]);
        (target, raw_disk("network", &format!("protocol='iscsi' name='{TARGET}/1'><host name='{address}'/>")))
    }
}

/// `tgt`, with one LUN for each file.
pub(crate) struct Target(Child);

impl Target {
    pub(crate) fn start(portal: &str, files: &[&str]) -> Self {
        let script = format!(
            "export TGT_IPC_SOCKET=$1.socket; tgtd --foreground --iscsi portal={portal} >$1.log 2>&1 &
             admin='tgtadm --lld iscsi --tid 1 --op'
             timeout 30 sh -c \"until $admin new --mode target --targetname {TARGET} 2>/dev/null; do sleep 0.1; done\"
             for file; do $admin new --mode logicalunit --lun $((lun += 1)) --backing-store $file; done
             $admin bind --mode target --initiator-address ALL; echo ready; cat"
        );
        let mut command = Command::new("unshare");
        command.args(ENCLOSED).args(["sh", "-ec", &script, "tgt"]).args(files);
        let mut target = Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        assert_eq!(BufReader::new(target.0.stdout.take().unwrap()).lines().next().unwrap().unwrap(), "ready");
        target
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        // Waiting closes the script's input, which ends it.
        self.0.wait().unwrap();
    }
}

pub(crate) fn is_emulated() -> bool {
    std::env::var_os(EMULATED).is_some()
}

/// Runs this program again in the emulated machine, and returns what it printed there.
pub(crate) fn emulate(arguments: &str, qemu: &[String]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let program = std::env::current_exe().unwrap();
    let mut command = Command::new("unshare");
    command.args(ENCLOSED).args(["sh", "tests/rig/storage/machine.sh"]).arg(directory.path());
    command.arg(format!("{EMULATED}=1 '{}' {arguments}", program.display())).args(qemu);
    let (_, said) = crate::site::printed(&mut command);
    has(&said, "\nstatus 0");
    said
}

/// Returns QEMU's options for a machine whose clock advances by a nanosecond with each instruction.
pub(crate) fn own_clock() -> [String; 4] {
    ["-icount", "shift=0", "-smp", "1"].map(String::from)
}

/// Runs the calling test in the emulated machine.
pub(crate) fn emulate_this_test(qemu: &[String]) {
    let arguments = format!("--ignored --exact {} --nocapture", std::thread::current().name().unwrap());
    has(&emulate(&arguments, qemu), " 1 passed");
}
