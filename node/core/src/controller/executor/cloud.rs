//! The cloud as executors call it: with each host under the name of its compute service, and with deadlines that grow
//! while Nova is slow.

use std::collections::BTreeSet;
use std::time::Duration;

use quorumfence_drivers::order::{
    CallOutcome, ComputeServices, Condition, Consent, EvacuationStatus, Evacuator, Locator, Restarter, SendDeadline,
    Whereabouts,
};
use quorumfence_machine::switches::RecoverySwitch;
use quorumfence_machine::{
    Aggregate, CutOffMove, DesiredService, Ending, EvacuateWork, Host, HostId, InstanceId, NovaInstance, Outcome,
    RestartWork, Rules, ServiceState, ServiceWork, SurveyWork, TagsWork,
};

use crate::controller::Shared;
use crate::environment::Environment;

/// Timeout for all calls of a survey. A host has hundreds of instances at most.
const SURVEY_DEADLINE: Duration = Duration::from_secs(60);

/// Time for the tags of one instance: its own, its image's and its aggregates'.
const TAGS_DEADLINE: Duration = Duration::from_secs(30);

/// Timeout for one poll.
const POLL_DEADLINE: Duration = Duration::from_secs(10);

/// Timeout for fetching Nova's fault message, which delays the result.
const FAULT_DEADLINE: Duration = Duration::from_secs(2);

/// Timeout for asking where a server is. libvirt waits for the answer, and holds the domain's lock meanwhile.
const LOCATE_DEADLINE: Duration = Duration::from_secs(8);

pub(crate) struct Cloud<'a, E: Environment> {
    shared: &'a Shared<E>,
    nova: &'a E::Evacuator,
}

impl<'a, E: Environment> Cloud<'a, E> {
    /// Returns the cloud of a host; `None` if this controller has none configured.
    pub(crate) fn of(shared: &'a Shared<E>, host: &HostId) -> Option<Self> {
        if shared.nova.is_none() {
            tracing::error!(%host, "cannot look after this Nova host's instances: this controller's configuration has no [openstack] section");
        }
        Some(Self { shared, nova: shared.nova.as_deref()? })
    }

    pub(super) fn slack(&self) -> Duration {
        self.nova.slack()
    }

    pub(super) async fn take_down(
        &self,
        work: &SurveyWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> Outcome<()> {
        self.nova.take_down(&SurveyWork { host: self.name(&work.host), ..work.clone() }, send_deadline, deadline).await
    }

    /// It has several times as many calls as other operations.
    pub(super) async fn survey(&self, work: &SurveyWork) -> Outcome<Vec<NovaInstance>> {
        self.nova
            .survey(&SurveyWork { host: self.name(&work.host), ..work.clone() }, SURVEY_DEADLINE + self.slack() * 4)
            .await
    }

    pub(super) async fn takes_part(&self, work: &TagsWork, rules: &Rules) -> Outcome<bool> {
        self.nova
            .takes_part(&TagsWork { host: self.name(&work.host), ..work.clone() }, rules, TAGS_DEADLINE + self.slack())
            .await
    }

    pub(super) async fn poll(&self, work: &EvacuateWork) -> Outcome<EvacuationStatus> {
        let mut seen = self.nova.poll(&self.evacuation(work), self.poll_deadline()).await;
        match &mut seen {
            Outcome::Observed(EvacuationStatus::Ended(Ending::On(target))) => self.rename(target),
            Outcome::Observed(EvacuationStatus::Ended(Ending::Stranded(attempt))) => self.rename(&mut attempt.target),
            Outcome::Observed(EvacuationStatus::Arriving(attempt)) => self.rename(&mut attempt.target),
            Outcome::Observed(_) | Outcome::Refused(_) | Outcome::Unknown(_) => {}
        }
        seen
    }

    pub(super) async fn cut_off(&self, work: &EvacuateWork, rules: &Rules) -> Outcome<Option<CutOffMove>> {
        let mut seen = self.nova.cut_off(&self.evacuation(work), rules, TAGS_DEADLINE + self.slack()).await;
        if let Outcome::Observed(Some(cut_off)) = &mut seen {
            self.rename(&mut cut_off.other_host);
        }
        seen
    }

    pub(super) async fn aggregates(&self, host: &HostId) -> Outcome<Vec<Aggregate>> {
        self.nova.aggregates(&self.name(host), self.poll_deadline()).await
    }

    pub(crate) async fn locate(&self, instance: InstanceId, host: &HostId) -> Outcome<Whereabouts> {
        let mut seen = self.nova.locate(instance, &self.name(host), LOCATE_DEADLINE).await;
        if let Outcome::Observed(Whereabouts::Elsewhere(other)) = &mut seen {
            self.rename(other);
        }
        seen
    }

    /// Turns the name of a compute service into that of its host, if the cluster knows the host.
    fn rename(&self, service: &mut HostId) {
        let is_it = |host: &&Host| host.compute_name().eq_ignore_ascii_case(service.as_str());
        if let Some(host) = self.shared.replica.read(|state| state.hosts().find(is_it).map(|host| host.id.clone())) {
            *service = host;
        }
    }

    pub(super) async fn evacuate(
        &self,
        work: &EvacuateWork,
        to: Option<&HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        let in_nova = self.evacuation(work);
        match (to, self.allowed_targets(&work.host)) {
            (None, Some(hosts)) => self.nova.evacuate_among(&in_nova, &hosts, send_deadline, deadline).await,
            (to, _) => self.nova.evacuate(&in_nova, to.map(|to| self.name(to)).as_ref(), send_deadline, deadline).await,
        }
    }

    /// Returns the compute services of a host's segment, if its servers are to stay in that.
    fn allowed_targets(&self, host: &HostId) -> Option<BTreeSet<HostId>> {
        self.shared.replica.read(|state| {
            let segment =
                state.segment_of(host).filter(|_| state.is_switched_on(host, RecoverySwitch::StayInSegment))?;
            let members = Vec::from_iter(state.hosts().filter(|member| member.segment() == Some(&segment.id)));
            // Nova needs a minute to miss a host, and would send an order to one that has died too.
            let has_living = members.iter().any(|member| member.id != *host && member.up_boot().is_some());
            let targets = members.into_iter().filter(|member| !has_living || member.up_boot().is_some());
            Some(targets.map(Host::compute_id).collect())
        })
    }

    pub(super) async fn restore(&self, work: &EvacuateWork) -> Outcome<bool> {
        self.nova.restore(&self.evacuation(work), self.poll_deadline()).await
    }

    pub(super) async fn fault(&self, work: &EvacuateWork) -> Outcome<Option<String>> {
        self.nova.fault(&self.evacuation(work), FAULT_DEADLINE).await
    }

    pub(super) async fn last_heartbeat(&self, host: &HostId) -> Outcome<String> {
        self.nova.last_heartbeat(&self.name(host), self.poll_deadline()).await
    }

    pub(super) async fn reconcile(
        &self,
        work: &ServiceWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> Outcome<ServiceState> {
        let mut work = ServiceWork { host: self.name(&work.host), ..work.clone() };
        if let DesiredService::StandsIn { aggregates_of: Some(dead) } = &mut work.duty {
            *dead = self.name(dead);
        }
        self.nova.reconcile(&work, send_deadline, deadline).await
    }

    pub(super) async fn condition(&self, work: &RestartWork) -> Outcome<Condition> {
        let may_be_in_error = self.shared.replica.read(|state| {
            state.is_switched_on(&work.host, RecoverySwitch::RestartInstancesInErrorState)
                && !state.may_have_server_elsewhere(&work.host, work.restart.instance)
        });
        if may_be_in_error {
            return self.nova.condition_also_in_error(&self.restart(work), self.poll_deadline()).await;
        }
        self.nova.condition(&self.restart(work), self.poll_deadline()).await
    }

    pub(super) async fn own_attempts(&self, work: &RestartWork) -> Outcome<Option<u32>> {
        self.nova.own_attempts(&self.restart(work), self.poll_deadline()).await
    }

    pub(super) async fn remedy(
        &self,
        work: &RestartWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> CallOutcome {
        match self.allowed_targets(&work.host) {
            Some(hosts) => self.nova.remedy_among(&self.restart(work), &hosts, send_deadline, deadline).await,
            None => self.nova.remedy(&self.restart(work), send_deadline, deadline).await,
        }
    }

    fn restart(&self, work: &RestartWork) -> RestartWork {
        RestartWork { host: self.name(&work.host), ..work.clone() }
    }

    fn poll_deadline(&self) -> Duration {
        POLL_DEADLINE + self.slack()
    }

    fn evacuation(&self, work: &EvacuateWork) -> EvacuateWork {
        EvacuateWork { host: self.name(&work.host), ..work.clone() }
    }

    fn name(&self, host: &HostId) -> HostId {
        self.shared.replica.read(|state| state.host(host).map_or_else(|| host.clone(), Host::compute_id))
    }
}
