//! A rig whose hosts differ as real ones do, with guests that show whether they work. It is for tests.
//!
//! QEMU runs as libvirt's default user there, and the agents have no capabilities.

mod features;

use std::net::Ipv4Addr;
use std::path::Path;

use quorumfence_drivers::hypervisor::definition::TAG_NAMESPACE;

pub use self::features::{FEATURES, Feature};
use super::run::{command, read, write};
use super::{Error, Rig};

const RESPONDER: &str = include_str!("../guest/responder.s");

/// What every script on a host may use.
const FUNCTIONS: &str = r#"
    restart_libvirt() {
        kill "$(cat /run/libvirtd.pid)"
        timeout 60 sh -c 'while [ -e /run/libvirtd.pid ]; do sleep 0.1; done'
        libvirtd --daemon >/dev/null 2>&1
        virsh list >/dev/null
    }
    add_bridge() { [ -e "/sys/class/net/br$1" ] || ip link add "br$1" up type bridge; }
    connect_bridge() { add_bridge "$1"; ip link set "up$1" up master "br$1"; }
"#;

/// The hosts of a running rig.
#[derive(Debug, Clone, Copy)]
pub struct Fleet<'a>(&'a Rig);

/// A guest of `responder.s`.
#[derive(Debug, Clone)]
pub struct Guest {
    /// Its name, and that of its disk.
    pub name: String,
    /// From 0 to 99; it gives its addresses.
    pub number: u8,
    /// Its machine type.
    pub machine: &'static str,
    /// None of them may exclude another.
    pub features: Vec<&'static Feature>,
}

impl Guest {
    /// Returns the MAC address of its card.
    pub fn mac(&self) -> String {
        format!("52:54:00:00:00:{:02x}", self.number)
    }

    /// Returns whether it has a network card.
    pub fn has_card(&self) -> bool {
        self.features.iter().any(|feature| feature.has_card())
    }
}

impl<'a> Fleet<'a> {
    /// Changes the hosts until their next boot. Those in `newer` get the programs of Debian 13.
    pub fn prepare(rig: &'a Rig, newer: &[u8]) -> Result<Self, Error> {
        let fleet = Self(rig);
        let cache =
            std::env::var_os("XDG_CACHE_HOME").map(Into::into).or_else(|| Some(std::env::home_dir()?.join(".cache")));
        let debian_13 = cache.unwrap_or_default().join("quorumfence/debian-13");
        if !newer.is_empty() && !debian_13.join("complete").exists() {
            return Err(Error::Missing { what: vec!["Debian 13 is missing: run deploy/packages.sh guests".into()] });
        }
        write(&rig.directory.join("shared/responder.s"), RESPONDER)?;
        fleet.outside(1, "cd $SHARED; as --32 responder.s -o responder; objcopy -O binary -j .text responder; truncate -s 4M responder")?;
        for number in (1..).take(rig.hosts.len()) {
            // libvirt tells another host's labels on an image from its own by the boot time, and these hosts share a kernel.
            let boot =
                format!("[2] [00000] [~~  ] [reboot] [~] [] [0.0.0.0] [2026-01-01T00:{number:02}:00,000000+00:00]");
            fleet.run(number, &format!("echo '{boot}' | utmpdump --reverse >/run/utmp"))?;
            fleet.prepare_host(number, newer.contains(&number).then_some(&debian_13))?;
        }
        Ok(fleet)
    }

    fn prepare_host(self, number: u8, system: Option<&Path>) -> Result<(), Error> {
        // Each of the guests' bridges has a cable of its own to the rig's.
        self.outside(
            number,
            "for n in 5 6 7; do ip link add ${VETH}u$n up master $BRIDGE type veth peer up$n netns $NETNS; done",
        )?;
        self.run(number, "sysctl -q net.ipv4.conf.all.arp_ignore=1; sed -i '/^user/d; /^group/d; /^dynamic/d' /etc/libvirt/qemu.conf")?;
        if let Some(root) = system.map(Path::display) {
            self.run(
                number,
                &format!(
                    "mount -t tmpfs cache /var/cache/libvirt; mount --bind '{root}/etc/ld.so.cache' /etc/ld.so.cache"
                ),
            )?;
            self.run(number, &format!("mount --bind -o ro '{root}/usr' /usr"))?;
        }
        self.run(number, "ln -s /proc/self/fd/0 /dev/stdin; restart_libvirt")?;
        let host = self.0.host(number);
        let plain = read(&host.directory().join("command"))?;
        host.set_command(&plain.replacen("exec", "exec setpriv --inh-caps=-all --bounding-set=-all", 1))?;
        host.kill_command()
    }

    fn with_variables(self, host: u8, script: &str) -> String {
        format!(". {}/host.env; {script}", self.0.host(host).directory().display())
    }

    /// Runs a script beside the hosts, with the variables of one of them.
    pub fn outside(self, host: u8, script: &str) -> Result<String, Error> {
        command("sh", ["-ec", &self.with_variables(host, script)])
    }

    /// Runs a script on a host.
    pub fn run(self, host: u8, script: &str) -> Result<String, Error> {
        let mut shell = self.0.host(host).inside("sh")?;
        command("nsenter", shell.args(["-ec", &self.with_variables(host, &format!("{FUNCTIONS}{script}"))]).get_args())
    }

    /// Makes a guest's disk, and starts it on a host that provides its features.
    pub fn start(self, host: u8, guest: &Guest) -> Result<(), Error> {
        let Guest { name, machine, .. } = guest;
        let mut definition = format!(
            "<domain type='qemu'><name>$GUEST</name><metadata><qf:vm xmlns:qf='{TAG_NAMESPACE}' enabled='true'/></metadata>\
             <memory unit='MiB'>24</memory><os><type machine='{machine}'>hvm</type></os><features><acpi/></features>\
             <devices><disk><driver type='raw'/><source file='$SHARED/$GUEST'/><target dev='vda'/></disk>\
             <controller type='scsi' model='virtio-scsi'/>\
             <serial type='file'><source path='/var/log/libvirt/$GUEST.out'/></serial></devices></domain>"
        );
        let mut before = String::new();
        let mut afterwards = String::new();
        for feature in &guest.features {
            let end = format!("</{}>", feature.parent);
            definition = definition.replace(&end, &format!("{}{end}", feature.xml));
            before.extend([feature.before_start, "\n"]);
            afterwards.extend([feature.after_start, "\n"]);
        }
        let script = format!(
            "GUEST={name}; CARD=\"<mac address='{}'/><model type='rtl8139'/><rom enabled='no'/>\"
             umask 0; cat $SHARED/responder >$SHARED/$GUEST
             {before} echo \"{definition}\" | virsh define /dev/stdin; virsh start $GUEST
             {afterwards}",
            guest.mac()
        );
        self.run(host, &script).map(drop)
    }

    /// Returns whether a guest has written to its disk on a host.
    pub fn has_written(self, host: u8, guest: &str) -> bool {
        read(&self.0.host(host).directory().join(format!("log/{guest}.out"))).is_ok_and(|said| said.ends_with('W'))
    }

    /// Returns whether a guest has written on a host, and answers a ping if it has a card.
    pub fn works(self, host: u8, guest: &Guest) -> bool {
        let address = Ipv4Addr::from_bits(self.0.bridge_address.to_bits() + 100 + u32::from(guest.number));
        let ping =
            format!("ip neighbour replace {address} lladdr {} dev $BRIDGE; ping -c 1 -w 2 {address}", guest.mac());
        self.has_written(host, &guest.name) && (!guest.has_card() || self.outside(host, &ping).is_ok())
    }
}
