//! Start guard socket: answers the libvirt hook's queries on whether a guest may start.

use std::io;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorumfence_drivers::hypervisor::guard::{
    ARRIVAL_NOTICE, DISK_QUESTION, DiskAnswer, GuardAnswer, GuardFiles, SERVER_ANSWER_TIMEOUT,
};
use quorumfence_drivers::hypervisor::libvirt::Starts;
use quorumfence_machine::InstanceId;
use quorumfence_node_core::agent::Agent;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

use crate::production::Production;

/// Concurrent queries. libvirt has 20 worker threads by default.
const QUESTIONS_MAX: usize = 32;

/// Time for a quorum to answer. Every start on the host waits this long while there is none.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for a quorum to hear of this boot, and for Nova to say where a server is that may have been evacuated.
const SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// Room for the most disks that a question may name.
const QUESTION_BYTES_MAX: u64 = 1 << 20;

/// Pause after a failure, such as a lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Opens the socket. The caller MUST hold the lock of the agent's directory.
pub(crate) fn listen(files: &GuardFiles) -> io::Result<UnixListener> {
    files.with_socket(|path| match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => UnixListener::bind(path),
    })
}

/// Answers until it is dropped.
pub(crate) async fn serve(listener: UnixListener, agent: Agent<Production>, starts: Starts) {
    let accepted = stream::poll_fn(|cx| listener.poll_accept(cx).map(Some));
    let each = accepted.for_each_concurrent(QUESTIONS_MAX, |accepted| async {
        let answered = async { timeout(SERVER_ANSWER_TIMEOUT, answer(accepted?.0, &agent, &starts)).await? };
        if let Err(error) = answered.await {
            tracing::warn!(%error, "the start guard got no answer, and decides by its table");
            sleep(PAUSE).await;
        }
    });
    each.await;
}

async fn answer(mut hook: UnixStream, agent: &Agent<Production>, starts: &Starts) -> io::Result<()> {
    let mut instance = InstanceId([0; 16]);
    hook.read_exact(&mut instance.0).await?;
    if instance == DISK_QUESTION {
        return answer_about_disks(hook, agent).await;
    }
    if instance == ARRIVAL_NOTICE {
        return announce_arrival(hook, agent).await;
    }
    let answer = match starts.resumes(instance) {
        Some(resumes) => GuardAnswer::Ordered { resumes },
        None => {
            let confirmed = if agent.is_server_in_doubt(instance) {
                timeout(SERVER_TIMEOUT, agent.decided_ownership(instance)).await.ok()
            } else {
                timeout(QUORUM_TIMEOUT, agent.ownership(instance)).await.ok().flatten()
            };
            confirmed.map_or(GuardAnswer::NoQuorum, GuardAnswer::Confirmed)
        }
    };
    hook.write_all(&serde_json::to_vec(&answer)?).await
}

async fn announce_arrival(mut hook: UnixStream, agent: &Agent<Production>) -> io::Result<()> {
    let mut instance = InstanceId([0; 16]);
    hook.read_exact(&mut instance.0).await?;
    let mut name = String::new();
    (&mut hook).take(QUESTION_BYTES_MAX).read_to_string(&mut name).await?;
    let is_logged = agent.announce_arrival(instance, &name).await;
    hook.write_all(&serde_json::to_vec(&is_logged)?).await
}

async fn answer_about_disks(mut hook: UnixStream, agent: &Agent<Production>) -> io::Result<()> {
    let mut question = Vec::new();
    (&mut hook).take(QUESTION_BYTES_MAX).read_to_end(&mut question).await?;
    let answer = match timeout(QUORUM_TIMEOUT, agent.disk_writer(serde_json::from_slice(&question)?)).await {
        Ok(Some(Some(writer))) => DiskAnswer::Taken(writer),
        Ok(Some(None)) => DiskAnswer::Free,
        Ok(None) | Err(_) => DiskAnswer::NoQuorum,
    };
    hook.write_all(&serde_json::to_vec(&answer)?).await
}
