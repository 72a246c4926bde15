//! What is asked of whoever keeps the instances of a fenced host, and moves them itself.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{
    Ending, EvacuateWork, HostId, NovaInstance, Outcome, Refusal, RestartEnding, RestartWork, Rules, ServiceState,
    ServiceWork, SurveyWork, TagsWork, Token,
};

/// A cloud that moves its instances away from a fenced host itself, as OpenStack Nova does.
///
/// ```text
///  take_down  have it take the host for down                                      once for each intent in the log
///  survey     list what it has there                                              any number of times
///  look       where an instance is, and what became of its last evacuation        any number of times
///  evacuate   have it moved                                                       once for each intent in the log
///  heard      when the host's compute service spoke last                          any number of times
/// ```
///
/// Every method MUST return within its deadline. What needs a [`Leave`] MUST NOT be sent once that has ended, and MUST NOT be sent
/// twice: every call is carried out, also two for one instance.
pub trait Evacuator: Send + Sync + 'static {
    /// Has it take a host for down. The host MUST be proven dead, and whoever calls MUST have an intent in the log, which gives
    /// `leave`.
    fn take_down(
        &self,
        work: &SurveyWork,
        leave: &Leave,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<()>> + Send;

    /// Lists the instances of a host. Changes nothing.
    fn survey(&self, work: &SurveyWork, deadline: Duration) -> impl Future<Output = Outcome<Vec<NovaInstance>>> + Send;

    /// Reads where an instance is. Changes nothing.
    fn look(&self, work: &EvacuateWork, deadline: Duration) -> impl Future<Output = Outcome<Sight>> + Send;

    /// Has an instance moved. NOT idempotent: whoever calls MUST have an intent in the log, which gives `leave`, and have seen the
    /// instance untouched since. It goes to the host `to`, or where the cloud likes.
    fn evacuate(
        &self,
        work: &EvacuateWork,
        to: Option<&HostId>,
        leave: &Leave,
        deadline: Duration,
    ) -> impl Future<Output = Called> + Send;

    /// Reads what went wrong with an instance last, in the cloud's words. They are for people, and nothing is decided by them.
    fn fault(&self, work: &EvacuateWork, deadline: Duration) -> impl Future<Output = Outcome<Option<String>>> + Send;

    /// Returns when a host's compute service spoke last, in words that differ whenever the moment does.
    fn heard(&self, host: &HostId, deadline: Duration) -> impl Future<Output = Outcome<String>> + Send;
}

/// The same cloud, as far as owners say there which instances are to be moved.
pub trait Consent: Send + Sync + 'static {
    /// Reads whether an instance's tags ask for its evacuation under these rules. Changes nothing.
    ///
    /// It MUST return within the deadline, and MUST NOT say yes or no where the tag that decides could not be read. Nothing speaks
    /// against one that was deleted or is elsewhere by now: a look tells that.
    fn takes_part(
        &self,
        work: &TagsWork,
        rules: &Rules,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<bool>> + Send;
}

/// The same cloud, as far as it is told which living hosts take instances.
pub trait ComputeServices: Send + Sync + 'static {
    /// Reads a compute service, changes what differs from its duty, and returns what it then is. Idempotent.
    ///
    /// Whoever calls MUST have an intent in the log, which gives `leave`. It MUST NOT take a host for down, nor for up before what was
    /// evacuated is removed there. It MUST return within the deadline, and `Unknown` if a change that it sent was not answered.
    fn tend(
        &self,
        work: &ServiceWork,
        leave: &Leave,
        deadline: Duration,
    ) -> impl Future<Output = Outcome<ServiceState>> + Send;
}

/// The same cloud, as far as it restarts what crashed on a living host. Every method MUST return within its deadline.
pub trait Restarter: Send + Sync + 'static {
    /// Reads what an instance needs, and what was done to it since the restart's mark. Changes nothing.
    fn condition(&self, work: &RestartWork, deadline: Duration) -> impl Future<Output = Outcome<Condition>> + Send;

    /// Asks for the restart's remedy. NOT idempotent: whoever calls MUST have seen the instance untouched, and have an intent in the
    /// log, which gives `leave`.
    fn remedy(&self, work: &RestartWork, leave: &Leave, deadline: Duration) -> impl Future<Output = Called> + Send;
}

/// What is said of an instance that crashed. A mark names the last thing that was done to it.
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

/// What is said of an instance that is to leave a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sight {
    /// Nothing was done for it since the host was fenced.
    Untouched(Disks),
    /// It is being moved.
    Moving,
    /// Its evacuation ended.
    Ended(Ending),
}

/// What a call would do to the disks that an instance has on its host (rule 33).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disks {
    /// It has none, or is moved only with them.
    Kept,
    /// They may begin anew, as its owner allows.
    GivenUp,
    /// They may begin anew, which its owner allowed when the host was listed and allows no more. It MUST NOT be moved.
    WantedBack,
}

/// What came of one call that must not be repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Called {
    /// It was taken.
    Taken,
    /// The answer was no, and nothing was done.
    Refused(Refusal),
    /// It never got there, and will not.
    NotSent,
    /// Nobody knows: it may have got there, or may yet.
    Unknown,
}

/// Whether a request may be sent. It is asked once the connection stands, right before the first byte.
#[derive(Clone)]
pub struct Leave {
    lasts: Arc<dyn Fn() -> bool + Send + Sync>,
    /// The fence that the request rests on, where it does on one.
    pub(crate) token: Option<Token>,
}

impl Leave {
    /// Returns leave for as long as `lasts` says so.
    pub fn new(lasts: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { lasts: Arc::new(lasts), token: None }
    }

    /// Returns the same leave for a request that rests on this fence.
    pub(crate) fn under(&self, token: Token) -> Self {
        Self { token: Some(token), ..self.clone() }
    }

    /// Returns whether the request may still be sent.
    pub fn lasts(&self) -> bool {
        (self.lasts)()
    }
}

impl fmt::Debug for Leave {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Leave").field(&self.lasts()).finish()
    }
}
