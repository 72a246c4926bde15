//! Nova's API over the simulated network.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::order::{
    CallOutcome, ComputeServices, Condition, Consent, EvacuationStatus, Evacuator, Locator, Restarter, SendDeadline,
    Whereabouts,
};
use quorumfence_machine::{
    ControllerId, Doubt, EvacuateWork, HostId, InstanceId, NovaInstance, Outcome, RestartWork, Rules, ServiceState,
    ServiceWork, SurveyWork, TagsWork,
};

use super::super::nova::Nova;
use super::{Arrives, Errand, Place, SimNetwork};

/// Nova as one controller reaches it.
///
/// An order that was sent takes effect when it arrives, even if the controller gave up or died meanwhile.
#[derive(Debug, Clone)]
pub struct SimNova {
    network: Arc<SimNetwork>,
    controller: ControllerId,
    nova: Nova,
}

impl SimNova {
    pub(in crate::world::sim) fn new(network: Arc<SimNetwork>, controller: ControllerId, nova: Nova) -> Self {
        Self { network, controller, nova }
    }

    async fn send<T, F>(&self, what: &str, deadline: Duration, serve: impl Fn(Nova) -> F + Send + Sync) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (from, to) = (Place::Controller(self.controller), Place::Nova);
        let errand = Errand { from, to, what: what.into(), arrives: Arrives::Once };
        self.network.ask(errand, deadline, || serve(self.nova.clone())).await
    }

    async fn ask<T: Send + 'static>(
        &self,
        what: &str,
        deadline: Duration,
        poll: impl Fn(&Nova) -> Outcome<T> + Clone + Send + Sync + 'static,
    ) -> Outcome<T> {
        let serve = |nova: Nova| {
            let poll = poll.clone();
            async move { nova.answer(poll) }
        };
        self.send(what, deadline, serve).await.unwrap_or(Outcome::Unknown(Doubt::Timeout))
    }

    /// Sends an order, if there is leave for it once the connection stands.
    async fn order(
        &self,
        what: &str,
        (leave, deadline): (&SendDeadline, Duration),
        act: impl Fn(&Nova) -> Outcome<()> + Clone + Send + Sync + 'static,
    ) -> CallOutcome {
        let stands = self.send("connect", deadline / 2, |_| async { Some(()) }).await;
        if stands.is_none() || !leave.lasts() {
            return CallOutcome::NotSent;
        }
        let serve = |nova: Nova| {
            let act = act.clone();
            async move { nova.obey(act).await }
        };
        match self.send(what, deadline / 2, serve).await {
            Some(Outcome::Observed(())) => CallOutcome::Taken,
            Some(Outcome::Refused(refusal)) => CallOutcome::Refused(refusal),
            Some(Outcome::Unknown(_)) | None => CallOutcome::Unknown,
        }
    }
}

impl Evacuator for SimNova {
    /// The simulated cloud has no paused or suspended servers, so its surveys never ask for this.
    async fn restore(&self, _: &EvacuateWork, _: Duration) -> Outcome<bool> {
        Outcome::Refused(quorumfence_machine::Refusal::Unsupported)
    }

    fn slack(&self) -> Duration {
        Duration::ZERO
    }

    async fn take_down(&self, work: &SurveyWork, leave: &SendDeadline, deadline: Duration) -> Outcome<()> {
        let host = work.host.clone();
        match self.order("take down", (leave, deadline), move |nova| nova.take_down(&host)).await {
            CallOutcome::Taken => Outcome::Observed(()),
            CallOutcome::Refused(refusal) => Outcome::Refused(refusal),
            CallOutcome::NotSent => Outcome::Unknown(Doubt::Unreachable),
            CallOutcome::Unknown => Outcome::Unknown(Doubt::Timeout),
        }
    }

    async fn survey(&self, work: &SurveyWork, deadline: Duration) -> Outcome<Vec<NovaInstance>> {
        let work = work.clone();
        self.ask("survey", deadline, move |nova| nova.survey(&work)).await
    }

    async fn poll(&self, work: &EvacuateWork, deadline: Duration) -> Outcome<EvacuationStatus> {
        let work = work.clone();
        self.ask("look", deadline, move |nova| nova.poll(&work)).await
    }

    async fn evacuate(
        &self,
        work: &EvacuateWork,
        to: Option<&HostId>,
        leave: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        let (instance, to) = (work.instance, to.cloned());
        self.order("evacuate", (leave, deadline), move |nova| nova.evacuate(instance, to.clone())).await
    }

    /// This Nova explains nothing.
    async fn fault(&self, _: &EvacuateWork, _: Duration) -> Outcome<Option<String>> {
        Outcome::Observed(None)
    }

    async fn last_heartbeat(&self, host: &HostId, deadline: Duration) -> Outcome<String> {
        let host = host.clone();
        self.ask("heard", deadline, move |nova| nova.last_heartbeat(&host)).await
    }
}

impl Consent for SimNova {
    async fn takes_part(&self, work: &TagsWork, rules: &Rules, deadline: Duration) -> Outcome<bool> {
        let (instance, rules) = (work.instance, rules.clone());
        self.ask("tags", deadline, move |nova| nova.takes_part(instance, &rules)).await
    }
}

impl Locator for SimNova {
    async fn locate(&self, instance: InstanceId, host: &HostId, deadline: Duration) -> Outcome<Whereabouts> {
        let host = host.clone();
        self.ask("locate", deadline, move |nova| nova.locate(instance, &host)).await
    }
}

impl ComputeServices for SimNova {
    async fn reconcile(&self, work: &ServiceWork, leave: &SendDeadline, deadline: Duration) -> Outcome<ServiceState> {
        let stands = self.send("connect", deadline / 2, |_| async { Some(()) }).await;
        if stands.is_none() || !leave.lasts() {
            return Outcome::Unknown(Doubt::Unreachable);
        }
        let serve = |nova: Nova| {
            let work = work.clone();
            async move { nova.obey(|nova| nova.reconcile(&work)).await }
        };
        self.send("tend", deadline / 2, serve).await.unwrap_or(Outcome::Unknown(Doubt::Timeout))
    }
}

impl Restarter for SimNova {
    async fn condition(&self, work: &RestartWork, deadline: Duration) -> Outcome<Condition> {
        let work = work.clone();
        self.ask("condition", deadline, move |nova| nova.condition(&work)).await
    }

    async fn remedy(&self, work: &RestartWork, leave: &SendDeadline, deadline: Duration) -> CallOutcome {
        let work = work.clone();
        self.order("remedy", (leave, deadline), move |nova| nova.remedy(&work)).await
    }
}
