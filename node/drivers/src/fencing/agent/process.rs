//! Runs a fence agent so that it cannot outlive its deadline or its permit, or fill this process's memory.
//!
//! The agent runs under `timeout` from coreutils, in a process group of its own. So the group is killed at the deadline
//! also when the controller is frozen or dead.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use quorumfence_machine::{Doubt, Refusal};
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use crate::fencing::DeviceError;
use crate::order::SendDeadline;

const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Of each output stream. The longest metadata has about 20 kB.
const OUTPUT_BYTES_MAX: u64 = 256 * 1024;

/// How often the permit is checked while an order runs.
const PERMIT_POLL: Duration = Duration::from_millis(20);

/// How often an agent that has closed its output is checked for its end, which normally follows at once.
const EXIT_POLL: Duration = Duration::from_millis(1);

/// Agents that read at once; each is an interpreter of some 20 MB. Orders do not wait for them.
static READERS: Semaphore = Semaphore::const_new(64);

/// What an agent left.
#[derive(Debug)]
pub(super) struct Ended {
    /// `None` if a signal ended it.
    pub(super) code: Option<i32>,
    pub(super) output: Vec<u8>,
    pub(super) errors: Vec<u8>,
}

/// Runs an agent to its end. An error's message continues a sentence about the agent.
pub(super) async fn run(
    program: &Path,
    input: &[u8],
    permit: Option<&SendDeadline>,
    deadline: Duration,
) -> Result<Ended, DeviceError> {
    let until = Instant::now() + deadline;
    let late = || {
        let message =
            format!("did not end within {:.1} s, and was killed; --answer-timeout allows more", deadline.as_secs_f64());
        DeviceError::unknown(Doubt::Timeout, message)
    };
    let permit_ended = || DeviceError::refused(Refusal::PermitEnded, "was stopped, because its permit ended");
    if !program.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0) {
        let message =
            format!("is not installed on this controller: {} is missing or not executable", program.display());
        return Err(DeviceError::unknown(Doubt::Internal, message));
    }
    let _slot =
        if permit.is_none() { Some(timeout_at(until, READERS.acquire()).await.map_err(|_| late())?) } else { None };
    let has_ended = || permit.is_some_and(|permit| !permit.lasts());
    if has_ended() {
        return Err(permit_ended());
    }
    let mut group = Group::start(program, input, until)
        .map_err(|error| DeviceError::unknown(Doubt::Internal, format!("could not be started: {error}")))?;
    let watch_permit = async {
        while !has_ended() {
            sleep(PERMIT_POLL).await;
        }
    };
    tokio::select! {
        biased;
        ended = timeout_at(until, group.wait()) => match ended.map_err(|_| late())?? {
            // `timeout` was quicker than this task.
            Ended { code: None, .. } if Instant::now() >= until => Err(late()),
            ended => Ok(ended),
        },
        () = watch_permit, if permit.is_some() => Err(permit_ended()),
    }
}

/// A running agent. Dropping it kills the agent and everything that it started.
struct Group(Child);

impl Group {
    fn start(program: &Path, input: &[u8], until: Instant) -> io::Result<Self> {
        // The whole input exists before the agent does, so it can never read one that lacks the action.
        let mut file = File::from(memfd_create("fence-agent-input", MemfdFlags::CLOEXEC)?);
        file.write_all(input)?;
        file.rewind()?;
        // Rounded up: zero would switch the timeout off.
        let left = until.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", &format!("{:.3}", left.as_secs_f64())]).arg(program);
        command.env_clear().env("PATH", PATH).env("LC_ALL", "C.UTF-8").current_dir("/");
        command.envs(std::env::var_os("HOME").map(|home| ("HOME", home)));
        command.stdin(file).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0).spawn().map(Self)
    }

    /// The leader is reaped last, so that its id is not reused before what the agent left behind is killed.
    async fn wait(&mut self) -> Result<Ended, DeviceError> {
        let (output, errors) = tokio::try_join!(read(self.0.stdout.take()), read(self.0.stderr.take()))?;
        while self.leader_runs().map_err(broken)? {
            sleep(EXIT_POLL).await;
        }
        self.kill();
        let status = self.0.wait().await.map_err(broken)?;
        Ok(Ended { code: status.code(), output, errors })
    }

    /// Returns `None` once the leader is reaped.
    fn leader(&self) -> Option<Pid> {
        Pid::from_raw(i32::try_from(self.0.id()?).ok()?)
    }

    fn leader_runs(&self) -> io::Result<bool> {
        let Some(leader) = self.leader() else { return Ok(false) };
        Ok(waitid(WaitId::Pid(leader), WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT)?
            .is_none())
    }

    fn kill(&self) {
        if let Some(Err(error)) = self.leader().map(|leader| kill_process_group(leader, Signal::KILL)) {
            tracing::debug!(%error, "a fence agent had ended already");
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> Result<Vec<u8>, DeviceError> {
    let mut bytes = Vec::new();
    stream.expect("it was piped").take(OUTPUT_BYTES_MAX + 1).read_to_end(&mut bytes).await.map_err(broken)?;
    if bytes.len() as u64 > OUTPUT_BYTES_MAX {
        return Err(DeviceError::unknown(
            Doubt::Garbled,
            format!("printed more than {OUTPUT_BYTES_MAX} bytes, and was killed"),
        ));
    }
    Ok(bytes)
}

fn broken(error: io::Error) -> DeviceError {
    DeviceError::unknown(Doubt::Internal, format!("could not be watched: {error}"))
}
