//! Nova policy: proposes reserved hosts, and reports what evacuations wait for. Calls to Nova come from `State::work`.

use super::report::Decision;
use crate::command::Change;
use crate::openstack::service::ServiceStep;
use crate::reason::Reason;
use crate::state::{State, unclear_since};

pub(super) fn decide(state: &State, decision: &mut Decision) {
    for host in state.hosts_with_service_updates() {
        if let Some(why) = host.service.errand.as_ref().and_then(|errand| errand.trouble.clone()) {
            decision.report.note(&host.id, Reason::WaitsForService { why });
        }
    }
    for row in state.evacuations() {
        if state.needs_reserve(row) {
            decision.propose(Change::HostService { host: row.host.clone(), step: ServiceStep::Replace });
        }
        if let Some(why) = row.trouble.clone() {
            decision.report.note(&row.host, Reason::WaitsForNova { why });
        }
        // An operator who reads this may be about to power the host on.
        let moving = state.moving(row);
        if moving > 0 {
            decision.report.note(&row.host, Reason::InstancesMove { instances: moving });
        }
        let is_unclear = state.host(&row.host).is_some_and(|host| unclear_since(state, host).is_some());
        if is_unclear && state.is_back(&row.host) {
            decision.report.note(&row.host, Reason::NobodyCanTell { host: row.host.clone() });
        }
        for (why, instances) in state.staying(row) {
            decision.report.note(&row.host, Reason::InstancesStay { instances, why });
        }
    }
}
