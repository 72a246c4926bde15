//! Faults that stay, on real hosts: a missing mount, a full disk, an orderly reboot, and operators who read `status`.

use std::fs;
use std::time::Duration;

use anyhow::{Context, ensure};
use quorumfence_machine::{HostId, InstanceId, Millis};
use serde_json::Value;

use super::{GUESTS, Run, World, pause, told, wall};
use crate::fault::{GuestStep, HostAction, OperatorAction};
use crate::lasting::{self, Site};
use crate::observation::Seen;

/// The longest time that a command may take.
const LIMIT: Duration = Duration::from_secs(20);

/// An agent has announced its stop and ended within this time.
const STOP_TIME: Duration = Duration::from_secs(3);

/// How often the log is asked whether it has heard of a shutdown, half a second apart.
const POLLS_MAX: u32 = 20;

impl Run {
    /// Returns the run of a seed whose faults stay.
    #[must_use]
    pub fn with_lasting_faults(seed: u64, program: Option<std::path::PathBuf>) -> Self {
        let guests = GUESTS.map(|(name, host, _)| (name.to_string(), host));
        let script = lasting::script(seed, &Site::of_real_hosts(guests.into()));
        let chaos = script.actions.last().map_or(Millis::ZERO, |last| last.at);
        Self { seed, chaos, script: Some(script), program }
    }
}

impl World {
    #[expect(clippy::wildcard_enum_match_arm, reason = "`lacks` refuses the other actions")]
    pub(super) fn act_on_host(&mut self, host: &HostId, action: HostAction) -> anyhow::Result<()> {
        let shared = self.cluster.rig().directory().join("shared");
        match action {
            // An empty file system hides the storage, as the mount point does when its mount has failed.
            HostAction::LosesMount => self.run_at_boot(host, &format!("mount -t tmpfs none '{}'", shared.display())),
            // QEMU cannot start without its log.
            HostAction::DiskFills => self.run_at_boot(
                host,
                "mount -t tmpfs -o size=4k none /var/log/libvirt; mkdir /var/log/libvirt/qemu; \
                 head -c 4096 /dev/zero >/var/log/libvirt/filler",
            ),
            HostAction::PlannedReboot => self.reboot_in_order(host),
            _ => anyhow::bail!("this world cannot do it"),
        }
    }

    /// Has a host run a line before its agent, from its next boot on.
    fn run_at_boot(&self, host: &HostId, line: &str) -> anyhow::Result<()> {
        let host = self.host(host)?;
        let command = fs::read_to_string(host.directory().join("command"))?;
        Ok(host.set_command(&format!("{line}\n{command}"))?)
    }

    /// Stops a host's agent as a service manager does, and resets the host.
    fn reboot_in_order(&mut self, id: &HostId) -> anyhow::Result<()> {
        let host = self.host(id)?;
        let command = fs::read_to_string(host.directory().join("command"))?;
        let agent = fs::read_to_string(host.directory().join("command.pid"))?;
        // Without its command, the host does not start the agent again.
        host.set_command("")?;
        host.inside("kill")?.args(["-TERM", agent.trim()]).status()?;
        pause(STOP_TIME);
        host.set_command(&command)?;
        let from = wall();
        let reset = host.reset();
        self.facts.cut(id, from, wall());
        Ok(reset?)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "`lacks` refuses the other actions")]
    pub(super) fn act_on_guest(&mut self, name: &str, action: &OperatorAction) -> anyhow::Result<()> {
        let verb = match action {
            OperatorAction::End => return self.shut_down(name),
            OperatorAction::Defined(GuestStep::RequestStart) => "start",
            OperatorAction::Defined(GuestStep::RequestMove) => "move",
            _ => anyhow::bail!("this world cannot do it"),
        };
        self.cluster.operate(&["instance", verb, name], LIMIT).map(drop).map_err(told)
    }

    /// Stops a guest with `virsh`, and waits until the log has heard of it.
    fn shut_down(&mut self, name: &str) -> anyhow::Result<()> {
        let instance = self.id_of(name)?;
        let owner: HostId = self.shown(name)?["owner"].as_str().context("it has no host")?.parse()?;
        let stopped = self.host(&owner)?.inside("virsh")?.args(["destroy", name]).output()?;
        ensure!(stopped.status.success(), "virsh did not stop {name}");
        for _ in 0..POLLS_MAX {
            pause(Duration::from_millis(500));
            self.look()?;
            if self.shown(name)?["state"] == "stopped" {
                self.tell(Seen::StopReported { instance });
                break;
            }
        }
        Ok(())
    }

    fn id_of(&self, name: &str) -> anyhow::Result<InstanceId> {
        let guest = self.cluster.guests().iter().find(|guest| guest.name == name);
        Ok(guest.with_context(|| format!("this world has no guest {name}"))?.instance)
    }

    fn shown(&self, name: &str) -> anyhow::Result<Value> {
        let printed = self.cluster.operate(&["instance", "show", name, "-o", "json"], LIMIT).map_err(told)?;
        Ok(serde_json::from_str::<Value>(&printed)?["items"][0].take())
    }

    /// Runs the first useful command of each line of `status`.
    pub(super) fn follow_advice(&mut self) -> anyhow::Result<()> {
        let status = self.cluster.operate(&["status"], LIMIT).map_err(told)?;
        for line in status.lines() {
            let commands = line.split('\'').filter(|quoted| quoted.starts_with("quorumfence "));
            if let Some(step) = lasting::first_step(commands.map(String::from)) {
                self.inflict(&step);
            }
        }
        Ok(())
    }

    /// Records the guests that the first line of `status` names, if `status --check` fails.
    pub(super) fn check_status(&mut self) -> anyhow::Result<()> {
        let status = self.cluster.operate(&["status"], LIMIT).map_err(told)?;
        let headline = status.lines().next().unwrap_or_default();
        let mut named = Vec::new();
        if self.cluster.operate(&["status", "--check"], LIMIT).is_err() {
            let guests = self.cluster.guests().iter();
            named.extend(guests.filter(|guest| headline.contains(&guest.name)).map(|guest| guest.instance));
        }
        self.tell(Seen::StatusChecked { named });
        Ok(())
    }
}
