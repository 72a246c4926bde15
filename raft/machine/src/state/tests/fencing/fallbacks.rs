//! Ceph fencing and self-fencing. The scenarios under `chaos/scenarios/dark` show them at work.

mod blocklist;
mod watchdog;

use crate::added::Added;
use crate::command::Change;
use crate::event::Event;
use crate::fallback::{FallbackStep, FencingPatch, ceph_identity};
use crate::guest::HostDetails;
use crate::id::ControllerId;
use crate::lifecycle::HostStep;
use crate::location::{PolicyChange, SegmentPatch};
use crate::openstack::servers::ServerList;
use crate::reply::Rejected;
use crate::segment::Segment;
use crate::state::Host;
use crate::state::tests::hosts::lifecycle::lead;
use crate::state::tests::rig::{Rig, boot, host, instance, operator};
use crate::store::{CephPool, StorageReport, Store, StoreReading};
use crate::time::Millis;
use crate::token::LogIndex;
use crate::version::Version;

const FSID: &str = "0a1b2c3d-0000-4000-8000-00000000abcd";

fn rig_at(version: Version) -> Rig {
    let mut rig = Rig::green();
    rig.ok(Change::ClusterUpgrade { to: version });
    rig
}

fn first(rig: &Rig) -> &Host {
    rig.state.host(&host(1)).unwrap()
}

/// Returns the host as if its agent had listed these servers of Nova.
fn with_servers(host: &Host, servers: ServerList) -> Host {
    let mut host = host.clone();
    let details = &mut *host.agent.as_mut().unwrap().details;
    let others = HostDetails::clone(details.as_ref().unwrap());
    *details = Some(HostDetails { servers: Added(Some(servers)), ..others }.into());
    host
}

fn step(step: FallbackStep) -> Change {
    Change::Host { host: host(1), step: HostStep::Fallback(step) }
}

fn advance(rig: &mut Rig) -> Vec<Event> {
    let applied = rig.apply(step(FallbackStep::Advance));
    applied.reply.unwrap();
    applied.events
}

fn opt_in(fencing: FencingPatch) -> Change {
    let patch = SegmentPatch { fencing: Added(fencing), ..SegmentPatch::default() };
    Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })
}

fn ceph_fencing() -> Change {
    opt_in(FencingPatch { ceph: FSID.parse().ok(), ..FencingPatch::default() })
}

fn report_address(rig: &mut Rig, number: u8, fsid: &str, address: &str) {
    let reading = StoreReading { client_address: address.into(), ..StoreReading::identified(ceph_identity(fsid)) };
    let stores = [(Store::Ceph(CephPool::default()), reading)].into();
    let storage = Added(Some(StorageReport { stores, ..StorageReport::default() }));
    let mut report = Rig::list(number, &[number]);
    *report.details = Some(HostDetails { storage, ..HostDetails::default() }.into());
    rig.ok(Change::AgentReport { host: host(number), report });
}

fn addresses(rig: &Rig, number: u8) -> Result<Vec<String>, String> {
    rig.state.blockable_addresses(rig.state.host(&host(number)).unwrap()).map(Vec::from_iter)
}

#[test]
fn an_opt_in_needs_the_version_and_a_lease_of_several_renewals() {
    assert!(matches!(Rig::green().refused(ceph_fencing()), Rejected::NeedsVersion { .. }));
    let short = opt_in(FencingPatch { lease: Some(Millis(10_000)), ..FencingPatch::default() });
    assert!(Rig::green().upgraded().refused(short).to_string().contains("from 20 s to 30 min"));
}

#[test]
fn version_5_blocks_every_address_of_the_agent_and_none_that_is_shared_or_in_another_cluster() {
    let mut rig = rig_at(Version(5));
    rig.ok(ceph_fencing());
    assert!(addresses(&rig, 1).unwrap_err().contains("has reported no address"));
    report_address(&mut rig, 1, FSID, "192.0.2.1");
    report_address(&mut rig, 1, FSID, "192.0.2.9");
    assert_eq!(addresses(&rig, 1).unwrap(), ["192.0.2.1", "192.0.2.9"]);
    report_address(&mut rig, 2, FSID, "192.0.2.1");
    assert!(addresses(&rig, 1).unwrap_err().contains("by the same address, 192.0.2.1"));
    report_address(&mut rig, 3, "another", "192.0.2.3");
    assert!(addresses(&rig, 3).unwrap_err().contains("it uses Ceph cluster another"));
}

#[test]
fn a_host_without_a_lease_is_not_proven_by_one_and_a_drill_needs_the_opt_in() {
    let mut rig = Rig::green().upgraded();
    let step = |number, step| Change::Host { host: host(number), step: HostStep::Fallback(step) };
    rig.decide(1);
    let epoch = LogIndex(1);
    assert_eq!(rig.refused(step(1, FallbackStep::Expire { epoch })), Rejected::NoParent(epoch));
    rig.by = operator();
    assert!(rig.refused(step(2, FallbackStep::Drill)).to_string().contains("its segment has no self-fencing"));
}
