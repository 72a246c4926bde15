//! The check before an operator's fence or power-off.

use quorumfence_machine::{Host, HostId, HostState, Millis};
use quorumfence_proto::pb;

use super::read;
use crate::client::Client;
use crate::view::required_field;
use crate::{Exit, Failure};

/// What must be true of the host for its power to be cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub enum Guard {
    Silent,
    Empty,
    Forced,
}

/// Returns a host's record, unless it must be empty and may not be.
pub async fn checked_host(client: &mut Client, name: &HostId, guard: Guard) -> Result<Host, Failure> {
    let shown = read::host(client, name).await?;
    let host = read::host_record(&shown)?;
    if guard != Guard::Empty {
        return Ok(host);
    }
    let segments = read::segments(client, false).await?;
    let is_nova = segments.iter().any(|segment| host.segment() == Some(&segment.id) && segment.platform.is_nova());
    let suspect_after = read::cluster(client).await?.settings.suspect_after;
    let is_proven_off = matches!(host.state, HostState::Fenced { .. })
        && shown.fence.and_then(|fence| fence.boot) == host.agent.as_ref().map(|agent| agent.boot.0.to_vec());
    match possible_guests(&host, &required_field(shown.host)?, is_nova, suspect_after).filter(|_| !is_proven_off) {
        Some(why) => Err(Failure::new(
            Exit::Held,
            format!("host {name} was not powered off: {why}. To cut the power anyway, add --force"),
        )),
        None => Ok(host),
    }
}

/// Returns why guests may be running on a host.
fn possible_guests(host: &Host, report: &pb::HostReport, is_nova: bool, suspect_after: Millis) -> Option<String> {
    let agent = host.agent.as_ref()?;
    let guests = agent.running.union(&agent.moving).count();
    let is_heard = report.attending && report.heartbeat_age_ms.is_some_and(|age| age < suspect_after.0);
    if is_nova {
        Some("only Nova knows whether it runs instances".into())
    } else if !is_heard || report.hypervisor_down || !agent.is_current() {
        Some("it may run guests, and its agent cannot list them now".into())
    } else {
        (guests > 0).then(|| format!("it runs {guests} guest(s); move the protected ones with 'quorumfence host drain {}' and stop the others", host.id))
    }
}
