use quorumfence_machine::{Resource, StateKind};

use super::*;
use crate::hypervisor::mounts::Mounts;
use crate::hypervisor::needs::{Pool, disk_lock};

const UUID: &str = "11111111-2222-4333-8444-555555555555";

fn xml(tag: Option<&str>, rest: &str) -> String {
    let tag =
        tag.map(|tag| format!("<metadata><q:vm xmlns:q='{TAG_NAMESPACE}' {tag}/></metadata>")).unwrap_or_default();
    format!("<domain type='kvm'><name>db</name><uuid>{UUID}</uuid>{tag}<memory>1024</memory>{rest}</domain>")
}

fn protected(devices: &str) -> String {
    xml(Some("enabled='true'"), &format!("<devices>{devices}</devices>"))
}

fn disk(path: &str) -> String {
    format!("<disk type='file'><source file='{path}'/><target dev='vda'/></disk>")
}

fn host() -> HostView {
    let table = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
                 2 1 0:9 /a /nfs\\040share rw shared:1 - nfs4 nas:/export/ rw\n\
                 3 2 8:2 / /nfs\\040share/scratch rw - xfs /dev/sdb rw\n\
                 4 1 0:8 / /own rw - nfs localhost:/export rw\n";
    let pools = [
        "<pool type='dir'><name>default</name><target><path>/images</path></target></pool>",
        "<pool type='rbd'><name>ceph</name><source><host name='mon'/><name>vms</name></source></pool>",
    ];
    let mut host = HostView {
        mounts: Mounts::parse(table),
        pools: pools.map(|pool| Pool::parse(pool).unwrap()).into(),
        ..HostView::default()
    };
    host.details.offer(Resource::CpuModel, ["kvm Haswell".into()]);
    host.details.offer(Resource::CpuFeature, ["avx2".into()]);
    host
}

fn needs(definition: &str) -> Vec<String> {
    let details = describe(definition, None, &host()).unwrap().details;
    details.files.iter().map(ToString::to_string).chain(details.needs.iter().map(ToString::to_string)).collect()
}

#[test]
fn a_tag_in_either_definition_counts_and_an_opt_out_wins() {
    let (on, off) = (Some("enabled='true'"), Some("enabled='false'"));
    for (stored, live, is_protected, differ) in [
        (on, on, true, false),
        (None, on, true, true),
        (on, None, true, true),
        (on, off, false, true),
        (off, on, false, true),
        (None, off, false, false),
    ] {
        let row = describe(&xml(stored, ""), Some(&xml(live, "")), &host()).unwrap();
        assert_eq!((row.ha_enabled, !row.details.problem.is_empty()), (is_protected, differ), "{stored:?} {live:?}");
        assert_eq!(describe(&row.definition, None, &host()).unwrap().ha_enabled, is_protected, "after a recovery");
    }
}

#[test]
fn a_wrong_tag_is_named_and_only_an_unreadable_switch_ends_protection() {
    for (tag, is_protected, named) in [
        ("enabled='ture'", false, "\"ture\""),
        ("enable='true'", false, "not of the form"),
        ("enabled='Yes' priority='2000'", true, "\"2000\""),
        ("enabled='true' may-lose='tmp'", true, "'tmp'"),
    ] {
        let row = describe(&xml(Some(tag), ""), None, &host()).unwrap();
        assert_eq!((row.ha_enabled, row.priority, row.details.may_lose.len()), (is_protected, 500, 0), "{tag}");
        assert!(row.details.problem.contains(named), "{}", row.details.problem);
    }
}

#[test]
fn a_definition_is_protected_up_to_the_limit_and_named_past_it() {
    let room = DEFINITION_BYTES_MAX - protected("").len();
    assert!(describe(&protected(&" ".repeat(room)), None, &host()).unwrap().ha_enabled);
    let row = describe(&protected(&" ".repeat(room + 1)), None, &host()).unwrap();
    assert_eq!((row.name.as_str(), row.ha_enabled, row.definition.as_str()), ("db", false, ""));
    assert_eq!(row.details.problem, "the definition has 1048577 bytes, more than 1048576");
}

#[test]
fn the_disk_that_the_guest_writes_replaces_the_persistent_one() {
    let live =
        protected(&disk("/overlay").replace("<target", "<backingStore><source file='/base'/></backingStore><target"));
    let row = describe(&protected(&disk("/base")), Some(&live), &host()).unwrap();
    assert_eq!(Record::read(&row.definition).started, live);
    assert_eq!(needs(&row.definition), ["disk /overlay", "image /base"]);
}

#[test]
fn only_a_file_server_s_mount_is_known_to_be_shared() {
    let place = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/nfs share", place.path().join("link")).unwrap();
    std::os::unix::fs::symlink("loop", place.path().join("loop")).unwrap();
    let below = |name: &str| place.path().join(name).display().to_string();
    let nas = "nas:/export/a on /nfs share";
    for (path, mount, is_remote) in [
        ("/nfs share/db", nas, true),
        (&below("link/db"), nas, true),
        (&below("loop/db"), "", false),
        ("/nfs share/../db", "", false),
        ("/nfs shared/db", "", false),
        ("/nfs share/scratch/db", "xfs on /nfs share/scratch", false),
        ("/own/db", "nfs on /own", false),
    ] {
        let file = host().mounts.locate(StateKind::Disk, path);
        assert_eq!((file.mount.as_str(), file.is_remote), (mount, is_remote), "{path}");
    }
}

#[test]
fn every_device_names_what_it_needs() {
    let tpm = format!("TPM state /var/lib/libvirt/swtpm/{UUID}");
    let check = |device: &str, expected: &[&str]| assert_eq!(needs(&protected(device)), expected);
    check("<disk><source pool='default' volume='a'/></disk>", &["disk /images/a", "storage pool 'default at /images'"]);
    check("<disk><source pool='ceph' volume='a'/></disk>", &["storage pool 'ceph (rbd mon vms)'"]);
    check("<disk><source pool='gone' volume='a'/></disk>", &["disk a in the inactive pool gone"]);
    check("<disk><source protocol='rbd'><auth><secret usage='key'/></auth></source></disk>", &["secret 'key'"]);
    check(
        "<disk><source protocol='nbd'><host socket='/s'/></source></disk>",
        &["disk served by its own host over nbd"],
    );
    check("<disk device='cdrom'><source file='/a.iso'/></disk><disk device='cdrom'/>", &["image /a.iso"]);
    check("<interface type='network'><source network='lan'/></interface>", &["network 'lan'"]);
    check("<interface type='bridge'><source bridge='br0'/></interface>", &["network interface 'br0'"]);
    check("<hostdev type='pci'/>", &["host device (pci)"]);
    check("<tpm><backend type='emulator'/></tpm>", &[&tpm]);
}

#[test]
fn a_guest_needs_its_firmware_variables_and_the_cpu_that_its_own_host_gives_it() {
    let of = |rest| needs(&xml(Some("enabled='true'"), rest));
    assert_eq!(of("<os firmware='efi'/>"), ["UEFI variables /var/lib/libvirt/qemu/nvram/db_VARS.fd"]);
    let custom = "<cpu><model>Haswell</model><feature policy='require' name='avx2'/></cpu>";
    assert_eq!(of(custom), ["CPU model 'kvm Haswell'", "CPU feature 'avx2'"]);
    assert_eq!(of("<cpu><model>Skylake</model></cpu>"), [""; 0]);
    assert_eq!(of("<cpu mode='host-model'><model>Haswell</model></cpu>"), [""; 0]);
}

#[test]
fn a_shareable_disk_has_no_lock() {
    assert_eq!(disk_lock(&protected(&disk("/a"))), Some("QEMU image lock"));
    assert_eq!(disk_lock(&protected(&disk("/a").replace("<target", "<shareable/><target"))), None);
}

#[test]
fn the_rbd_images_of_a_running_server_of_nova_are_listed_without_a_tag() {
    let disk = "<devices><disk><source protocol='rbd' name='vms/db'/><target dev='vda'/></disk></devices>";
    let nova = "<metadata><n:instance xmlns:n='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata>";
    let images = |definition: &str, is_running: bool| {
        let details = describe(definition, is_running.then_some(definition), &host()).unwrap().details;
        Vec::from_iter(details.network_disks.iter().map(|disk| disk.image.clone()))
    };
    let server = xml(None, &format!("{nova}{disk}"));
    assert_eq!(images(&server, true), ["db"]);
    assert!(images(&server, false).is_empty() && images(&xml(None, disk), false).is_empty());
    assert_eq!(images(&xml(None, disk), true), ["db"], "an operator may start it elsewhere");
}

#[test]
fn a_server_of_nova_that_also_writes_outside_ceph_is_known_as_that() {
    use quorumfence_machine::{InstanceReport, ServerList};

    let nova = "<metadata><n:instance xmlns:n='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata>";
    let in_ceph = "<disk><source protocol='rbd' name='vms/db'/><target dev='vda'/></disk>";
    for (other_disk, writes_outside) in [
        ("", false),
        ("<disk device='cdrom'><source file='/srv/disk.config'/><target dev='hda'/><readonly/></disk>", false),
        ("<disk type='block'><source dev='/dev/sdx'/><target dev='vdb'/></disk>", true),
        ("<disk type='file'><source file='/srv/volume-1'/><target dev='vdb'/></disk>", true),
        ("<disk type='network'><source protocol='iscsi' name='iqn.a:b/1'/><target dev='vdb'/></disk>", true),
    ] {
        let server = xml(None, &format!("{nova}<devices>{in_ceph}{other_disk}</devices>"));
        let domain = describe(&server, Some(&server), &host()).unwrap();
        let row = InstanceReport {
            id: domain.instance,
            name: domain.name,
            state: InstanceState::Running,
            ha_enabled: false,
            priority: 0,
            memory_mib: domain.memory_mib,
            definition: domain.definition.into(),
            details: Added(Some(domain.details.into())),
        };
        assert_eq!(ServerList::of(&[row]).outside_ceph.contains(&domain.instance), writes_outside, "{other_disk}");
    }
}

#[test]
fn only_a_readable_opt_out_decides_against_protection() {
    let masakari = |value| xml(None, &format!("<metadata><HA_Enabled>{value}</HA_Enabled></metadata>"));
    for (definition, is_undecided) in [
        (xml(None, ""), true),
        (xml(Some("enabled='ture'"), ""), true),
        (xml(Some("enabled='false'"), ""), false),
        (protected(""), false),
        (masakari("False"), false),
    ] {
        assert_eq!(
            describe(&definition, None, &host()).unwrap().details.notes.is_undecided,
            is_undecided,
            "{definition}"
        );
    }
}

#[test]
fn an_external_data_file_is_a_disk_and_a_varstore_is_state_that_is_not_copied() {
    let with_data = "<disk type='file'><source file='/nfs share/a'><dataStore type='file'><source file='/local/data'/>\
                     </dataStore></source><target dev='vda'/></disk>";
    let details = describe(&protected(&disk("/nfs share/a")), Some(&protected(with_data)), &host()).unwrap().details;
    let files = Vec::from_iter(details.files.iter().map(|file| (file.kind, file.path.as_str(), file.is_remote)));
    assert_eq!(files, [(StateKind::Disk, "/local/data", false), (StateKind::Disk, "/nfs share/a", true)]);

    let os = "<os firmware='efi'><loader type='rom'>/OVMF.fd</loader><varstore path='/varstore/db.json'/></os>";
    let details = describe(&xml(Some("enabled='true'"), os), None, &host()).unwrap().details;
    let files = Vec::from_iter(details.files.iter().map(|file| (file.kind, file.path.as_str())));
    assert_eq!((files, details.copied_state.len()), (vec![(StateKind::Nvram, "/varstore/db.json")], 0));
}
