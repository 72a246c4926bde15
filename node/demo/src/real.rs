//! Real mode: controllers are processes, hosts are namespaces with libvirtd and QEMU, BMCs are `ipmi_sim`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use quorumfence_drivers::hypervisor::guard::{GuardFiles, REFUSAL};
use quorumfence_drivers::secret::Secret;
use quorumfence_machine::{ControllerId, HostId, InstanceId, Power, SegmentId, WallMillis};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_server::config;
use tokio::task::block_in_place;

use super::bootstrap::CONTROLLERS;
use super::console::Console;
use super::daemon::SETPRIV;
use super::hosts::ceph::Ceph;
use super::hosts::{self, GuestRun, GuestSpec, Host, Options, Rig};
use super::processes::Processes;
use super::remote::until;
use super::shell::Shell;
use super::testbed::{BmcAccess, ControllerLauncher, GUEST_CHECK_SECONDS, Guest, Testbed};
use crate::run_directory;
use crate::run_directory::Leftovers;

const HOSTS: u8 = 3;

/// Controller `n` listens on this port plus `n`; the bridge address is this run's own.
const PORT_BASE: u64 = 7420;

const BMC_USER: &str = "fence";

/// Guests, the number of the host that runs them at first, and their priority.
const GUESTS: [(&str, u8, u16); 4] = [("app1", 1, 500), ("db2", 2, 900), ("web2", 2, 500), ("app3", 3, 500)];

/// A guest that wrote so many lines runs well.
const LINES_MIN: usize = 5;

/// Longest boot of all guests: QEMU emulates, and they share a few cores.
const GUEST_BOOT_TIMEOUT: Duration = Duration::from_secs(120);

/// Records on the disk of a guest of the demo: it writes five a second, and stops when the disk is full.
const RECORDS: u32 = 2048;

const LIBVIRT_GUESTS: &str = "/usr/lib/libvirt/libvirt-guests.sh";

/// The rig and what runs on it. Fields are in drop order.
#[derive(Debug)]
pub(super) struct Real {
    controllers: Processes,
    rig: Rig,
    ceph: Option<Ceph>,
    guests: Vec<(Guest, GuestSpec)>,
    plain: Vec<Guest>,
    console: Console,
    has_guest_agents: bool,
    /// The socket for the controllers' apply observers, if a checker listens.
    pub(super) observer_socket: Option<PathBuf>,
}

/// Returns what this machine lacks for real mode, one sentence each.
pub(super) fn missing() -> Vec<String> {
    let mut missing = hosts::missing();
    for (program, package) in [SETPRIV, ("virsh", "libvirt-clients")] {
        let path = std::env::var_os("PATH").unwrap_or_default();
        if !std::env::split_paths(&path).any(|directory| directory.join(program).is_file()) {
            missing.push(format!("{program} is not in PATH: apt-get install {package}"));
        }
    }
    missing
}

impl Real {
    /// Builds the rig of the lessons, with every host powered off.
    pub(super) fn create(directory: &Path, console: Console, has_guest_agents: bool) -> Result<Self, Failure> {
        Ok(Self { has_guest_agents, ..Self::build(directory, console, &GUESTS, RECORDS)? })
    }

    /// Builds a rig for guests with their homes and priorities, with every host powered off.
    pub(super) fn build(
        directory: &Path,
        console: Console,
        guests: &[(&str, u8, u16)],
        records: u32,
    ) -> Result<Self, Failure> {
        let password = format!("{:016x}", rand::random::<u64>());
        let options = Options { hosts: HOSTS, bmc_user: BMC_USER.into(), bmc_password: Secret::new(password) };
        let rig = block_in_place(|| Rig::create(&directory.join(run_directory::RIG), &options))
            .map_err(|error| failed(&error))?;
        // The rig has ended what killed runs left running; only their files remain.
        run_directory::remove_leftovers(Leftovers::All);
        let guests: Vec<(Guest, GuestSpec)> = guests
            .iter()
            .map(|(name, home, priority)| {
                let instance = InstanceId(rand::random());
                let guest = Guest { instance, name: (*name).into(), home: rig.host(*home).id().clone() };
                (guest, GuestSpec { instance, name: (*name).into(), priority: *priority })
            })
            .collect();

        let made = guests.iter().try_for_each(|(_, spec)| rig.add_log(spec, records).map(drop));
        made.map_err(|error| failed(&error))?;
        let plain = guests.iter().map(|(guest, _)| guest.clone()).collect();
        Ok(Self {
            controllers: Processes::of(directory).with_ceph_config(Ceph::config_of(&rig)),
            rig,
            ceph: None,
            guests,
            plain,
            console,
            has_guest_agents: false,
            observer_socket: None,
        })
    }

    /// Starts Ceph, on which the guests then get their disks.
    pub(super) fn start_ceph(&mut self) -> Result<(), Failure> {
        self.console.print("\nCeph starts: one monitor, one OSD, cephx, and the pool 'vms' for the guests' disks.")?;
        self.ceph = Some(block_in_place(|| Ceph::start(&self.rig)).map_err(|error| failed(&error))?);
        Ok(())
    }

    /// Returns the hosts, their BMCs and what the guests write.
    pub(super) fn rig(&self) -> &Rig {
        &self.rig
    }

    /// Returns the file of a guest's log.
    pub(super) fn log(&self, instance: InstanceId) -> Option<PathBuf> {
        let spec = self.guests.iter().map(|(_, spec)| spec).find(|spec| spec.instance == instance)?;
        Some(self.rig.log(spec))
    }

    /// Returns the controllers' processes.
    pub(super) fn controllers(&self) -> &Processes {
        &self.controllers
    }

    /// Returns the controllers' processes, to end some.
    pub(super) fn controllers_mut(&mut self) -> &mut Processes {
        &mut self.controllers
    }

    fn host(&self, id: &HostId) -> &Host {
        self.rig.hosts().iter().find(|host| host.id() == id).expect("lessons name hosts of this rig")
    }

    /// Puts a guest's disk in place, and returns its definition.
    fn provision(&self, spec: &GuestSpec) -> Result<String, hosts::Error> {
        let plain = match &self.ceph {
            Some(ceph) => self.rig.guest_definition_with_disk(spec, &ceph.import(&self.rig.log(spec), &spec.name)?),
            None => self.rig.guest_definition_with_log(spec),
        };
        if self.has_guest_agents { self.rig.add_guest_agent(&plain) } else { Ok(plain) }
    }

    fn start_guest(&self, guest: &Guest, spec: &GuestSpec) -> Result<(), Failure> {
        let host = self.host(&guest.home);
        let file = host.directory().join(format!("{}.xml", guest.name));
        let definition = self.provision(spec).map_err(|error| failed(&error))?;
        fs::write(&file, definition).map_err(|error| failed(&error))?;
        self.console.print(&format!("  {}$ virsh define {1}.xml && virsh start {1}", guest.home, guest.name))?;
        let mut virsh = host.inside("virsh").map_err(|error| failed(&error))?;
        let output = virsh
            .arg("--quiet")
            .arg(format!("define {}; start {}", file.display(), guest.name))
            .output()
            .map_err(|error| failed(&error))?;
        if output.status.success() {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_string();
        Err(Failure::new(
            Exit::Failed,
            format!("libvirt on {} did not start guest {}: {stderr}", guest.home, guest.name),
        ))
    }

    fn start_host(&self, host: &Host, shell: &Shell) -> Result<(), Failure> {
        let config = self.agent_directory(host.id()).join("agent.toml");
        // The machine's firmware tables are those of this machine; the rig says what the host's would be.
        let mut agent = config::Agent::load(&config).map_err(|error| failed(&error))?;
        agent.system_uuid_file = host.system_uuid_file();
        agent.instance_check_interval = self.has_guest_agents.then_some(GUEST_CHECK_SECONDS);
        let text = toml::to_string(&agent).expect("configurations have texts and lists, which TOML has too");
        fs::write(&config, text).map_err(|error| failed(&error))?;
        let program = shell.program().display();
        // The script runs again whenever the agent ends, and a second state service ends at once.
        let state_service = format!("'{program}' agent state-service >>/run/quorumfence-state.log 2>&1 &");
        let script = format!("{state_service}\nexec '{program}' agent run --config '{}'\n", config.display());
        host.set_command(&script).and_then(|()| host.power_on()).map_err(|error| failed(&error))?;
        self.console.print(&format!(
            "  {}$ quorumfence agent run --config {} &",
            host.id(),
            shell.shorten(&config.to_string_lossy())
        ))
    }

    /// Runs a line of shell on a guest's home, and returns whether it succeeded.
    fn beside(&self, guest: &Guest, line: &str) -> Result<bool, Failure> {
        let mut shell = self.host(&guest.home).inside("sh").map_err(|error| failed(&error))?;
        block_in_place(|| shell.args(["-c", line]).output())
            .map(|output| output.status.success())
            .map_err(|error| failed(&error))
    }

    /// Runs Debian's libvirt-guests script on a host, and returns its errors.
    fn libvirt_guests(&self, host: &HostId, verb: &str) -> Result<String, Failure> {
        self.console.print(&format!("  {host}$ {LIBVIRT_GUESTS} {verb}"))?;
        self.host(host).resume_guests_at_boot().map_err(|error| failed(&error))?;
        let mut script = self.host(host).inside(LIBVIRT_GUESTS).map_err(|error| failed(&error))?;
        let output = script.arg(verb).output().map_err(|error| failed(&error))?;
        Ok(String::from_utf8_lossy(&output.stderr).into())
    }
}

impl ControllerLauncher for Real {
    fn controller_address(&self, id: ControllerId) -> String {
        format!("{}:{}", self.rig.bridge_address(), PORT_BASE + id.0)
    }

    async fn start_controller(&mut self, shell: &Shell, id: ControllerId, config: &Path) -> Result<(), Failure> {
        let shown = shell.shorten(&config.to_string_lossy());
        self.console.print(&format!("  $ quorumfence controller run --config {shown} &"))?;
        if let Some(socket) = &self.observer_socket {
            configure_observer(config, socket).map_err(|error| failed(&error))?;
        }
        let address = self.controller_address(id);
        self.controllers.start(shell, id, &address, config).await
    }

    fn is_laboratory(&self) -> bool {
        self.observer_socket.is_some()
    }
}

impl Testbed for Real {
    fn hosts(&self) -> Vec<HostId> {
        self.rig.hosts().iter().map(|host| host.id().clone()).collect()
    }

    fn guests(&self) -> &[Guest] {
        &self.plain
    }

    fn agent_directory(&self, host: &HostId) -> PathBuf {
        self.host(host).directory().join("agent")
    }

    async fn start_hosts(&mut self, shell: &Shell) -> Result<(), Failure> {
        for host in self.rig.hosts() {
            let [data, hooks] = [self.agent_directory(host.id()), host.directory().join("etc/hooks")]
                .map(|path| path.display().to_string());
            shell.run_quietly(&["agent", "guard", "install", "--data-dir", &data, "--hooks-dir", &hooks]).await?;
            self.console.print(&format!("  {}$ quorumfence agent guard install", host.id()))?;
        }
        block_in_place(|| {
            for host in self.rig.hosts() {
                self.start_host(host, shell)?;
            }
            self.rig.hosts().iter().try_for_each(|host| host.wait_for_libvirt().map_err(|error| failed(&error)))
        })
    }

    fn bmc(&self, host: &HostId) -> Option<BmcAccess> {
        let bmc = self.host(host).bmc();
        Some(BmcAccess {
            address: bmc.address(),
            user: bmc.user().into(),
            password: String::from_utf8_lossy(bmc.password().expose()).into_owned(),
        })
    }

    async fn enrol_directly(&self, host: &HostId, _segment: &SegmentId) -> Result<(), Failure> {
        Err(Failure::new(Exit::Failed, format!("{host} has an IPMI BMC, which the command line enrols")))
    }

    fn ping(&self, host: &HostId) -> Option<String> {
        Some(self.host(host).address().to_string())
    }

    async fn start_guests(&mut self) -> Result<(), Failure> {
        if let Some(ceph) = &self.ceph {
            for host in self.rig.hosts() {
                self.console.print(&format!("  {}$ virsh secret-set-value UUID --file libvirt.key", host.id()))?;
                block_in_place(|| ceph.give_key(host, "libvirt")).map_err(|error| failed(&error))?;
            }
        }
        block_in_place(|| self.guests.iter().try_for_each(|(guest, spec)| self.start_guest(guest, spec)))?;
        until("the first lines of every guest", GUEST_BOOT_TIMEOUT, async || {
            let runs = self.rig.guests();
            Ok(self.plain.iter().all(|guest| runs.lines(guest.instance).len() >= LINES_MIN))
        })
        .await
    }

    async fn cut_power(&mut self, host: &HostId) -> Result<(), Failure> {
        block_in_place(|| self.host(host).power_off()).map_err(|error| failed(&error))
    }

    async fn isolate(&mut self, host: &HostId) -> Result<(), Failure> {
        block_in_place(|| self.host(host).isolate()).map_err(|error| failed(&error))
    }

    fn ceph_fsid(&self) -> Result<Option<String>, Failure> {
        self.ceph.as_ref().map(|ceph| block_in_place(|| ceph.fsid())).transpose().map_err(|error| failed(&error))
    }

    async fn cut_off_from_controllers(&mut self, host: &HostId) -> Result<(), Failure> {
        let ports = format!("{}-{}", PORT_BASE + 1, PORT_BASE + CONTROLLERS);
        block_in_place(|| self.host(host).drop_packets(&ports, true)).map_err(|error| failed(&error))
    }

    async fn kill_bmc(&mut self, host: &HostId) -> Result<(), Failure> {
        block_in_place(|| self.host(host).bmc().kill());
        Ok(())
    }

    async fn silence_bmc(&mut self, host: &HostId) -> Result<(), Failure> {
        self.host(host).bmc().silence();
        Ok(())
    }

    async fn wake_bmc(&mut self, host: &HostId) -> Result<(), Failure> {
        self.host(host).bmc().wake();
        Ok(())
    }

    async fn kill_controller(&mut self, id: ControllerId) -> Result<(), Failure> {
        let was_killed = self.controllers.kill(id);
        assert!(was_killed, "lessons kill controllers that run");
        Ok(())
    }

    async fn crash_guest(&mut self, guest: &Guest) -> Result<(), Failure> {
        let is_killed = self.beside(guest, &format!("kill -KILL $(cat /run/libvirt/qemu/{}.pid)", guest.name))?;
        is_killed.then_some(()).ok_or_else(|| Failure::new(Exit::Failed, format!("{} has no process", guest.name)))
    }

    fn guest_answers(&self, guest: &Guest) -> bool {
        self.beside(guest, &format!("virsh domtime {}", guest.name)).unwrap_or(false)
    }

    async fn hang_guest(&mut self, guest: &Guest) -> Result<(), Failure> {
        let panic = r#"{"execute":"guest-exec","arguments":{"path":"/bin/busybox","arg":["sh","-c","echo c >/proc/sysrq-trigger"]}}"#;
        // The kernel may panic before its agent has answered.
        self.beside(guest, &format!("virsh qemu-agent-command --timeout 2 {} '{panic}'", guest.name)).map(drop)
    }

    fn evidence_source(&self) -> &'static str {
        "what the guests themselves wrote, and the chassis' own record"
    }

    fn first_line(&self) -> &'static str {
        "first console line of"
    }

    fn runs(&self) -> BTreeMap<InstanceId, Vec<GuestRun>> {
        self.plain.iter().map(|guest| (guest.instance, self.rig.guests().runs(guest.instance))).collect()
    }

    fn disk(&self, guest: &Guest) -> Result<Option<String>, Failure> {
        let text = match &self.ceph {
            Some(ceph) => block_in_place(|| ceph.export(&guest.name)).map_err(|error| failed(&error))?,
            None => fs::read_to_string(self.log(guest.instance).unwrap_or_default()).map_err(|error| failed(&error))?,
        };
        Ok(Some(text))
    }

    fn has_tried_its_disk(&self, guest: &Guest) -> bool {
        // A guest writes a record between any two lines.
        let last_run = self.rig.guests().runs(guest.instance).pop();
        let last_line = self.rig.guests().lines(guest.instance).pop();
        last_run.zip(last_line).is_some_and(|(run, line)| line.run == run.run && line.counter > 0)
    }

    fn first_write(&self, instance: InstanceId, run: &GuestRun) -> Option<Instant> {
        self.rig.guests().first_write(instance, run)
    }

    fn off_at(&self, host: &HostId) -> Result<Option<WallMillis>, Failure> {
        let host = self.host(host);
        match host.power().map_err(|error| failed(&error))? {
            Power::On => {
                let record = host.power_record().map_err(|error| failed(&error))?;
                Ok(record.iter().rfind(|fact| fact.boot.is_none()).map(|fact| fact.at))
            }
            // The chassis writes its record once every process of the host is gone.
            Power::Off => {
                let record = fs::metadata(host.directory().join("power")).and_then(|record| record.modified());
                let since = record.map_err(|error| failed(&error))?.duration_since(SystemTime::UNIX_EPOCH);
                let since = since.map_err(|error| failed(&error))?;
                Ok(Some(WallMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))))
            }
        }
    }

    fn shared_storage(&self) -> Option<PathBuf> {
        Some(self.rig.directory().join("shared"))
    }

    fn is_guarded(&self, host: &HostId) -> bool {
        GuardFiles::new(&self.agent_directory(host)).table().enforced
    }

    async fn save_guests(&mut self, host: &HostId) -> Result<(), Failure> {
        self.host(host).freeze_command().map_err(|error| failed(&error))?;
        block_in_place(|| self.libvirt_guests(host, "stop")).map(drop)
    }

    async fn boot_and_resume(&mut self, id: &HostId) -> Result<Vec<String>, Failure> {
        let host = self.host(id);
        block_in_place(|| host.power_on().and_then(|()| host.wait_for_libvirt())).map_err(|error| failed(&error))?;
        let errors = block_in_place(|| self.libvirt_guests(id, "start"))?;
        Ok(errors.lines().filter_map(|line| Some(line[line.find(REFUSAL)?..].into())).collect())
    }
}

/// Adds the apply observer's socket to a controller's configuration.
fn configure_observer(config: &Path, socket: &Path) -> std::io::Result<()> {
    let drop_ins = config.with_extension("d");
    fs::create_dir_all(&drop_ins)?;
    let socket = toml::Value::from(socket.to_string_lossy().as_ref());
    fs::write(drop_ins.join("witness.toml"), format!("laboratory_socket = {socket}\n"))
}

fn failed(error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::of(Exit::Failed, error)
}
