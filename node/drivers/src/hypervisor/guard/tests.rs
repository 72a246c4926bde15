use std::io::Read;
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorumfence_machine::{BootId, DiskList, GuestDisks, HostDisks, Location};

use super::*;

const GUEST: InstanceId = InstanceId([1; 16]);
const BOOT: BootId = BootId([2; 16]);
const IMAGE: &str = "var/lib/libvirt/qemu/save/db.save";

/// A host whose agent is away.
struct Host {
    _root: tempfile::TempDir,
    files: GuardFiles,
    boot: BootId,
    tagged: bool,
}

impl Host {
    fn unarmed() -> Self {
        let root = tempfile::tempdir().unwrap();
        let files = GuardFiles { data_dir: root.path().into(), root: root.path().into() };
        Self { _root: root, files, boot: BOOT, tagged: true }
    }

    fn with(location: Location, protected: bool) -> Self {
        let host = Self::unarmed();
        let guests =
            [(GUEST, Ownership { protected, stale: location == elsewhere(), location, ..Ownership::default() })].into();
        host.files
            .store_table(&GuardTable { boot: Some(BOOT), enforced: true, guests, ..GuardTable::default() })
            .unwrap();
        host
    }

    /// Returns the refusal, or "allowed".
    fn hook(&self, phase: &str) -> String {
        self.hook_with(&self.definition(), phase)
    }

    fn hook_with(&self, xml: &str, phase: &str) -> String {
        Hook::new(&self.files, self.boot, xml).unwrap().run(phase).unwrap().unwrap_or("allowed".into())
    }

    fn definition(&self) -> String {
        let tag = format!("<vm xmlns='{}' enabled='{}'/>", crate::hypervisor::definition::TAG_NAMESPACE, self.tagged);
        format!("<domain><name>db</name><uuid>{GUEST}</uuid><memory>1</memory><metadata>{tag}</metadata></domain>")
    }

    /// Has an agent give these answers to the hook's next questions, and then go away.
    fn agent_answers(&self, answers: Vec<GuardAnswer>) {
        self.agent_answers_and_announces(answers, true);
    }

    /// The same, for an agent that then says whether the log has recorded the guest's arrival.
    fn agent_answers_and_announces(&self, answers: Vec<GuardAnswer>, is_recorded: bool) {
        drop(fs::remove_file(self.files.data_dir.join("guard.sock")));
        let listener = self.files.with_socket(|path| UnixListener::bind(path)).unwrap();
        std::thread::spawn(move || {
            for answer in answers {
                let (mut hook, _) = listener.accept().unwrap();
                hook.read_to_end(&mut Vec::new()).unwrap();
                hook.write_all(&serde_json::to_vec(&answer).unwrap()).unwrap();
            }
            let (mut hook, _) = listener.accept().unwrap();
            let mut notice = Vec::new();
            hook.read_to_end(&mut notice).unwrap();
            if notice == [&ARRIVAL_NOTICE.0[..], &GUEST.0, b"db"].concat() {
                hook.write_all(&serde_json::to_vec(&is_recorded).unwrap()).unwrap();
            }
        });
    }

    /// Changes what the table says about the guest.
    fn learn(&self, change: impl FnOnce(&mut Ownership)) {
        let mut table = self.files.table();
        change(table.guests.get_mut(&GUEST).unwrap());
        self.files.store_table(&table).unwrap();
    }

    #[track_caller]
    fn start(&self, expected: &str) {
        let said = self.hook("prepare");
        assert!(said.contains(expected), "{said}");
    }

    fn write(&self, path: &str, text: &str) -> PathBuf {
        let path = self.files.root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }
}

fn elsewhere() -> Location {
    Location::Elsewhere("kvm2".parse().unwrap())
}

fn confirmed() -> GuardAnswer {
    GuardAnswer::Confirmed(Ownership { protected: true, location: elsewhere(), ..Ownership::default() })
}

#[test]
fn before_the_first_arm_the_hook_refuses_and_writes_nothing() {
    let host = Host::unarmed();
    assert_eq!(["migrate", "prepare", "stopped"].map(|phase| host.hook(phase)), ["allowed"; 3]);
    assert_eq!(fs::read_dir(&host.files.root).unwrap().count(), 0);
}

#[test]
fn permission_lasts_for_one_boot_and_a_start_in_the_next_is_deferred() {
    let mut host = Host::with(Location::Here, true);
    host.start("allowed");
    host.boot = BootId([3; 16]);
    host.start("once this host is admitted");
    assert!(host.files.is_deferred(GUEST));
    host.hook("started");
    assert!(!host.files.is_deferred(GUEST));
}

#[test]
fn another_host_s_guest_is_refused_if_the_log_or_the_definition_protects_it() {
    for (protected, tagged, expected) in
        [(true, false, "belongs to kvm2"), (false, true, "belongs to kvm2"), (false, false, "allowed")]
    {
        let host = Host { tagged, ..Host::with(elsewhere(), protected) };
        host.start(expected);
        assert_eq!(
            ["reconnect", "restore", "start", "started", "release"].map(|phase| host.hook(phase)),
            ["allowed"; 5]
        );
    }
}

#[test]
fn an_override_lets_one_start_through_and_lapses() {
    let host = Host::with(elsewhere(), true);
    host.files.allow_once("db").unwrap();
    host.start("allowed");
    host.start("'quorumfence agent guard allow db'");
    host.files.allow_once("db").unwrap();
    let marker = File::open(host.files.marker(Marker::Override, "db")).unwrap();
    marker.set_modified(SystemTime::now() - OVERRIDE_LIFE - Duration::from_secs(1)).unwrap();
    host.start("belongs to kvm2");
    assert!(host.files.allow_once("../db").is_err());
}

#[test]
fn a_live_migration_passes_and_an_offline_one_opens_no_way_for_a_start() {
    let host = Host::with(elsewhere(), true);
    let image = host.write(IMAGE, "memory");
    host.hook("migrate");
    host.agent_answers(vec![confirmed()]);
    host.start("allowed");
    assert!(!image.exists());
    host.start("belongs to kvm2");
    host.hook("migrate");
    host.write("etc/libvirt/qemu/db.xml", "<domain/>");
    host.start("belongs to kvm2");
}

#[test]
fn a_protected_guest_migrates_to_a_host_only_once_its_boot_is_admitted() {
    let mut host = Host::with(elsewhere(), true);
    let migrate = |host: &Host, expected| {
        host.hook("migrate");
        host.agent_answers(vec![confirmed()]);
        host.start(expected);
    };
    host.files.store_admission(host.boot).unwrap();
    migrate(&host, "allowed");

    host.boot = BootId([3; 16]);
    let image = host.write(IMAGE, "memory");
    migrate(&host, "has not admitted that host since it booted");
    assert!(image.exists());
    host.files.allow_once("db").unwrap();
    migrate(&host, "allowed");
    migrate(&host, "has not admitted that host since it booted");

    host.files.store_admission(host.boot).unwrap();
    migrate(&host, "allowed");
}

#[test]
fn a_migration_waits_for_the_agent_to_hear_of_an_admission() {
    let host = Host::with(elsewhere(), true);
    host.files.store_admission(BootId([3; 16])).unwrap();
    host.hook("migrate");
    host.agent_answers(vec![confirmed()]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            std::thread::sleep(Duration::from_millis(300));
            host.files.store_admission(host.boot).unwrap();
        });
        host.start("allowed");
    });
}

#[test]
fn a_protected_guest_migrates_only_to_a_host_that_the_cluster_hears_and_an_election_is_waited_for() {
    let host = Host::with(elsewhere(), true);
    let migrate = |answers, expected| {
        host.hook("migrate");
        host.agent_answers(answers);
        host.start(expected);
    };
    migrate(Vec::new(), "the agent of that host does not answer");
    migrate(vec![GuardAnswer::NoQuorum; 6], "reaches no quorum");
    migrate(vec![GuardAnswer::NoQuorum, confirmed()], "allowed");
}

#[test]
fn a_protected_guest_migrates_only_once_the_log_has_its_arrival_even_if_it_is_not_registered() {
    let host = Host::with(elsewhere(), true);
    let unknown = GuardAnswer::Confirmed(Ownership { location: Location::Unregistered, ..Ownership::default() });
    for answer in [confirmed(), unknown] {
        for (is_recorded, expected) in [(false, "has not recorded"), (true, "allowed")] {
            host.hook("migrate");
            host.agent_answers_and_announces(vec![answer.clone()], is_recorded);
            host.start(expected);
        }
    }
}

#[test]
fn an_unprotected_guest_migrates_to_a_host_that_is_not_admitted() {
    let host = Host { tagged: false, ..Host::with(elsewhere(), false) };
    host.files.store_admission(BootId([3; 16])).unwrap();
    host.hook("migrate");
    host.start("allowed");
}

#[test]
fn a_stale_image_is_kept_and_not_even_an_override_resumes_it() {
    let host = Host::with(elsewhere(), true);
    let image = host.write(IMAGE, "memory");
    host.files.allow_once("db").unwrap();
    host.start("from its saved image");
    host.start("allowed");
    let kept: Vec<PathBuf> = fs::read_dir(image.parent().unwrap()).unwrap().map(|file| file.unwrap().path()).collect();
    assert_eq!((image.exists(), fs::read_to_string(&kept[0]).unwrap().as_str()), (false, "memory"));

    let owner = Host::with(Location::Here, true);
    let image = owner.write(IMAGE, "memory");
    owner.start("allowed");
    assert!(image.exists());
}

#[test]
fn only_the_stamped_definition_passes_for_a_migration() {
    let host = Host::with(elsewhere(), true);
    let stamp = |xml: &str| Hook::new(&host.files, BOOT, xml).unwrap().stamp_migration(xml).unwrap().unwrap();
    let earlier = stamp(&host.definition());
    let incoming = stamp(&earlier);
    host.start("belongs to kvm2");
    assert!(host.hook_with(&earlier, "prepare").contains("belongs to kvm2"));
    host.agent_answers(vec![confirmed()]);
    assert_eq!(host.hook_with(&incoming, "prepare"), "allowed");
    assert!(host.hook_with(&incoming, "prepare").contains("belongs to kvm2"));
}

#[test]
fn no_override_starts_a_definition_with_other_disks_and_one_brings_a_forgotten_guest_back() {
    let host = Host::with(elsewhere(), true);
    host.learn(|known| *known.disks_digest = Some(7));
    host.files.allow_once("db").unwrap();
    host.start("other disks than it last wrote");

    let host = Host::with(Location::Migrated, true);
    host.learn(|known| *known.is_forgotten = true);
    host.start("'instance forget'");
    host.files.allow_once("db").unwrap();
    host.start("allowed");
}

#[test]
fn a_damaged_table_refuses_tagged_guests_only() {
    let host = Host::unarmed();
    host.write("guard.json", "{");
    host.start("cannot be asked");
    Host { tagged: false, ..host }.start("allowed");
}

#[test]
fn without_its_agent_a_compute_host_starts_only_the_servers_of_this_boot_that_were_not_evacuated() {
    let mut host = Host { tagged: false, ..Host::with(Location::Unregistered, true) };
    host.learn(|known| *known.belongs_to_nova = true);
    host.start("allowed");
    host.boot = BootId([3; 16]);
    host.start("the cluster has not said whether it was evacuated");
    host.learn(|known| known.location = Location::Migrated);
    host.start("Nova has not confirmed that it is back");
    host.hook("migrate");
    host.start("allowed");
}

/// The guest of [`Host::with`] is in the list of disks, on `kvm2`.
fn with_listed_disks(location: Location) -> Host {
    let host = Host::with(location, true);
    let mut list =
        DiskList { segment: "rack".parse().ok(), shared_storage: ["/san".into()].into(), ..DiskList::default() };
    let disks = host.files.written_disks(&twin(&format!("{}{LUN}", file("/san/db", "")))).disks;
    let guests = vec![GuestDisks {
        instance: GUEST,
        name: "db".into(),
        keys: disks.iter().flat_map(|disk| list.keys_of(disk)).collect(),
    }];
    list.hosts.push(Arc::new(HostDisks { host: "kvm2".parse().unwrap(), guests }));
    host.files.store_disk_list(&list).unwrap();
    host
}

const LUN: &str = "<disk><source protocol='iscsi' name='iqn.a:b/1'><host name='192.0.2.9'/></source></disk>";

fn file(path: &str, mark: &str) -> String {
    format!("<disk><source file='{path}'/>{mark}</disk>")
}

/// Returns an untagged guest that the cluster has never heard of.
fn twin(disks: &str) -> String {
    let uuid = InstanceId([9; 16]);
    format!("<domain><name>twin</name><uuid>{uuid}</uuid><memory>1</memory><devices>{disks}</devices></domain>")
}

#[test]
fn without_an_agent_no_guest_writes_the_disk_of_another_hosts_guest() {
    let host = with_listed_disks(elsewhere());
    host.write(
        "etc/libvirt/storage/vms.xml",
        "<pool type='dir'><name>vms</name><target><path>/san</path></target></pool>",
    );
    let volume = "<disk type='volume'><source pool='vms' volume='db'/></disk>";
    for disk in [LUN, &file("/san/db", ""), &file("/san/../san//db", ""), volume] {
        let said = host.hook_with(&twin(disk), "prepare");
        assert!(said.contains("the guest db") && said.contains("kvm2"), "{disk}: {said}");
    }
    for disk in
        [file("/san/db", "<readonly/>"), file("/san/db", "<shareable/>"), file("/san/web", ""), file("/var/db", "")]
    {
        assert_eq!(host.hook_with(&twin(&disk), "prepare"), "allowed", "{disk}");
    }
    let of_nova = twin(LUN)
        .replace("<devices>", "<metadata><a xmlns='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata><devices>");
    assert_eq!(host.hook_with(&of_nova, "prepare"), "allowed");

    host.files.allow_once("twin").unwrap();
    assert_eq!(host.hook_with(&twin(LUN), "prepare"), "allowed");
    assert_ne!(host.hook_with(&twin(LUN), "prepare"), "allowed");
}

#[test]
fn a_guest_is_replaced_on_its_own_host_until_it_has_migrated_or_the_host_has_rebooted() {
    let mut host = with_listed_disks(Location::Here);
    assert_eq!(host.hook_with(&twin(LUN), "prepare"), "allowed");
    host.files.mark(Marker::Migrated, &GUEST.to_string()).unwrap();
    assert!(host.hook_with(&twin(LUN), "prepare").contains("left this host with it"));
    host.files.note_return(GUEST);
    assert_eq!(host.hook_with(&twin(LUN), "prepare"), "allowed");
    host.boot = BootId([3; 16]);
    assert!(host.hook_with(&twin(LUN), "prepare").contains("the cluster cannot be asked"));
}

#[test]
fn a_damaged_list_refuses_a_guest_with_disks_until_the_agent_has_replaced_it() {
    let host = with_listed_disks(elsewhere());
    for damaged in ["", "{\n"] {
        host.write("disks.jsonl", damaged);
        assert!(host.hook_with(&twin(LUN), "prepare").contains("cannot read its list"));
        assert_eq!(host.hook_with(&twin(""), "prepare"), "allowed");
        assert_ne!(host.files.disk_list_digest(), DiskList::default().digest);
    }
    host.files.store_disk_list(&DiskList::default()).unwrap();
    assert_eq!(host.hook_with(&twin(LUN), "prepare"), "allowed");
}
