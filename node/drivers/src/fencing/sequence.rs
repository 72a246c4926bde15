//! The off sequence: the only way to a proof that a host's power is off.
//!
//! ```text
//! session 1   identity ─ power ─ Off ────────────────────────────┐
//!                          └──── On ─ permit? ─ power off ─ poll ┤ Off, first time
//! session 2   identity ─ power ─ Off, second time ───────────────┴─▶ OffProof
//! ```
//!
//! A second session, because a session can be stuck with an old answer and a slot can be somebody else's. The identity is
//! compared in both, because an address can move to another machine between them.
//!
//! A lost answer, a busy device or a passing refusal ends its session, and the sequence begins again at the top while
//! there is time. So off is sent again only after the power was read again, and under a permit that is asked for again.
//! Every step gets its whole timeout, however late it begins: a slow device would never finish a shortened one. Further
//! attempts and levels are policy. Time is tokio's, so that a simulated run has simulated time.

mod run;

use std::time::Duration;

use quorumfence_machine::{Device, Doubt, Outcome, Power, Refusal, SystemUuid, Timeouts};

use self::run::{Run, Stop};
use super::identity::same_machine;
use crate::order::{FenceDevice, FenceSession, SendDeadline};

#[doc(hidden)]
pub use self::OffStep as Moment;

/// First pause between two readings while the power goes down. Hard off takes a few milliseconds to seconds.
const POLL_FIRST: Duration = Duration::from_millis(25);

/// Longest pause between two readings. Each pause is half as long again as the one before.
const POLL_MAX: Duration = Duration::from_millis(500);

/// An accepted order without effect is sent again after this long, if the permit still lasts.
const REPEAT_AFTER: Duration = Duration::from_secs(10);

/// What is to be switched or read, and how long that may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffOrder {
    /// The machine that is meant.
    pub expected: Expected,
    /// Time within which orders leave and failed steps are tried again. MUST NOT be longer than what is left of the permit.
    pub deadline: Duration,
    /// Time for opening a session.
    pub login: Duration,
    /// Time for one answer.
    pub answer: Duration,
    /// Time from the first order until the new state must show. It may outlast the permit, since only readings follow.
    pub settle: Duration,
    /// Off counts only after the device has read On and got the order, because it may also mean "unknown".
    pub doubts_off: bool,
    /// A reading also finds out the account's rights and the power supplies.
    pub inspects: bool,
    /// A reading of On also reads the BMC's watchdog timer.
    pub reads_timer: bool,
}

impl OffOrder {
    /// Returns the order for an enrolled device of a host whose agent reports the machine `reported`.
    pub fn of(device: &Device, reported: Option<SystemUuid>, timeouts: Timeouts, deadline: Duration) -> Self {
        let expected = match (Expected::of(device.identity, reported), device.details.bound) {
            (Expected::Contradiction, _) => Expected::Contradiction,
            (_, Some(bound)) => Expected::Named(bound),
            (expected, None) => expected,
        };
        let Timeouts { login, answer, off } = timeouts;
        Self {
            expected,
            deadline,
            login: login.into(),
            answer: answer.into(),
            settle: off.into(),
            doubts_off: false,
            inspects: false,
            reads_timer: false,
        }
    }

    /// Returns an order with one time for each of its limits.
    pub fn within(expected: Expected, time: Duration) -> Self {
        Self {
            expected,
            deadline: time,
            login: time,
            answer: time,
            settle: time,
            doubts_off: false,
            inspects: false,
            reads_timer: false,
        }
    }
}

/// The machine that is meant, as its own firmware names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// No identity is known, so there is nothing to compare.
    Unknown,
    /// The agent read it from SMBIOS; the device has never named one and need not.
    IfNamed(SystemUuid),
    /// The device named it at enrolment. A device that names none is another device, and refused.
    Named(SystemUuid),
    /// The device named one machine at enrolment and the agent runs on another. Every device is refused: the enrolled
    /// one switches the machine that the host has left.
    Contradiction,
}

impl Expected {
    /// Returns what to expect of a device that named `enrolled` at enrolment, of a host whose agent reports `reported`.
    ///
    /// What was enrolled is a fact of that day. A disk that was put into another chassis takes its host along, and from
    /// then on the old chassis' device proves nothing about it.
    pub fn of(enrolled: Option<SystemUuid>, reported: Option<SystemUuid>) -> Self {
        match (enrolled, reported) {
            (Some(enrolled), Some(reported)) if !same_machine(enrolled, reported) => Self::Contradiction,
            (Some(machine), Some(_) | None) => Self::Named(machine),
            (None, Some(machine)) => Self::IfNamed(machine),
            (None, None) => Self::Unknown,
        }
    }

    /// Compares what a device names with what is expected.
    ///
    /// # Errors
    ///
    /// [`Refusal::WrongMachine`] when the device names another machine, or none where one is due, or whatever it names
    /// where nobody can say which machine is meant.
    pub fn compare(self, named: Option<SystemUuid>) -> Result<IdentityCheck, Refusal> {
        match (self, named) {
            (Self::Unknown, _) => Ok(IdentityCheck::NotAsked),
            (Self::IfNamed(_), None) => Ok(IdentityCheck::NotOffered),
            (Self::IfNamed(machine) | Self::Named(machine), Some(named)) if same_machine(named, machine) => {
                Ok(IdentityCheck::Matched)
            }
            (Self::Named(_), None) | (Self::IfNamed(_) | Self::Named(_), Some(_)) | (Self::Contradiction, _) => {
                Err(Refusal::WrongMachine)
            }
        }
    }
}

/// A host's power was read Off twice, in two sessions, and if it had been on, it was ordered off in between.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffProof {
    /// Whether off had to be ordered; false when the host was found off.
    pub ordered: bool,
    /// Whether the device was seen to belong to the right machine.
    pub identity: IdentityCheck,
    /// From the start of the sequence until off was ordered, where it was.
    pub order_sent_after: Option<Duration>,
    /// From the start until Off was read the first time.
    pub first_off_after: Duration,
    /// From the start until Off was read in the second session.
    pub confirmed_after: Duration,
}

/// What comparing identities showed. A difference never gets this far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdentityCheck {
    /// The device named the expected machine.
    Matched,
    /// The device names none.
    NotOffered,
    /// Nothing was expected.
    NotAsked,
}

/// What just happened in a sequence, for the timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::enum_variant_names, reason = "timelines and logs show them by these names")]
pub enum OffStep {
    /// Off is being sent; from here on the host may go off.
    OffSent,
    /// The device accepted the order, which is not off.
    OffAccepted,
    /// Off was read the first time.
    OffRead,
    /// Off was read in a second session.
    OffConfirmed,
}

/// Makes sure that a host is off, and proves it.
///
/// `permit` is called before each order. The driver checks its result once more, right before the order leaves.
/// `progress` receives each step and its time since the start.
pub async fn ensure_off<D: FenceDevice, P: Future<Output: Into<SendDeadline>> + Send>(
    device: &D,
    order: OffOrder,
    mut permit: impl FnMut() -> P + Send,
    mut progress: impl FnMut(OffStep, Duration) + Send,
) -> Outcome<OffProof> {
    let mut run = Run::start(order);
    loop {
        match prove_off(device, &mut run, &mut permit, &mut progress).await {
            Ok(proof) => return Outcome::Observed(proof),
            Err(stop) if run.pause_for_retry(stop).await => {}
            Err(stop) => return stop.into(),
        }
    }
}

/// Powers a host on, unless it is on, and waits until the device says so.
pub async fn ensure_on<D: FenceDevice>(device: &D, order: OffOrder, permit: SendDeadline) -> Outcome<()> {
    let mut run = Run::start(order);
    loop {
        match switch(device, &mut run, Power::On, &mut || std::future::ready(permit.clone()), &mut |_, _| {}).await {
            Ok(()) => return Outcome::Observed(()),
            Err(stop) if run.pause_for_retry(stop).await => {}
            Err(stop) => return stop.into(),
        }
    }
}

/// Reads the power for evidence, and orders nothing: Off only if two sessions in a row read it.
pub async fn read_off_twice<D: FenceDevice>(device: &D, order: OffOrder) -> Outcome<Power> {
    read_timed(device, order).await.0
}

/// The slowest steps that a device completed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Latency {
    pub login: Duration,
    pub answer: Duration,
}

/// As [`read_off_twice`], and measures the device.
pub async fn read_timed<D: FenceDevice>(device: &D, order: OffOrder) -> (Outcome<Power>, Latency) {
    let mut run = Run::start(order);
    loop {
        match read_twice(device, &run).await {
            Ok(power) => return (Outcome::Observed(power), run.latency()),
            Err(stop) if run.pause_for_retry(stop).await => {}
            Err(stop) => return (stop.into(), run.latency()),
        }
    }
}

/// What one session showed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reading {
    /// The machine that the device names, also where it is the wrong one.
    pub named: Option<SystemUuid>,
    /// The power, once the machine was compared.
    pub power: Outcome<Power>,
}

/// Reads identity and power in one session, for display. Proves nothing and orders nothing.
pub async fn read_once<D: FenceDevice>(device: &D, order: OffOrder) -> Reading {
    let (mut run, mut named) = (Run::start(order), None);
    loop {
        match read_named(device, &run, &mut named).await {
            Ok(power) => return Reading { named, power: Outcome::Observed(power) },
            Err(stop) if run.pause_for_retry(stop).await => {}
            Err(stop) => return Reading { named, power: stop.into() },
        }
    }
}

async fn prove_off<D: FenceDevice, P: Future<Output: Into<SendDeadline>> + Send>(
    device: &D,
    run: &mut Run,
    permit: &mut (impl FnMut() -> P + Send),
    progress: &mut (impl FnMut(OffStep, Duration) + Send),
) -> Result<OffProof, Stop> {
    switch(device, run, Power::Off, permit, progress).await?;
    let order_sent_after = run.last_order();
    let first_off_after = run.elapsed();
    progress(OffStep::OffRead, first_off_after);
    let (power, identity) = read_anew(device, run).await?;
    match power {
        Power::Off => {}
        // Somebody switched it on again, or the first reading was wrong. Either way nothing is proven.
        Power::On => return Err(Stop::Unknown(Doubt::Ambiguous)),
    }
    let confirmed_after = run.elapsed();
    progress(OffStep::OffConfirmed, confirmed_after);
    Ok(OffProof { ordered: order_sent_after.is_some(), identity, order_sent_after, first_off_after, confirmed_after })
}

async fn read_twice<D: FenceDevice>(device: &D, run: &Run) -> Result<Power, Stop> {
    let (mut session, _) = open_checked(device, run).await?;
    let first = examine(&mut session, run).await;
    session.close().await;
    match first? {
        Power::On => Ok(Power::On),
        Power::Off => Ok(read_anew(device, run).await?.0),
    }
}

async fn read_named<D: FenceDevice>(device: &D, run: &Run, named: &mut Option<SystemUuid>) -> Result<Power, Stop> {
    let mut session = run.open(device).await?;
    let read = async {
        *named = run.ask(session.identity(run.order.answer)).await?;
        run.order.expected.compare(*named).map_err(Stop::Refused)?;
        examine(&mut session, run).await
    };
    let read = read.await;
    session.close().await;
    read
}

/// Reads the power, and inspects the device if that is wanted. A reading of Off is urgent, so it does not wait for that.
async fn examine<S: FenceSession>(session: &mut S, run: &Run) -> Result<Power, Stop> {
    let power = confirmed_power(session, run).await?;
    if run.order.inspects && power == Power::On {
        session.inspect(run.order.answer).await;
    }
    // Last, so that the reading is fresh when the session ends.
    if run.order.reads_timer && power == Power::On {
        session.read_timer(run.order.answer).await;
    }
    Ok(power)
}

async fn confirmed_power<S: FenceSession>(session: &mut S, run: &Run) -> Result<Power, Stop> {
    let power = run.ask(session.power(run.order.answer)).await?;
    if power == Power::Off {
        run.ask(session.confirm_off(run.order.answer)).await?;
    }
    Ok(power)
}

/// Returns once the wanted state was read in one new session.
async fn switch<D: FenceDevice, P: Future<Output: Into<SendDeadline>> + Send>(
    device: &D,
    run: &mut Run,
    wanted: Power,
    permit: &mut (impl FnMut() -> P + Send),
    progress: &mut (impl FnMut(OffStep, Duration) + Send),
) -> Result<(), Stop> {
    let (mut session, _) = open_checked(device, run).await?;
    let switched = order_and_poll(&mut session, run, wanted, permit, progress).await;
    session.close().await;
    switched
}

async fn order_and_poll<S: FenceSession, P: Future<Output: Into<SendDeadline>> + Send>(
    session: &mut S,
    run: &mut Run,
    wanted: Power,
    permit: &mut (impl FnMut() -> P + Send),
    progress: &mut (impl FnMut(OffStep, Duration) + Send),
) -> Result<(), Stop> {
    let (mut pause, mut next_order) = (POLL_FIRST, Duration::ZERO);
    loop {
        let read = match wanted {
            Power::Off => confirmed_power(session, run).await,
            Power::On => run.ask(session.power(run.order.answer)).await,
        };
        match read {
            Ok(Power::Off) if run.doubts_off() && run.is_accepted() => return Err(Stop::InDoubt),
            Ok(Power::Off) if run.doubts_off() => {}
            Ok(power) if power == wanted => return Ok(()),
            // A machine may hang in a state such as PoweringOff, so that gets the order too.
            Ok(_) | Err(Stop::Unknown(Doubt::Ambiguous)) => {}
            Err(stop) => return Err(stop),
        }
        if run.elapsed() >= next_order {
            next_order = run.elapsed() + REPEAT_AFTER;
            let permit: SendDeadline = if run.may_order() { permit().await.into() } else { false.into() };
            if run.may_order() && permit.lasts() {
                progress(OffStep::OffSent, run.note_order(read.ok()));
                run.send(session, wanted, &permit).await?;
                progress(OffStep::OffAccepted, run.elapsed());
                continue;
            } else if !run.is_accepted() {
                return Err(Stop::Refused(Refusal::PermitEnded));
            }
        }
        run.pause(pause).await.ok_or(Stop::Unknown(Doubt::NoEffect))?;
        pause = POLL_MAX.min(pause * 3 / 2);
    }
}

async fn read_anew<D: FenceDevice>(device: &D, run: &Run) -> Result<(Power, IdentityCheck), Stop> {
    let (mut session, identity) = open_checked(device, run).await?;
    let power = run.ask(session.power(run.order.answer)).await;
    session.close().await;
    Ok((power?, identity))
}

async fn open_checked<D: FenceDevice>(device: &D, run: &Run) -> Result<(D::Session, IdentityCheck), Stop> {
    if run.order.expected == Expected::Contradiction {
        // No answer could change the result, and a silent device must not turn the refusal into `Unknown`.
        return Err(Stop::Refused(Refusal::WrongMachine));
    }
    let mut session = run.open(device).await?;
    if run.order.expected == Expected::Unknown {
        return Ok((session, IdentityCheck::NotAsked));
    }
    let named = run.ask(session.identity(run.order.answer)).await;
    match named.and_then(|named| run.order.expected.compare(named).map_err(Stop::Refused)) {
        Ok(identity) => Ok((session, identity)),
        Err(stop) => {
            session.close().await;
            Err(stop)
        }
    }
}

#[cfg(test)]
mod tests;
