//! Shutdown detection: asks systemd whether the whole host is stopping, or only the agent.

use std::process::Stdio;
use std::time::Duration;

use quorumfence_machine::StopKind;
use tokio::process::Command;
use tokio::time::timeout;

/// systemd answers in milliseconds unless the host is very busy. Heartbeats go on meanwhile.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns what is stopping. Without an answer it is the agent: a host that then loses power is still recovered at once.
pub(crate) async fn stop_kind() -> StopKind {
    // With NOTIFY_SOCKET, systemctl would report its own exit status as the unit's.
    ask(Command::new("systemctl").arg("is-system-running").env_remove("NOTIFY_SOCKET"), QUERY_TIMEOUT).await
}

async fn ask(systemctl: &mut Command, limit: Duration) -> StopKind {
    let ran = timeout(limit, systemctl.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let cause = match ran.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        // The exit code is 1 in every state but "running".
        Ok(ran) => match ran.stdout.trim_ascii() {
            b"stopping" => return StopKind::Host,
            b"" | b"unknown" => String::from_utf8_lossy(ran.stderr.trim_ascii()).into_owned(),
            _ => return StopKind::Agent,
        },
        Err(error) => error.to_string(),
    };
    tracing::warn!(
        cause,
        "systemctl did not say whether the host is shutting down; announcing a stop of the agent only"
    );
    StopKind::Agent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_word_stopping_means_that_the_host_shuts_down() {
        let (long, short) = (Duration::from_secs(60), Duration::from_millis(50));
        for (script, limit, kind) in [
            ("echo stopping; exit 1", long, StopKind::Host),
            ("echo running", long, StopKind::Agent),
            ("echo degraded; exit 1", long, StopKind::Agent),
            ("echo 'Failed to connect to bus' >&2; exit 1", long, StopKind::Agent),
            ("echo stopping; exec sleep 30", short, StopKind::Agent),
        ] {
            assert_eq!(ask(Command::new("sh").args(["-c", script]), limit).await, kind, "{script}");
        }
        assert_eq!(ask(&mut Command::new("/nowhere/systemctl"), long).await, StopKind::Agent);
    }
}
