//! Cloud interfaces: evacuation, opt-in tags, compute services and restarts.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{
    Aggregate, CutOffMove, Ending, EvacuateWork, HostId, InstanceId, NovaInstance, Outcome, Refusal, RestartEnding,
    RestartWork, Rules, ServiceState, ServiceWork, SurveyWork, TagsWork, TargetAttempt, Token,
};

/// A cloud that moves its instances away from a fenced host itself, as OpenStack Nova does.
///
/// ```text
///  take_down       force the host's compute service down               once for each intent in the log
///  survey          list the host's instances                           any number of times
///  poll            read an instance's host and evacuation status       any number of times
///  evacuate        move an instance                                    once for each intent in the log
///  restore         give a moved instance its earlier state             any number of times
///  last_heartbeat  read when the compute service last reported         any number of times
/// ```
///
/// Every method MUST return within its deadline. A request with a [`SendDeadline`] MUST NOT be sent after it, and MUST
/// NOT be sent twice: the cloud carries out every call, even two for one instance.
pub trait Evacuator: Send + Sync + 'static {
    /// Forces a host's compute service down. The host MUST be proven dead, and the caller MUST have an intent in the
    /// log, which sets the send deadline.
    fn take_down(
        &self,
        work: &SurveyWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<()>> + Send;

    /// Lists the instances of a host. Changes nothing.
    fn survey(&self, work: &SurveyWork, deadline: Duration) -> impl Future<Output = Outcome<Vec<NovaInstance>>> + Send;

    /// Reads where an instance is. Changes nothing.
    fn poll(&self, work: &EvacuateWork, deadline: Duration) -> impl Future<Output = Outcome<EvacuationStatus>> + Send;

    /// Evacuates an instance to `to`, or to a host of the cloud's choice. NOT idempotent: the caller MUST have an
    /// intent in the log, which sets the send deadline, and have seen the instance untouched since.
    fn evacuate(
        &self,
        work: &EvacuateWork,
        to: Option<&HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> impl Future<Output = CallOutcome> + Send;

    /// Like [`Self::evacuate`], to one of these hosts that the cloud's scheduler accepts. Where no safe call can name a
    /// host, the cloud chooses among all.
    fn evacuate_among(
        &self,
        work: &EvacuateWork,
        _hosts: &BTreeSet<HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> impl Future<Output = CallOutcome> + Send {
        self.evacuate(work, None, send_deadline, deadline)
    }

    /// Takes the next step towards the state that a moved instance had before, and returns whether it has that state.
    fn restore(&self, work: &EvacuateWork, deadline: Duration) -> impl Future<Output = Outcome<bool>> + Send;

    /// Reads whether the failure of its host has cut a migration of an instance off. Changes nothing.
    fn cut_off(
        &self,
        _work: &EvacuateWork,
        _rules: &Rules,
        _deadline: Duration,
    ) -> impl Future<Output = Outcome<Option<CutOffMove>>> + Send {
        std::future::ready(Outcome::Refused(Refusal::Unsupported))
    }

    /// Lists the host aggregates, for the choice of a reserved host in place of this one. Changes nothing.
    fn aggregates(&self, _host: &HostId, _deadline: Duration) -> impl Future<Output = Outcome<Vec<Aggregate>>> + Send {
        std::future::ready(Outcome::Refused(Refusal::Unsupported))
    }

    /// Returns the time to add to the deadline of an operation while the cloud answers slowly.
    fn slack(&self) -> Duration;

    /// Reads the cloud's message about an instance's last fault. It is for display only.
    fn fault(&self, work: &EvacuateWork, deadline: Duration) -> impl Future<Output = Outcome<Option<String>>> + Send;

    /// Returns the time of a compute service's last heartbeat, as opaque text that changes with that time.
    fn last_heartbeat(&self, host: &HostId, deadline: Duration) -> impl Future<Output = Outcome<String>> + Send;
}

/// Reads the tags with which owners opt their instances in to evacuation.
pub trait Consent: Send + Sync + 'static {
    /// Reads whether an instance's tags ask for its evacuation under these rules. Changes nothing.
    ///
    /// It MUST return within the deadline, and MUST NOT answer yes or no if the deciding tag could not be read. An
    /// instance that was deleted or has moved counts as yes; the next poll detects that.
    fn takes_part(
        &self,
        work: &TagsWork,
        rules: &Rules,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<bool>> + Send;
}

/// Says whether the cloud wants an instance on a host.
pub trait Locator: Send + Sync + 'static {
    /// Reads where an instance belongs, seen from one host. Changes nothing, and MUST return within the deadline.
    ///
    /// It MUST NOT answer [`Whereabouts::Elsewhere`] if the guest that ran on this host when it was called may be the
    /// cloud's own: that guest is then stopped.
    fn locate(
        &self,
        instance: InstanceId,
        host: &HostId,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<Whereabouts>> + Send;
}

/// Where the cloud has an instance, seen from one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Whereabouts {
    /// On this host, or on its way there.
    Here,
    /// On this other host.
    Elsewhere(HostId),
    /// It is deleted or on no host, it is being evacuated, or a move has failed midway.
    Unsettled,
}

/// Controls which live hosts the cloud schedules instances on.
pub trait ComputeServices: Send + Sync + 'static {
    /// Brings a compute service to its desired state, and returns the result. Idempotent.
    ///
    /// The caller MUST have an intent in the log, which sets the send deadline. It MUST NOT force a host down, nor mark
    /// it up before the evacuated instances are removed there. It MUST return within the deadline, and `Unknown` if a
    /// change that it sent was not answered.
    fn reconcile(
        &self,
        work: &ServiceWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<ServiceState>> + Send;
}

/// Restarts instances that crashed on a live host. Every method MUST return within its deadline.
pub trait Restarter: Send + Sync + 'static {
    /// Reads what an instance needs, and what was done to it since the restart's mark. Changes nothing.
    fn condition(&self, work: &RestartWork, deadline: Duration) -> impl Future<Output = Outcome<Condition>> + Send;

    /// Requests the restart's remedy. NOT idempotent: the caller MUST have seen the instance untouched, and have an
    /// intent in the log, which sets the send deadline.
    fn remedy(
        &self,
        work: &RestartWork,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> impl Future<Output = CallOutcome> + Send;

    /// Like [`Self::condition`], but an instance in ERROR may have the remedy too, if no move was tried since it last
    /// ran on its host. The caller MUST know that no other host has it.
    fn condition_also_in_error(
        &self,
        work: &RestartWork,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<Condition>> + Send {
        self.condition(work, deadline)
    }

    /// Reads the number of restart attempts that an instance asks for, if it does. Changes nothing.
    fn own_attempts(
        &self,
        _work: &RestartWork,
        _deadline: Duration,
    ) -> impl Future<Output = Outcome<Option<u32>>> + Send {
        std::future::ready(Outcome::Observed(None))
    }

    /// Like [`Self::remedy`], but a migration goes to one of these hosts.
    fn remedy_among(
        &self,
        work: &RestartWork,
        _hosts: &BTreeSet<HostId>,
        send_deadline: &SendDeadline,
        deadline: Duration,
    ) -> impl Future<Output = CallOutcome> + Send {
        self.remedy(work, send_deadline, deadline)
    }
}

/// The status of a crashed instance. A mark identifies the last action on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// It may have the remedy, and has not had it.
    Untouched { mark: String },
    /// Something is being done to it.
    Busy,
    /// It has booted anew.
    Runs { mark: String },
    /// Nothing more is to be done.
    Ended(RestartEnding),
}

/// The evacuation status of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EvacuationStatus {
    /// Nothing was done for it since the host was fenced.
    Untouched(Disks),
    /// The same, but Nova is still looking for the target of a live migration that cannot succeed. An evacuation would
    /// take over that migration's record, and fail if the migration failed meanwhile.
    MigrationPending(Disks),
    /// It is being moved.
    Moving,
    /// It is being moved, and this target has taken the order.
    Arriving(TargetAttempt),
    /// Its evacuation ended.
    Ended(Ending),
}

/// What an evacuation would do to an instance's local disks (rule 33 in deploy/docs/safety.md).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disks {
    /// It has none, or is moved only with them.
    Kept,
    /// They may be recreated, which its owner allows.
    GivenUp,
    /// They may be recreated, and its owner has withdrawn consent since the survey. It MUST NOT be moved.
    WantedBack,
}

/// The outcome of a call that must not be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallOutcome {
    /// It was accepted.
    Taken,
    /// It was rejected, and had no effect.
    Refused(Refusal),
    /// It was not sent, and cannot arrive later.
    NotSent,
    /// It may have arrived, or may still arrive.
    Unknown,
}

/// Limits when a request may be sent. It is checked after connecting, right before the first byte.
#[derive(Clone)]
pub struct SendDeadline {
    lasts: Arc<dyn Fn() -> bool + Send + Sync>,
    /// The fencing token that authorizes the request, if any.
    pub(crate) token: Option<Token>,
}

impl SendDeadline {
    /// Returns a deadline that expires when `lasts` returns false.
    pub fn new(lasts: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { lasts: Arc::new(lasts), token: None }
    }

    /// Returns the same deadline with a fencing token attached.
    pub(crate) fn under(&self, token: Token) -> Self {
        Self { token: Some(token), ..self.clone() }
    }

    /// Returns whether the request may still be sent.
    pub fn lasts(&self) -> bool {
        (self.lasts)()
    }
}

/// A deadline that never expires, or that has expired already.
impl From<bool> for SendDeadline {
    fn from(lasts: bool) -> Self {
        Self::new(move || lasts)
    }
}

impl fmt::Debug for SendDeadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leave").field(&self.lasts()).finish()
    }
}
