//! The forecast in the simulation: it is read from the controllers' own observations, and then its host fails.

use quorumfence_machine::protection::{
    Assessment, ControllerObservation, HostFailure, Observations, Outlook, assess, plan_losses,
};
use quorumfence_machine::{ControllerId, HostId, Millis, WallMillis};

use super::Sim;
use super::environment::WALL;
use crate::fault::{BmcTrouble, Fault, HostAction, HostBlow, Place};
use crate::observation::{Foretold, Seen};

/// Longer than any run.
const FOR_GOOD: Millis = Millis(86_400_000);

impl Sim {
    fn observation_of(&self, id: ControllerId) -> Option<ControllerObservation> {
        let station = self.network.station(id)?;
        let controller = station.controller?;
        Some(station.node.enter(|| controller.observation()))
    }

    /// Returns what the leader would show, or without one any controller.
    fn assessment(&self) -> Option<Assessment> {
        let leader = self.leader();
        let asked = leader.or_else(|| self.ids().first().copied())?;
        let station = self.network.station(asked)?;
        let reached = self.observation_of(asked)?.answering;
        let controllers = reached.into_iter().filter_map(|id| Some((id, self.observation_of(id)?)));
        let observations = Observations {
            clock: station.node.enter(|| station.replica.cluster_time()).unwrap_or_default(),
            wall: WallMillis(WALL + self.laboratory().now().0),
            leader,
            controllers: controllers.collect(),
            ..Observations::default()
        };
        Some(
            station
                .replica
                .read(|state| assess(state, &observations, &plan_losses(state, &observations.hypervisors_down()))),
        )
    }

    pub(super) fn forecast_and_fail(&mut self, host: &HostId, failure: HostFailure) {
        let guests = self.assessment().map(|assessment| assessment.guests).unwrap_or_default();
        let running = Vec::from_iter(
            guests
                .into_iter()
                .filter(|(id, guest)| guest.host == *host && self.laboratory().runs_on(*id).contains(host)),
        );
        let power_cut = Fault::Host(host.clone(), HostBlow::PowerCut);
        let faults = match failure {
            HostFailure::PowerLoss => vec![power_cut],
            HostFailure::Dark => vec![Fault::Bmc(host.clone(), BmcTrouble::Silent), power_cut],
            HostFailure::Hang if self.has_feeders() => vec![Fault::Lifecycle(host.clone(), HostAction::KernelHangs)],
            HostFailure::Hang => vec![
                Fault::Isolate(Place::Host(host.clone())),
                Fault::Lifecycle(host.clone(), HostAction::StorageDown),
                Fault::Host(host.clone(), HostBlow::Freeze(FOR_GOOD)),
            ],
        };
        faults.iter().for_each(|fault| self.inflict(fault));
        for (instance, guest) in running {
            let outlook = match guest.forecast.of(failure) {
                Outlook::After(after) => Foretold::Recovered { target: guest.target, after: *after },
                Outlook::Blocked(finding) => Foretold::Blocked(finding.code.name().into()),
                Outlook::Unknown(finding) => Foretold::Unknown(finding.code.name().into()),
            };
            self.record.see(Seen::Forecast { instance, host: host.clone(), outlook });
        }
    }
}
