//! Compute service reconciliation: marks it up, adds it to aggregates, enables or disables it. Each step reads first.

use std::time::Duration;

use hyper::Method;
use quorumfence_machine::{DesiredService, HostId, Outcome, ServiceState, ServiceWork};
use serde::Serialize;
use tokio::time::timeout;

use super::messages::{Aggregates, ComputeHost, MarkDown, Migrations, Target};
use super::session::Error;
use super::{Nova, REASON_PREFIX, to_outcome};
use crate::order::{ComputeServices, SendDeadline};

/// Omits `forced_down`, so that a late request cannot mark a fenced host up.
#[derive(Serialize)]
struct Switch {
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    disabled_reason: Option<String>,
}

#[derive(Serialize)]
pub(super) struct AddHost {
    pub(super) add_host: Target,
}

impl ComputeServices for Nova {
    async fn reconcile(
        &self,
        work: &ServiceWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> Outcome<ServiceState> {
        to_outcome("tend", &work.host, timeout(deadline, self.try_reconcile(work, send_deadline)).await)
    }
}

impl Nova {
    async fn try_reconcile(&self, work: &ServiceWork, send_deadline: &SendDeadline) -> Result<ServiceState, Error> {
        let mut service = self.compute_host(&work.host).await?;
        let path = format!("/os-services/{}", service.id.as_ref().ok_or(Error::CellDown)?);
        let put = (&Method::PUT, path.as_str());
        if work.returns {
            // Older releases of Nova do not look for these themselves.
            let left = format!("/os-migrations?migration_type=evacuation&status=done&source_compute={}", service.host);
            if !self.list::<Migrations>(&left).await?.is_empty() {
                return Ok(ServiceState::NotRestarted);
            }
            if service.forced_down && !is_others(&service) {
                let up = MarkDown { status: None, disabled_reason: None, forced_down: false };
                self.session.change(put, None, &up, send_deadline).await?;
                service = self.compute_host(&work.host).await?;
            }
        }
        if let Some(state) = left_as_it_is(&service, &work.duty) {
            return Ok(state);
        }
        if let DesiredService::StandsIn { aggregates_of: Some(dead) } = &work.duty {
            self.join_aggregates(&service.host, dead, send_deadline).await?;
        }
        let disabled_reason = match work.duty {
            DesiredService::Works | DesiredService::StandsIn { .. } => None,
            DesiredService::Reserved => Some(format!("{REASON_PREFIX}{} is reserved", work.host)),
            DesiredService::Drained => Some(format!("{REASON_PREFIX}{} is drained and in maintenance", work.host)),
            DesiredService::Stopped => Some(format!("{REASON_PREFIX}a monitor says that nova-compute has stopped")),
        };
        let (status, state) = if disabled_reason.is_some() {
            ("disabled", ServiceState::Disabled)
        } else {
            ("enabled", ServiceState::Enabled)
        };
        if service.status != status || service.disabled_reason != disabled_reason {
            self.session.change(put, None, &Switch { status, disabled_reason }, send_deadline).await?;
        }
        Ok(state)
    }

    async fn join_aggregates(&self, host: &str, dead: &HostId, send_deadline: &SendDeadline) -> Result<(), Error> {
        let Aggregates { aggregates } = self.session.get("/os-aggregates").await?;
        let order = AddHost { add_host: Target { host: Some(host.into()) } };
        for aggregate in aggregates {
            if aggregate.has(dead.as_str()) && !aggregate.has(host) {
                let path = format!("/os-aggregates/{}/action", aggregate.id);
                self.session.change((&Method::POST, &path), None, &order, send_deadline).await?;
            }
        }
        Ok(())
    }
}

fn is_others(service: &ComputeHost) -> bool {
    service.status == "disabled"
        && !service.disabled_reason.as_ref().is_some_and(|reason| reason.starts_with(REASON_PREFIX))
}

/// Returns whether the cluster may enable a reserved host. Masakari disables a spare without a reason, and instanceha
/// as "reserved".
pub(super) fn may_stand_in(service: &ComputeHost) -> bool {
    let reason = service.disabled_reason.as_deref().unwrap_or_default();
    !is_others(service) || reason.is_empty() || reason.trim().eq_ignore_ascii_case("reserved")
}

/// Returns the state of a service that must not be changed. Operators' settings are kept, except the marks of a spare.
fn left_as_it_is(service: &ComputeHost, duty: &DesiredService) -> Option<ServiceState> {
    let is_others = is_others(service);
    match duty {
        // It could not replace a host, and operators must learn that before one dies.
        DesiredService::Reserved if service.forced_down => Some(ServiceState::ForcedDown),
        DesiredService::Reserved | DesiredService::Stopped | DesiredService::Drained => {
            is_others.then_some(ServiceState::Disabled)
        }
        DesiredService::Works if is_others => Some(ServiceState::DisabledByOthers),
        DesiredService::StandsIn { .. } if is_others && !may_stand_in(service) => Some(ServiceState::DisabledByOthers),
        DesiredService::Works | DesiredService::StandsIn { .. } if service.forced_down => {
            Some(ServiceState::ForcedDown)
        }
        DesiredService::Works | DesiredService::StandsIn { .. } => {
            (service.state != "up").then_some(ServiceState::Silent)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_heard_and_was_disabled_by_us_or_as_a_spare_is_enabled() {
        let disabled = |reason: Option<&str>| ComputeHost {
            id: None,
            host: "cmp-1".into(),
            status: "disabled".into(),
            disabled_reason: reason.map(Into::into),
            updated_at: None,
            state: "up".into(),
            forced_down: false,
            binary: String::new(),
            zone: None,
        };
        let duties =
            [DesiredService::Works, DesiredService::StandsIn { aggregates_of: None }, DesiredService::Reserved];
        let left = |service: ComputeHost| duties.each_ref().map(|duty| left_as_it_is(&service, duty));
        let [others, off, silent, down] =
            [ServiceState::DisabledByOthers, ServiceState::Disabled, ServiceState::Silent, ServiceState::ForcedDown]
                .map(Some);
        let ours = || disabled(Some("quorumfence: cmp-1 is reserved"));
        assert_eq!(left(ours()), [None; 3]);
        assert_eq!(left(disabled(None)), [others, None, off]);
        assert_eq!(left(disabled(Some("Reserved"))), [others, None, off]);
        assert_eq!(left(disabled(Some("reserved for a repair"))), [others, others, off]);
        assert_eq!(left(ComputeHost { state: "down".into(), ..ours() }), [silent, silent, None]);
        assert_eq!(left(ComputeHost { forced_down: true, ..ours() }), [down; 3]);
    }
}
