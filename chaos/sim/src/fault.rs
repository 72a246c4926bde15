//! Faults: everything that the nemesis and a scenario may do to a cluster. Their text form is the script language.
//!
//! Adding a kind here makes every world fail to compile until it handles it.

use std::str::FromStr;

use quorumfence_machine::{ControllerId, HostId, JoinTokenId, Millis, PersonId};
use quorumfence_raft::Failpoint;

pub use gear::{Gear, Levels};
pub use lifecycle::{HostAction, HostDeed, PolicyDeed};
pub use parse::{Error, duration};
pub use placement::{PlacementDeed, Wish};
pub use protection::ProtectionDeed;
pub(crate) use text::Time;

mod gear;
mod lifecycle;
mod parse;
mod placement;
mod protection;
mod tally;
#[cfg(test)]
mod tests;
mod text;

#[doc(hidden)]
pub use self::{Impairment as Weather, OperatorAction as Hands};

/// One thing done to the world.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Something happens to a controller's process or machine.
    Controller(Which, Blow),
    /// A controller's disk changes its behaviour.
    Disk(ControllerId, DiskTrouble),
    /// The wall clock of a controller jumps by so many milliseconds.
    WallClock(ControllerId, i64),
    /// A line of the network is cut, in one direction.
    Cut {
        /// The sender.
        from: Place,
        /// Who does not hear it.
        to: Place,
    },
    /// The line works again.
    Join {
        /// The sender.
        from: Place,
        /// Who hears it again.
        to: Place,
    },
    /// Everything from and to a place is cut.
    Isolate(Place),
    /// The same by a firewall, which tells who calls: connections are reset, and datagrams come back as unreachable. The
    /// simulation tells replicas only; agents and devices wait for their deadlines there.
    Reject(Place),
    /// Everything from and to a place works again.
    Rejoin(Place),
    /// How the whole network behaves.
    Weather(Impairment),
    /// Something happens to a host.
    Host(HostId, HostBlow),
    /// Something happens to a host's agent, boot or second network.
    Lifecycle(HostId, HostAction),
    /// A switch reboots: the places on it are isolated for this long.
    SwitchReboot(Millis, Vec<Place>),
    /// A controller loses or regains the ability to send probes.
    Probes {
        /// The controller; `None` for all.
        of: Option<ControllerId>,
        /// Whether it can send them.
        sendable: bool,
    },
    /// All controllers are too busy to accept agents' connections for this long.
    LateListener(Millis),
    /// How a host's BMC behaves.
    Bmc(HostId, BmcTrouble),
    /// How a host's hypervisor behaves.
    Hypervisor(HostId, HypervisorTrouble),
    /// How OpenStack Nova behaves, where the instances are its.
    Nova(NovaTrouble),
    /// Something happens to an instance by other hands than the product's.
    Instance(String, OperatorAction),
    /// A person does something.
    Operator(Deed),
    /// The members of the group change.
    Member(Member),
    /// A person asks why nothing more is done about a host.
    Explain(HostId),
    /// Everything works again: lines, disks, BMCs, hypervisors; stopped controllers and hosts start.
    Heal,
}

/// One controller, the one that leads, or all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Which {
    /// This one.
    One(ControllerId),
    /// Whoever leads when it happens.
    Leader,
    /// All at once.
    All,
}

/// What happens to a controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Blow {
    /// Its process dies; the kernel keeps what it wrote.
    Kill,
    /// Its power is cut; what was not synced is lost.
    PowerCut,
    /// It starts again from its disk.
    Start,
    /// It does not run for so long, and goes on.
    Pause(Millis),
    /// It is asked for a snapshot.
    Snapshot,
    /// It is asked to hand the leadership over.
    HandOver,
    /// The next of its tasks that comes by a stall point stands there for so long.
    Stall(Failpoint, Millis),
    /// Its process is killed, and its disk is empty from then on.
    Wipe,
    /// Its switch port drops the large messages between it and other controllers, until everything is healed.
    SmallMtu,
    /// Its clock goes back three days, so it accepts no certificate on a new connection until everything is healed.
    WrongDate,
    /// Its firewall drops the connections that this other controller opens, until everything is healed.
    Blocks(ControllerId),
}

/// How a disk behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskTrouble {
    /// It works.
    Works,
    /// Each sync takes so long.
    Slow(Millis),
    /// The next sync fails, and the pages are lost.
    FailSync,
    /// There is no space left.
    Full,
    /// One bit changed on durable storage, in what the disk holds of this kind.
    Flip(Kept),
}

/// What a controller's disk holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kept {
    /// Entries of the log.
    Log,
    /// The vote and the log's borders.
    Meta,
    /// Records of the state.
    Records,
    /// The file of the newest snapshot.
    Snapshot,
}

/// Somewhere on the network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// A controller.
    Controller(ControllerId),
    /// A host.
    Host(HostId),
    /// The BMC of a host.
    Bmc(HostId),
}

/// How the whole network behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Impairment {
    /// Messages that are lost.
    pub loss_percent: u8,
    /// Messages that arrive twice.
    pub duplicate_percent: u8,
    /// The longest delay of a message, beyond the usual.
    pub delay_max: Millis,
}

/// What happens to a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostBlow {
    /// It loses its power.
    PowerCut,
    /// It gets its power back and boots.
    PowerOn,
    /// It loses its power and boots at once, before anybody misses it.
    Reboot,
    /// Its agent does not run for so long, and goes on.
    Freeze(Millis),
    /// Nobody feeds its watchdog any more, which cycles its power so much later.
    Watchdog(Millis),
    /// Its agent starts anew; the host and its instances go on.
    RestartAgent,
    /// The next task of its agent that comes by a stall point stands there for so long.
    Stall(Failpoint, Millis),
}

/// How a BMC behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum BmcTrouble {
    /// It answers and obeys.
    Works,
    /// It answers nothing.
    Silent,
    /// It accepts orders and does nothing.
    Ignores,
    /// It refuses the account.
    RefusesLogin,
    /// It obeys so much later, whether or not somebody waits.
    Late(Millis),
    /// It goes on telling the power that was true when this began.
    Stale,
    /// All its sessions are taken.
    Busy,
    /// It obeys, and the host powers on again by itself so much later.
    PowersBackOn(Millis),
    /// It obeys, and its answer is lost.
    LosesAnswer,
    /// It starts anew where it is told to switch off: it forgets the order, and says nothing for so long.
    Restarts(Millis),
    /// It has too much to do: it says so now and then, loses, repeats and garbles answers, and forgets who is logged in.
    Falters,
    /// Its address is another machine's BMC's.
    Swapped,
    /// Each answer takes so long.
    Slow(Millis),
    /// It reports Off, whatever the power is, and ignores orders.
    SaysOff,
}

/// How a hypervisor behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HypervisorTrouble {
    /// It answers and obeys.
    Works,
    /// It starts and stops nothing, and says so.
    Fails,
    /// It answers nothing and does nothing.
    Hangs,
    /// It obeys, and its answer is lost.
    LosesAnswer,
    /// It obeys so much later, whether or not somebody waits.
    Late(Millis),
    /// It says so much later that it cannot start what it was told to, and lists it meanwhile.
    RefusesLate(Millis),
    /// It obeys, and goes on listing what was true when this began. No nemesis chooses it: S1 rests on true lists.
    Stale,
}

/// How OpenStack Nova behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum NovaTrouble {
    /// It answers and obeys.
    #[default]
    Works,
    /// It answers nothing and does nothing.
    Silent,
    /// It refuses the account.
    RefusesLogin,
    /// It obeys, and the answer to an order is lost.
    LosesAnswer,
    /// An order lies with it for so long before it is taken.
    Late(Millis),
    /// No host takes what it moves.
    Fails,
    /// The guest runs on the other host, and Nova says that it failed.
    StartsAndFails,
    /// The other host gives up before the guest starts.
    FailsMidway,
    /// The other host takes the order, and does not get on with it.
    Stalls,
    /// Owners ask for the start of servers whose host is off. The orders wait until it is back.
    Queues,
    /// Its scheduler is away, so the conductor gives each order up.
    NoScheduler,
    /// Its conductor is away, so orders wait on the message bus.
    NoConductor,
    /// Tenants stop, start, pause, rescue, reboot and migrate their servers. The list of servers lags behind.
    Tenants,
    /// The first server of each of so many hosts joins an anti-affinity group. Nova otherwise goes on as it was.
    Group(u8),
}

/// How the group of controllers changes. Tried until it is done, as a person would.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Member {
    /// Another controller joins and becomes a voter.
    Add,
    /// A voter becomes a learner.
    Demote(ControllerId),
    /// A learner becomes a voter.
    Promote(ControllerId),
    /// A controller leaves for good; its machine is switched off.
    Remove(ControllerId),
}

/// What other hands do to an instance, with a host's own tools.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperatorAction {
    /// It is shut down, or ends by itself.
    End,
    /// It is started on a host.
    Start(HostId),
    /// It is on another host from one moment to the next, whether or not anybody was told.
    Migrate(HostId),
    /// It is moved to a host while it runs, as soon as the log has heard that a copy comes there.
    Move(HostId),
    /// Something that needs defined guests, which only the simulation has.
    Defined(GuestStep),
    /// A tool defines it anew on a host, under another UUID, and starts that for a moment.
    Twin(HostId),
}

/// What a person does.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deed {
    /// Lets the cluster fence.
    Arm,
    /// Stops new fences.
    Disarm,
    /// Stops them for so long.
    DisarmFor(Millis),
    /// Takes a host into maintenance.
    StartMaintenance(HostId),
    /// Takes it out.
    EndMaintenance(HostId),
    /// Looks at a host in the rack, and confirms that it is dead if it has no power.
    ConfirmDead(HostId),
    /// Confirms that a host is dead without looking.
    InsistDead(HostId),
    /// Gives a host other fencing levels.
    Enrol(HostId, Levels),
    /// Changes one of the settings, as a line of TOML says.
    Set(String),
    /// Revokes a join token. That of a host's agent has the host's name.
    RevokeToken(JoinTokenId),
    /// Puts the newest cluster version in force.
    Upgrade,
    /// Retires a controller that was removed.
    Retire(ControllerId),
    /// Lets another operator in.
    LetIn(PersonId),
    /// Revokes what another operator has.
    ShowOut(PersonId),
    /// Brings the next authority, and asks at once to retire the old one.
    Rotate,
    /// Has a monitor report that a host stopped, whether or not it did.
    Report(HostId),
    /// Takes a host into a new segment and back, which leaves it without fencing levels.
    Regroup(HostId),
    /// Sets the segment's overcommit, in percent.
    Overcommit(u32),
    /// Gives an order about one host.
    Host(HostId, HostDeed),
    /// Changes the segment or its location.
    Policy(PolicyDeed),
    /// Sets a rule or a label, or moves the guests of a host.
    Placement(PlacementDeed),
    /// Tests the protection.
    Protection(ProtectionDeed),
}

/// What is done to a defined guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GuestStep {
    /// libvirt-guests saves it, and resumes it at its host's next boot.
    Save,
    /// Its owner tags it as protected.
    OptIn,
    /// Its owner tags it as not protected.
    OptOut,
    /// An operator runs `instance start`.
    RequestStart,
    /// An operator runs `instance stop`.
    RequestStop,
    /// An operator runs `instance forget`.
    Forget,
    /// Its process dies.
    Crash,
    /// It stops answering and doing I/O.
    Hang,
    /// Its guest agent stops answering, and it goes on doing I/O.
    FreezeAgent,
    /// An I/O error pauses it.
    IoError,
    /// It recovers from one of those three by itself.
    Recover,
    /// It writes to its TPM.
    WriteState,
    /// It gets an external snapshot.
    Snapshot,
    /// An operator runs `instance move` for a stopped guest.
    RequestMove,
    /// Somebody begins to migrate it to a host outside the cluster.
    MigrateOut,
    /// Somebody migrates it out of the cluster so quickly that its agent sees only the result.
    SlipOut,
}

impl GuestStep {
    const ALL: [Self; 16] = [
        Self::Save,
        Self::OptIn,
        Self::OptOut,
        Self::RequestStart,
        Self::RequestStop,
        Self::Forget,
        Self::Crash,
        Self::Hang,
        Self::FreezeAgent,
        Self::IoError,
        Self::Recover,
        Self::WriteState,
        Self::Snapshot,
        Self::RequestMove,
        Self::MigrateOut,
        Self::SlipOut,
    ];

    fn word(self) -> &'static str {
        match self {
            Self::Save => "save",
            Self::OptIn => "opt-in",
            Self::OptOut => "opt-out",
            Self::RequestStart => "request-start",
            Self::RequestStop => "request-stop",
            Self::Forget => "forget",
            Self::Crash => "crash",
            Self::Hang => "hang",
            Self::MigrateOut => "migrate-out",
            Self::SlipOut => "slip-out",
            Self::FreezeAgent => "freeze-agent",
            Self::IoError => "io-error",
            Self::Recover => "recover",
            Self::WriteState => "write-state",
            Self::Snapshot => "snapshot",
            Self::RequestMove => "request-move",
        }
    }
}

impl FromStr for Fault {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        parse::fault(text)
    }
}
