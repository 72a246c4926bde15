//! The libvirt driver against libvirt's own test driver, and against a libvirtd of this test's own that it stops.
#![expect(clippy::unwrap_used, reason = "a test may fail")]

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quorumfence_drivers::hypervisor::conformance::{self, Subject};
use quorumfence_drivers::hypervisor::libvirt::{CALLS_MAX, Libvirt};
use quorumfence_drivers::order::{GuestControl, Hypervisor, MigrationPlan, Operation, StartOrder};
use quorumfence_machine::{
    ClusterTime, Doubt, InstanceId, InstanceState, LogIndex, Migration, Millis, Outcome, Refusal, Token,
};
use tokio::time::Instant;
use virt::connect::Connect;

const TIMEOUT: Duration = Duration::from_secs(30);
const UUID: &str = "6b8b4567-327b-43c6-8643-3c9869b39f2d";

fn subject() -> Subject {
    let definition = format!(
        "<domain type='test'><name>subject</name><uuid>{UUID}</uuid>\
         <metadata><qf:vm xmlns:qf='https://quorumfence.dev/xmlns/vm/1' enabled='true' priority='900'/></metadata>\
         <memory unit='MiB'>64</memory><vcpu>1</vcpu><os><type>hvm</type></os></domain>"
    );
    Subject { instance: UUID.parse().unwrap(), definition }
}

/// All threads of a process share libvirt's test driver, so each test takes its turn and removes what the last one left.
async fn reserve_driver() -> tokio::sync::MutexGuard<'static, ()> {
    static DRIVER: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let guard = DRIVER.lock().await;
    let operator = Connect::open(Some("test:///default")).unwrap();
    if let Ok(left) = operator.lookup_domain_by_name("subject") {
        let is_active = left.is_active().unwrap();
        if left.is_persistent().unwrap() {
            left.undefine().unwrap();
        }
        if is_active {
            left.destroy().unwrap();
        }
    }
    guard
}

fn start_order() -> StartOrder {
    StartOrder {
        instance: subject().instance,
        definition: subject().definition,
        token: Token(LogIndex(3)),
        send_within: TIMEOUT,
        plan: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_test_driver_passes_the_conformance_suite() {
    let _driver = reserve_driver().await;
    conformance::all(&Libvirt::new("test:///default"), &subject()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_keeps_a_domain_persistent() {
    let _driver = reserve_driver().await;
    let hypervisor = Libvirt::new("test:///default");
    assert!(matches!(hypervisor.inventory(TIMEOUT).await, Outcome::Observed(_)));
    let operator = Connect::open(Some("test:///default")).unwrap();
    operator.define_domain_xml(&subject().definition).unwrap();
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Observed(InstanceState::Running));
    let domain = operator.lookup_domain_by_uuid_string(UUID).unwrap();
    assert_eq!((domain.is_active(), domain.is_persistent()), (Ok(true), Ok(true)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_leaves_a_running_persistent_instance_as_it_is() {
    let _driver = reserve_driver().await;
    let operator = Connect::open(Some("test:///default")).unwrap();
    operator.define_domain_xml(&subject().definition).unwrap().create().unwrap();
    let id = operator.lookup_domain_by_uuid_string(UUID).unwrap().id();
    let hypervisor = Libvirt::new("test:///default");
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Observed(InstanceState::Running));
    let domain = operator.lookup_domain_by_uuid_string(UUID).unwrap();
    assert_eq!((domain.id(), domain.is_persistent()), (id, Ok(true)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_that_an_operator_paused_is_there() {
    let _driver = reserve_driver().await;
    let operator = Connect::open(Some("test:///default")).unwrap();
    operator.create_domain_xml(&subject().definition, 0).unwrap().suspend().unwrap();
    let hypervisor = Libvirt::new("test:///default");
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Observed(InstanceState::Running));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreadable_definition_is_no_word_on_an_instance_that_runs() {
    let _driver = reserve_driver().await;
    let operator = Connect::open(Some("test:///default")).unwrap();
    operator.create_domain_xml(&subject().definition, 0).unwrap();
    let hypervisor = Libvirt::new("test:///default");
    let order = StartOrder { definition: "<domain".into(), ..start_order() };
    assert_eq!(hypervisor.start(order, TIMEOUT).await, Outcome::Observed(InstanceState::Running));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_the_hypervisor_cannot_carry_out_is_refused() {
    let _driver = reserve_driver().await;
    let hypervisor = Libvirt::new("test:///default");
    let operator = Connect::open(Some("test:///default")).unwrap();
    let other = subject().definition.replace(UUID, "6b8b4567-327b-43c6-8643-3c9869b39f2e");
    operator.create_domain_xml(&other, 0).unwrap();
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Refused(Refusal::Hypervisor));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_migration_of_a_missing_guest_is_no_success_even_if_it_had_begun() {
    let _driver = reserve_driver().await;
    let migration = Migration {
        to: "host2".parse().unwrap(),
        uri: "qemu+ssh://host2/system".into(),
        copy_files: Vec::new(),
        timeout: Millis(30_000),
        tls: false,
        allow_unsafe: false,
        requested_at: ClusterTime(0),
        target_ready: true,
        is_offline: quorumfence_machine::Added(false),
        is_released: quorumfence_machine::Added(false),
    };
    let hypervisor = Libvirt::new("test:///default");
    for (has_begun, why) in [(false, "libvirt does not know it"), (true, "while the agent was not watching")] {
        let plan = MigrationPlan {
            stores: Vec::new(),
            migration: migration.clone(),
            definition: subject().definition,
            files: Vec::new(),
            has_begun,
        };
        let outcome = hypervisor.operate(subject().instance, Operation::Migrate(Box::new(plan)), TIMEOUT).await;
        assert_eq!(outcome, Outcome::Refused(Refusal::Hypervisor));
        assert!(hypervisor.failure(subject().instance).unwrap().contains(why));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_keeps_a_persistent_definition() {
    let _driver = reserve_driver().await;
    let operator = Connect::open(Some("test:///default")).unwrap();
    operator.define_domain_xml(&subject().definition).unwrap().create().unwrap();
    let hypervisor = Libvirt::new("test:///default");
    assert_eq!(hypervisor.stop(subject().instance, TIMEOUT).await, Outcome::Observed(InstanceState::Stopped));
    assert_eq!(operator.lookup_domain_by_uuid_string(UUID).unwrap().is_active(), Ok(false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_tag_wakes_the_agent_and_is_listed() {
    let _driver = reserve_driver().await;
    let operator = Connect::open(Some("test:///default")).unwrap();
    let domain = operator.create_domain_xml(&subject().definition, 0).unwrap();
    let hypervisor = Libvirt::new("test:///default");
    assert_eq!(tags(&hypervisor).await, [(subject().instance, true, 900)]);
    let metadata = "<vm enabled='true' priority='12'/>";
    let namespace = "https://quorumfence.dev/xmlns/vm/1";
    let kind = i32::try_from(virt::sys::VIR_DOMAIN_METADATA_ELEMENT).unwrap();
    domain.set_metadata(kind, Some(metadata), Some("qf"), Some(namespace), 0).unwrap();
    tokio::time::timeout(TIMEOUT, hypervisor.changed()).await.unwrap();
    assert_eq!(tags(&hypervisor).await, [(subject().instance, true, 12)]);
}

async fn tags(hypervisor: &Libvirt) -> Vec<(InstanceId, bool, u16)> {
    let Outcome::Observed(domains) = hypervisor.inventory(TIMEOUT).await else { panic!("no inventory") };
    let tagged = domains.into_iter().filter(|domain| domain.ha_enabled);
    tagged.map(|domain| (domain.instance, domain.ha_enabled, domain.priority)).collect()
}

#[tokio::test]
async fn a_libvirt_that_is_not_there_is_unreachable() {
    let hypervisor = Libvirt::new("qemu+unix:///system?socket=/nonexistent/libvirt-sock");
    assert_eq!(hypervisor.inventory(TIMEOUT).await, Outcome::Unknown(Doubt::Unreachable));
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Unknown(Doubt::Unreachable));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and libvirtd"]
async fn a_libvirtd_of_its_own_passes_the_conformance_suite() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::start(directory.path());
    conformance::all(&Libvirt::new(&daemon.uri), &subject()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and libvirtd"]
async fn an_order_that_may_not_log_in_is_unknown_and_a_look_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::with_auth(directory.path(), "sasl");
    let hypervisor = Libvirt::new(&daemon.uri);
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Unknown(Doubt::Unreachable));
    assert_eq!(hypervisor.stop(subject().instance, TIMEOUT).await, Outcome::Unknown(Doubt::Unreachable));
    assert_eq!(hypervisor.inventory(TIMEOUT).await, Outcome::Refused(Refusal::Credentials));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and libvirtd"]
async fn an_order_that_the_account_may_not_give_is_unknown() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::start(directory.path());
    let reader = Libvirt::new(&daemon.uri.replace("libvirt-sock", "libvirt-sock-ro"));
    assert_eq!(reader.start(start_order(), TIMEOUT).await, Outcome::Unknown(Doubt::Internal));

    let writer = Libvirt::new(&daemon.uri);
    assert_eq!(writer.start(start_order(), TIMEOUT).await, Outcome::Observed(InstanceState::Running));
    assert_eq!(reader.stop(subject().instance, TIMEOUT).await, Outcome::Unknown(Doubt::Internal));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and libvirtd"]
async fn a_hung_libvirtd_is_given_up_at_the_deadline_and_used_again_when_it_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::start(directory.path());
    let hypervisor = Libvirt::new(&daemon.uri);
    assert_eq!(hypervisor.start(start_order(), TIMEOUT).await, Outcome::Observed(InstanceState::Running));

    daemon.signal("STOP");
    let deadline = Duration::from_millis(300);
    for call in 0..CALLS_MAX {
        let began = Instant::now();
        assert_eq!(hypervisor.inventory(deadline).await, Outcome::Unknown(Doubt::Timeout), "call {call}");
        assert!(began.elapsed() < deadline * 3, "call {call} took {:?}", began.elapsed());
    }
    assert_eq!(hypervisor.inventory(deadline).await, Outcome::Unknown(Doubt::Busy));

    daemon.signal("CONT");
    let began = Instant::now();
    let seen = loop {
        let seen = hypervisor.stop(subject().instance, TIMEOUT).await;
        if matches!(seen, Outcome::Observed(_)) || began.elapsed() > TIMEOUT {
            break seen;
        }
    };
    assert_eq!(seen, Outcome::Observed(InstanceState::Stopped));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and libvirtd"]
async fn an_order_given_up_while_connecting_is_never_sent() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::start(directory.path());
    daemon.signal("STOP");
    let hypervisor = Libvirt::new(&daemon.uri);
    assert_eq!(hypervisor.start(start_order(), Duration::from_millis(300)).await, Outcome::Unknown(Doubt::Timeout));
    daemon.signal("CONT");
    for _ in 0..20 {
        let Outcome::Observed(domains) = hypervisor.inventory(TIMEOUT).await else { panic!("no inventory") };
        assert_eq!(domains.into_iter().find(|domain| domain.instance == subject().instance), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and libvirtd"]
async fn a_killed_libvirtd_wakes_the_agent_and_its_successor_is_used() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Daemon::start(directory.path());
    let hypervisor = Libvirt::new(&daemon.uri);
    assert!(matches!(hypervisor.inventory(TIMEOUT).await, Outcome::Observed(_)));
    drop(daemon);
    tokio::time::timeout(TIMEOUT, hypervisor.changed()).await.unwrap();
    assert_eq!(hypervisor.inventory(TIMEOUT).await, Outcome::Unknown(Doubt::Unreachable));
    let successor = Daemon::start(directory.path());
    assert!(matches!(hypervisor.inventory(TIMEOUT).await, Outcome::Observed(_)));
    drop(successor);
}

/// A libvirtd of this test's own, in a mount namespace of its own, that serves libvirt's test driver.
struct Daemon {
    process: Child,
    uri: String,
}

impl Daemon {
    fn start(directory: &Path) -> Self {
        Self::with_auth(directory, "none")
    }

    fn with_auth(directory: &Path, auth: &str) -> Self {
        let text = directory.to_str().unwrap();
        let script = format!(
            "set -e; cd {text}; mkdir -p run lib etc log cache; mount --bind run /run; mount --bind lib /var/lib/libvirt; \
             mount --bind etc /etc/libvirt; mount --bind log /var/log/libvirt; mount --bind cache /var/cache/libvirt; \
             rm -rf /run/libvirt /run/libvirtd.pid; printf 'auth_unix_rw=\"{auth}\"\\n' > /etc/libvirt/libvirtd.conf; exec libvirtd"
        );
        let process = Command::new("unshare")
            .args(["--mount", "--net", "--propagation", "private", "sh", "-c", &script])
            .stdin(Stdio::null())
            .spawn()
            .expect("unshare(1) and libvirtd(8) are installed and this test runs as root");
        let socket = directory.join("run/libvirt/libvirt-sock");
        let daemon = Self { process, uri: format!("test+unix:///default?socket={}", socket.display()) };
        let began = Instant::now();
        while std::os::unix::net::UnixStream::connect(&socket).is_err() {
            assert!(began.elapsed() < TIMEOUT, "libvirtd did not open {}", socket.display());
            std::thread::yield_now();
        }
        daemon
    }

    fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.process.id().to_string()]).status().unwrap();
        assert!(sent.success());
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
