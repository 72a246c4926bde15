//! The addresses of Ceph fencing as a model: one guest, whose client may use any address of its host.
//!
//! [`super::blocklist`] has the orders and their timing. Here the host is listed in one step. A client that the guest
//! opens unreported either has the agent's address, or takes the image's lock before the recovery.

use std::collections::BTreeSet;

use stateright::{Model, Property};

use super::blocklist::ONE_WRITER;
use super::verdict::{self, Verdict};

/// What must always hold beside [`ONE_WRITER`].
pub const NO_BYSTANDER: &str = "no address is listed that another host can take over";

/// A rule of the protocol that is taken away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weakening {
    /// The agent's address is taken for the guest's.
    AssumesAgentsAddress,
    /// Only the guest's client is listed, although the host can open another.
    OmitsAgentsAddress,
    /// A guest whose client was never seen is recovered.
    RecoversUnseen,
    /// An address is forgotten when its watch times out.
    ForgetsWatcher,
    /// An address that can move is listed.
    ListsMovable,
    /// The target does not look at the image's lock.
    IgnoresLock,
}

impl Weakening {
    /// All of them, each with what breaks without its rule.
    pub const ALL: &[(Self, &str)] = &[
        (Self::AssumesAgentsAddress, ONE_WRITER),
        (Self::OmitsAgentsAddress, ONE_WRITER),
        (Self::RecoversUnseen, ONE_WRITER),
        (Self::ForgetsWatcher, ONE_WRITER),
        (Self::ListsMovable, NO_BYSTANDER),
        (Self::IgnoresLock, ONE_WRITER),
    ];
}

/// Checks the protocol, or a weakened one.
pub fn check(weakening: Option<Weakening>) -> Verdict {
    verdict::check(Protocol(weakening))
}

struct Protocol(Option<Weakening>);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Address {
    #[default]
    Agents,
    Second,
    Movable,
}

const ADDRESSES: [Address; 3] = [Address::Agents, Address::Second, Address::Movable];

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    /// The address of the old copy's client.
    client: Address,
    watches: bool,
    lock: Option<Address>,
    /// The addresses that the log has for the guest; `None` while its client was never seen.
    reported: Option<BTreeSet<Address>>,
    /// The entries; `None` before the fence.
    listed: Option<BTreeSet<Address>>,
    is_recovered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    WatchEndsOrReturns,
    Report,
    ReopenUnreported(Address),
    List,
    Recover,
}

impl Protocol {
    fn has(&self, weakening: Weakening) -> bool {
        self.0 == Some(weakening)
    }

    fn report(&self, world: &mut World) {
        if world.watches {
            let address = if self.has(Weakening::AssumesAgentsAddress) { Address::Agents } else { world.client };
            world.reported.get_or_insert_default().insert(address);
        } else if self.has(Weakening::ForgetsWatcher) && world.reported.is_some() {
            world.reported = Some(BTreeSet::new());
        }
    }

    fn entries(&self, world: &World) -> BTreeSet<Address> {
        let mut entries = world.reported.clone().unwrap_or_default();
        if !self.has(Weakening::OmitsAgentsAddress) {
            entries.insert(Address::Agents);
        }
        if !self.has(Weakening::ListsMovable) {
            entries.remove(&Address::Movable);
        }
        entries
    }

    fn may_recover(&self, world: &World) -> bool {
        let Some(listed) = &world.listed else { return false };
        if world.lock.is_some_and(|holder| !listed.contains(&holder)) && !self.has(Weakening::IgnoresLock) {
            return false;
        }
        match &world.reported {
            Some(addresses) => addresses.is_subset(listed),
            None => self.has(Weakening::RecoversUnseen),
        }
    }
}

impl Model for Protocol {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        ADDRESSES.map(|client| World { client, watches: true, ..World::default() }).into()
    }

    fn actions(&self, _: &World, steps: &mut Vec<Step>) {
        steps.extend([Step::WatchEndsOrReturns, Step::Report, Step::List, Step::Recover]);
        steps.extend(ADDRESSES.map(Step::ReopenUnreported));
    }

    fn next_state(&self, last: &World, step: Step) -> Option<World> {
        let mut world = last.clone();
        match step {
            Step::WatchEndsOrReturns => world.watches = !world.watches,
            Step::Report if world.listed.is_none() => self.report(&mut world),
            Step::ReopenUnreported(Address::Agents) => world.client = Address::Agents,
            Step::ReopenUnreported(address) if !world.is_recovered => {
                world.client = address;
                world.lock = Some(address);
            }
            Step::List => world.listed = Some(self.entries(&world)),
            Step::Recover if self.may_recover(&world) => world.is_recovered = true,
            Step::Report | Step::ReopenUnreported(_) | Step::Recover => return None,
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn is_listed(world: &World, address: Address) -> bool {
            world.listed.as_ref().is_some_and(|listed| listed.contains(&address))
        }
        vec![
            Property::always(ONE_WRITER, |_, world: &World| !world.is_recovered || is_listed(world, world.client)),
            Property::always(NO_BYSTANDER, |_, world: &World| !is_listed(world, Address::Movable)),
            Property::sometimes("a guest at a second address is recovered", |_, world: &World| {
                world.is_recovered && world.client == Address::Second
            }),
        ]
    }
}
