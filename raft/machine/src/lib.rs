//! The replicated state machine and the policy that decides when a host is fenced and where its guests restart.
//!
//! Everything here takes values and returns values. It never waits, reads a clock, uses randomness, logs or panics on
//! input. The controllers and agents in `node/core` supply the observations and carry out the actions.
//!
//! # Terms
//!
//! | term | meaning |
//! | --- | --- |
//! | controller | A member of the Raft group. The *voters* among the controllers also vote on each host's liveness. |
//! | agent | The service on a hypervisor host. It sends heartbeats and *inventories*, which list the host's guests. |
//! | guest | A virtual machine, stored as an [`Instance`]. Its *owner* is the host that the log assigns it to. |
//! | boot | One run of a host's kernel, named by a [`BootId`]. Only an *admitted* boot is given guests. |
//! | segment | A group of hosts with one policy, within which guests are recovered. |
//! | fence | The process that ends in a [`Proof`] that a boot no longer runs its guests, usually by a power-off. |
//! | permit | One controller's committed, time-limited right to use a host's fencing devices. |
//! | token | The log index of a decision. Orders carry it, so that stale ones can be rejected. |
//!
//! `deploy/docs/glossary.md` has the other terms. Comments cite the promises (S1, L2) and the numbered rules of
//! `deploy/docs/safety.md`. The central one is S2: a guest restarts elsewhere only after a proven fence, or after its
//! host has stopped it and refuses to start it.
//!
//! # From a vote to a recovered guest
//!
//! Four functions drive the cluster. On each voter, [`judge`] turns its own observations into votes. On the leader,
//! [`decide`] proposes the next changes. On every controller, [`State::apply`] checks a committed [`Change`] and
//! applies or rejects it. [`State::work`] lists the outside actions that are due; their results are committed in turn.
//!
//! | change | comes from | is applied in | effect |
//! | --- | --- | --- | --- |
//! | `Votes` | `policy/liveness.rs` | `state/vote.rs` | A majority against a host makes it *lost*. |
//! | `FenceDecide` | `policy/fencing.rs` | `state/fence.rs` | A fence begins, unless a limit holds it back. |
//! | `PermitGrant` | [`Work::Fence`] | `state/fence/permit.rs` | One controller may power the host off. |
//! | `FenceResult` | [`Work::Fence`] | `state/fence.rs` | Off was read twice, so the host is *fenced*. |
//! | `RecoveryPlan` | `policy/recovery.rs` | `state/recovery.rs` | Each guest gets a target, or is *parked*. |
//! | `RecoveryResult` | [`Work::Start`] | `state/recovery.rs` | The guest runs, and the target is its owner. |
//! | `HostAdmit` | `policy/admission.rs` | `state/host.rs` | The fenced host is back in a new boot. |
//!
//! In an OpenStack segment, Nova's evacuation (`state/openstack/`) takes the place of the two recovery steps.
//!
//! # Layers
//!
//! | layer | modules | holds | an edit needs |
//! | --- | --- | --- | --- |
//! | state | `state`, and the modules of its data types | `apply`, and every check and text that it uses | a cluster version, if it changes what an entry does |
//! | policy | `policy`, `agent` | votes, decisions, the planner's search | nothing |
//! | health | `health` | the verdict, the forecast, the words for people | nothing |
//!
//! Each layer uses only those above it in this table. `deploy/check-layers.sh` shows that, by compiling the crate
//! without the later ones. They are not crates, because each layer has released methods of [`State`].
//! `tests/journal/pinned.rs` fails if an edit changes what an entry does under a released cluster version.
//!
//! # Reading order
//!
//! 1. `state.rs`, `command.rs` and `state/apply.rs`: the data, the log's entries, and the handler of each entry.
//! 2. `policy.rs`, and then the files of the table above, from top to bottom.
//! 3. `agent.rs`: the checks that an [`Agent`] makes before it starts or stops a guest.
//! 4. As needed, `state/desired.rs` and `policy/reconciler.rs` for guests that are down on a living host,
//!    `state/guest.rs` for requests and migrations, and `state/lifecycle.rs` for planned stops, power jobs and drills.
//! 5. `health.rs`: the verdict that operators see.
//!
//! The tests in `state/tests/fencing/` and `state/tests/recovery.rs` play these steps one command at a time.

// The state layer.
mod added;
pub mod address;
mod command;
pub mod definitions;
pub mod desired;
mod device;
mod drill;
mod event;
mod fallback;
pub mod file_locks;
mod findings;
mod guest;
mod id;
pub mod incident;
mod integration;
mod key_rotation;
mod lifecycle;
mod location;
mod login;
pub mod mass_failure;
mod monitor;
mod names;
mod openstack;
mod outcome;
mod placement;
mod reaction;
mod reason;
mod reply;
mod segment;
mod state;
mod store;
pub mod switches;
pub mod text;
mod time;
mod token;
mod version;
mod work;

// The policy layer.
#[cfg(not(without = "policy"))]
mod agent;
#[cfg(not(without = "policy"))]
mod policy;

// The health layer.
#[cfg(not(without = "health"))]
pub mod health;

#[cfg(not(without = "exports"))]
mod exports;
#[cfg(not(without = "exports"))]
pub use exports::*;

#[cfg(test)]
mod tests;
