//! What a guest may have, and how a host provides or lacks what that needs.

/// One feature. Its scripts and its XML may use `$SHARED`; those about the guest also `$GUEST` and `$CARD`.
#[derive(Debug)]
pub struct Feature {
    /// Its name.
    pub name: &'static str,
    /// Makes a host fit for it, also after `withhold`.
    pub provide: &'static str,
    /// Makes a new host unfit for it.
    pub withhold: &'static str,
    /// Words of such a host's answer; empty if every host is fit.
    pub reason: &'static str,
    /// The element that gets `xml`.
    pub(super) parent: &'static str,
    pub(super) xml: &'static str,
    pub(super) before_start: &'static str,
    pub(super) after_start: &'static str,
}

impl Feature {
    /// Returns whether it gives its guest a network card.
    pub fn has_card(&self) -> bool {
        self.xml.contains("$CARD")
    }

    /// Returns whether one guest cannot have both. It answers on one card, and QEMU has one VNC console.
    pub fn excludes(&self, other: &Self) -> bool {
        ["$CARD", "<graphics"].iter().any(|single| self.xml.contains(single) && other.xml.contains(single))
    }
}

const PLAIN: Feature = Feature {
    name: "",
    provide: "",
    withhold: "",
    reason: "",
    parent: "devices",
    xml: "",
    before_start: "",
    after_start: "",
};

/// All features. Each is for one guest of a fleet. Those that restart libvirt come first, because a restart ends a
/// network that lacks its bridge.
pub static FEATURES: &[Feature] = &[
    Feature {
        name: "other-user",
        xml: "<disk><driver type='raw'/><source file='$SHARED/private'><seclabel model='dac' relabel='no'/></source>
            <target dev='vdb'/></disk>",
        before_start: "install -m 600 -o libvirt-qemu $SHARED/responder $SHARED/private",
        withhold: "echo 'user = \"nobody\"' >>/etc/libvirt/qemu.conf; restart_libvirt",
        provide: "if grep ^user /etc/libvirt/qemu.conf; then sed -i /^user/d /etc/libvirt/qemu.conf; restart_libvirt; fi",
        reason: "QEMU's user 65534 may not open",
        ..PLAIN
    },
    Feature {
        name: "tpm",
        xml: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>",
        withhold: "mount --bind /dev/null /usr/bin/swtpm; restart_libvirt",
        provide: "if umount /usr/bin/swtpm; then restart_libvirt; fi",
        reason: "cannot start it",
        ..PLAIN
    },
    Feature {
        name: "network",
        xml: "<interface type='network'><source network='prod'/>$CARD</interface>",
        withhold: "virsh net-info prod || echo \"<network><name>prod</name><forward mode='bridge'/>
            <bridge name='br5'/></network>\" | virsh net-create /dev/stdin",
        provide: "virsh net-info prod || echo \"<network><name>prod</name><forward mode='bridge'/>
            <bridge name='br5'/></network>\" | virsh net-create /dev/stdin; connect_bridge 5",
        reason: "the interface br5 is missing",
        ..PLAIN
    },
    Feature {
        name: "uplink",
        xml: "<interface type='bridge'><source bridge='br6'/>$CARD</interface>",
        withhold: "add_bridge 6",
        provide: "connect_bridge 6",
        reason: "br6 has no uplink with a carrier",
        ..PLAIN
    },
    Feature {
        name: "filter",
        xml: "<interface type='bridge'><source bridge='br7'/><filterref filter='web-only'/>$CARD</interface>",
        withhold: "connect_bridge 7",
        provide: "connect_bridge 7; echo \"<filter name='web-only'/>\" | virsh nwfilter-define /dev/stdin",
        reason: "'web-only'",
        ..PLAIN
    },
    Feature {
        name: "console-address",
        xml: "<graphics type='vnc' autoport='yes' listen='192.0.2.12'/>",
        provide: "ip address add 192.0.2.12/32 dev lo",
        reason: "192.0.2.12, which is not an address of this host",
        ..PLAIN
    },
    Feature {
        name: "console-port",
        xml: "<graphics type='vnc' autoport='no' port='5951'/>",
        withhold: "echo \"<domain type='qemu'><name>$HOST</name><memory>8192</memory><os><type>hvm</type></os><devices>
            <graphics type='vnc' autoport='no' port='5951'/></devices></domain>\" | virsh create --paused /dev/stdin",
        provide: "virsh destroy $HOST || true",
        reason: "port 5951 is taken",
        ..PLAIN
    },
    Feature {
        name: "ignition",
        parent: "domain",
        xml: "<q:commandline xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'><q:arg value='-fw_cfg'/>
            <q:arg value='name=opt/com.coreos/config,file=/var/lib/libvirt/config.ign'/></q:commandline>",
        provide: "echo {} >/var/lib/libvirt/config.ign",
        reason: "/var/lib/libvirt/config.ign is missing",
        ..PLAIN
    },
    Feature {
        name: "firmware",
        parent: "os",
        xml: "<loader type='rom'>/var/lib/libvirt/bios.bin</loader>",
        provide: "cp /usr/share/seabios/bios-256k.bin /var/lib/libvirt/bios.bin",
        reason: "/var/lib/libvirt/bios.bin is missing",
        ..PLAIN
    },
    Feature {
        name: "secret",
        xml: "<disk><driver type='raw'/><source file='$SHARED/luks'/><target dev='vdc'/><encryption format='luks'>
            <secret type='passphrase' uuid='00000000-0000-4000-8000-0000000000aa'/></encryption></disk>",
        before_start: "for try in 1 2 3 4 5 6 7 8; do
            qemu-img create -f luks --object secret,id=s,data=word -o key-secret=s,iter-time=10 $SHARED/luks 1M && break
            done; chmod 666 $SHARED/luks",
        withhold: "echo \"<secret private='yes'><uuid>00000000-0000-4000-8000-0000000000aa</uuid></secret>\" |
            virsh secret-define /dev/stdin",
        provide: "echo \"<secret private='yes'><uuid>00000000-0000-4000-8000-0000000000aa</uuid></secret>\" |
            virsh secret-define /dev/stdin; virsh secret-set-value 00000000-0000-4000-8000-0000000000aa d29yZA==",
        reason: "does not have a value",
        ..PLAIN
    },
    Feature {
        name: "deleted-iso",
        xml: "<disk device='cdrom'><source file='$SHARED/install.iso'/><target dev='sdc' bus='scsi'/></disk>",
        before_start: "truncate -s 1M $SHARED/install.iso",
        after_start: "virsh change-media $GUEST sdc --eject --force; rm $SHARED/install.iso",
        ..PLAIN
    },
    Feature {
        name: "plugged-disk",
        after_start: "truncate -s 1M $SHARED/data; virsh attach-disk $GUEST $SHARED/data sda",
        ..PLAIN
    },
    Feature {
        name: "unplugged-disk",
        xml: "<disk><driver type='raw'/><source file='$SHARED/lun'/><target dev='sdb' bus='scsi'/></disk>",
        before_start: "truncate -s 1M $SHARED/lun",
        after_start: "virsh detach-disk $GUEST sdb; rm $SHARED/lun",
        ..PLAIN
    },
];
