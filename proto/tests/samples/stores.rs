//! Guests' storage.

use std::sync::Arc;

use quorumfence_machine::{
    Added, CephPool, Change, Event, GuestDetails, HostDetails, HostEvent, MonitorEvent, NetworkDisk, PolicyChange,
    Record, Segment, SegmentPatch, StorageReport, Store, StoreIdentities, StoreReading, StoreStatus,
};

use super::{INSTANCE, host};

fn stores() -> [Store; 5] {
    let pool = CephPool {
        pool: "vms".into(),
        namespace: "team".into(),
        monitors: vec!["mon:3300".into()],
        config: "/etc/ceph/a.conf".into(),
        user: "libvirt".into(),
        secret: "name".into(),
    };
    [
        Store::Ceph(pool),
        Store::Server { protocol: "iscsi".into(), addresses: vec!["san:3260".into()] },
        Store::Folder { path: "/srv".into(), mount: "nas:/vm on /srv".into() },
        Store::Device("/dev/a".into()),
        Store::Device("/dev/b".into()),
    ]
}

pub(super) fn changes() -> [Change; 4] {
    ["off", "/srv/beats", "rados:vms", "rados:nova@vms"].map(|place| {
        let patch =
            SegmentPatch { storage_heartbeat: Some(place.parse().expect("a place")), ..SegmentPatch::default() };
        Change::Policy(PolicyChange::Segment { segment: Segment::default().id, patch })
    })
}

pub(super) fn events() -> [Event; 3] {
    let events = [
        MonitorEvent::StoreFailed { store: "folder /srv".into(), reason: "why".into() },
        MonitorEvent::StoreRecovered("folder /srv".into()),
        MonitorEvent::IoErrors { guest: "db".into(), disk: "virtio-disk0".into() },
    ];
    events.map(|what| Event::HostChanged { host: host(), what: HostEvent::Monitor(what) })
}

fn report() -> StorageReport {
    let statuses = [
        StoreStatus::Reached,
        StoreStatus::ReadOnly,
        StoreStatus::Unchecked,
        StoreStatus::Missing,
        StoreStatus::Failed,
    ];
    let readings = statuses.map(|status| StoreReading {
        status,
        identity: "what".into(),
        problem: "why".into(),
        client_address: "192.0.2.1".into(),
    });
    StorageReport {
        ceph: Added::default(),
        stores: stores().into_iter().zip(readings).collect(),
        io_errors: [(INSTANCE, "virtio-disk0".into())].into(),
        lock_waits: [INSTANCE].into(),
        shared_links: [("rados:vms".into(), "eno1".into())].into(),
    }
}

pub(super) fn records(older: &[Record]) -> Vec<Record> {
    let mut records = super::crashes::records(older);
    let [Record::Instance(guest), Record::Host(host)] = &mut records[..] else { panic!("a guest and a host") };
    let [store, ..] = stores();
    *guest.tracking.stores = StoreIdentities([(store.clone(), "what".into())].into());
    let network_disks = Added(vec![NetworkDisk { store, image: "db".into(), is_written: true }]);
    *guest.details = Some(Arc::new(GuestDetails { network_disks, ..GuestDetails::default() }));
    let details = HostDetails { storage: Added(Some(report())), ..HostDetails::default() };
    *host.agent.as_mut().expect("it has an agent").details = Some(Arc::new(details));
    let mut segment = Segment::default();
    *segment.policy.storage_heartbeat = "rados:vms".parse().expect("a place");
    records.push(Record::Segment(segment));
    records
}
