//! Ceph fencing as a model: one host, its entry, and orders that arrive late or never while leaders change.
//!
//! The log's part is described here. An order arrives before its permit is quiet, or never.

use stateright::{Model, Property};

use super::verdict::{self, Verdict};

const PERMITS_MAX: u8 = 5;

/// What must always hold.
pub const ONE_WRITER: &str = "the old guest cannot write once it is recovered";
/// Likewise.
pub const ADMITTED_WRITES: &str = "a host that counts as alive is not blocklisted";

/// A rule of the protocol that is taken away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weakening {
    /// An order that was sent is a proof, without reading the entry back.
    DoesNotReadBack,
    /// The entry is removed while the fenced boot may run.
    RemovesEarly,
    /// The host counts as alive again while an order may be on its way.
    ClearsBeforeQuiet,
    /// A paused fence goes on while its removal may be on its way.
    AddsBeforeQuiet,
}

impl Weakening {
    /// All of them, each with what breaks without its rule.
    pub const ALL: [(Self, &str); 4] = [
        (Self::DoesNotReadBack, ONE_WRITER),
        (Self::RemovesEarly, ONE_WRITER),
        (Self::ClearsBeforeQuiet, ADMITTED_WRITES),
        (Self::AddsBeforeQuiet, ONE_WRITER),
    ];
}

/// Checks the protocol, or a weakened one.
pub fn check(weakening: Option<Weakening>) -> Verdict {
    verdict::check(Protocol(weakening))
}

struct Protocol(Option<Weakening>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Fencing,
    Paused,
    Proven,
    Obsolete,
    /// Withdrawn, or admitted again.
    Alive,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct World {
    stage: Stage,
    permits: u8,
    /// Orders on their way, from any leader.
    adds: u8,
    removals: u8,
    /// What the executor of the last permit has read since; older readings are refused.
    reading: Option<bool>,
    is_listed: bool,
    old_boot_runs: bool,
    is_recovered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    PermitAdd,
    PermitRemoval,
    AddArrives,
    RemovalArrives,
    /// Every permit has become quiet.
    Wait,
    Read,
    CommitReading,
    PauseOrResume,
    BootEnds,
    LogBootEnd,
}

impl Protocol {
    fn has(&self, weakening: Weakening) -> bool {
        self.0 == Some(weakening)
    }

    fn is_quiet(&self, world: &World) -> bool {
        world.adds + world.removals == 0 || self.has(Weakening::ClearsBeforeQuiet)
    }

    fn permit(&self, world: &mut World, adds: bool) -> Option<()> {
        let is_allowed = if adds {
            world.stage == Stage::Fencing && (world.removals == 0 || self.has(Weakening::AddsBeforeQuiet))
        } else {
            matches!(world.stage, Stage::Paused | Stage::Obsolete) && self.is_quiet(world)
        };
        (is_allowed && world.permits < PERMITS_MAX).then_some(())?;
        world.permits += 1;
        *if adds { &mut world.adds } else { &mut world.removals } += 1;
        world.reading = (adds && self.has(Weakening::DoesNotReadBack)).then_some(true);
        Some(())
    }

    /// An executor reads after its own removal, or after the permits before it have become quiet.
    fn read(&self, world: &mut World) -> Option<()> {
        let may_read = if world.stage == Stage::Fencing {
            world.removals == 0 || self.has(Weakening::AddsBeforeQuiet)
        } else {
            self.is_quiet(world)
        };
        world.reading = Some(may_read.then_some(world.is_listed)?);
        Some(())
    }
}

impl Model for Protocol {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            stage: Stage::Fencing,
            permits: 0,
            adds: 0,
            removals: 0,
            reading: None,
            is_listed: false,
            old_boot_runs: true,
            is_recovered: false,
        }]
    }

    fn actions(&self, _: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::PermitAdd, Step::PermitRemoval, Step::AddArrives, Step::RemovalArrives, Step::Wait]);
        steps.extend([Step::Read, Step::CommitReading, Step::PauseOrResume, Step::BootEnds, Step::LogBootEnd]);
    }

    fn next_state(&self, last: &World, step: Step) -> Option<World> {
        let mut world = last.clone();
        match (step, world.stage) {
            (Step::PermitAdd | Step::PermitRemoval, _) => self.permit(&mut world, step == Step::PermitAdd)?,
            (Step::AddArrives, _) => (world.adds, world.is_listed) = (world.adds.checked_sub(1)?, true),
            (Step::RemovalArrives, _) => (world.removals, world.is_listed) = (world.removals.checked_sub(1)?, false),
            (Step::Wait, _) => (world.adds, world.removals) = (0, 0),
            (Step::Read, _) => self.read(&mut world)?,
            (Step::CommitReading, stage) => match (stage, world.reading.take()?) {
                (Stage::Fencing | Stage::Paused, true) => (world.stage, world.is_recovered) = (Stage::Proven, true),
                (Stage::Paused | Stage::Obsolete, false) => world.stage = Stage::Alive,
                _ => {}
            },
            // The attempt of another goal is abandoned.
            (Step::PauseOrResume, Stage::Fencing) => (world.stage, world.reading) = (Stage::Paused, None),
            (Step::PauseOrResume, Stage::Paused) => (world.stage, world.reading) = (Stage::Fencing, None),
            (Step::BootEnds, _) => world.old_boot_runs = false,
            (Step::LogBootEnd, Stage::Proven) if !world.old_boot_runs || self.has(Weakening::RemovesEarly) => {
                (world.stage, world.reading) = (Stage::Obsolete, None);
            }
            (Step::PauseOrResume | Step::LogBootEnd, _) => return None,
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONE_WRITER, |_, world: &World| {
                !world.is_recovered || !world.old_boot_runs || world.is_listed
            }),
            Property::always(ADMITTED_WRITES, |_, world: &World| world.stage != Stage::Alive || !world.is_listed),
            Property::sometimes("a fenced host is admitted", |_, world: &World| {
                world.is_recovered && world.stage == Stage::Alive
            }),
            Property::sometimes("an ordered fence is withdrawn", |_, world: &World| {
                world.permits > 0 && !world.is_recovered && world.stage == Stage::Alive
            }),
        ]
    }
}
