//! Measures the planner on generated fleets: its speed, and how often it parks a guest that would fit.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_types, reason = "it measures by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumfence_machine::{
    Added, AgentFacts, BootId, Destination, Enrolment, GuestDetails, GuestFile, Host, HostDetails, HostId, HostState,
    Instance, InstanceId, InstanceState, LogIndex, Need, PlacementRule, Record, Resource, RuleKind, RuleRecord,
    Segment, State, StateKind, Token, tolerances, what_if,
};

const HOST_GIB: u64 = 256;
const MOUNT: &str = "nas:/vm on /srv/vm";

/// Sizes of guests in GiB, each with its share in percent.
const SIZES: [(u64, u64); 6] = [(2, 15), (4, 30), (8, 25), (16, 15), (32, 10), (64, 5)];

struct Random(u64);

impl Random {
    fn size(&mut self) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let mut sizes = SIZES.iter().flat_map(|(size, share)| (0..*share).map(|_| *size));
        sizes.nth((self.0 >> 33) as usize % 100).unwrap()
    }

    /// Returns guests that fill a host up to a share of its memory.
    fn filling(&mut self, percent: u64) -> Vec<u64> {
        let mut left = HOST_GIB * percent / 100;
        let sizes = (0..200).map(|_| self.size());
        sizes.filter(|size| left.checked_sub(*size).map(|rest| left = rest).is_some()).collect()
    }
}

fn main() {
    let mut random = Random(1);
    for hosts in [200, 2000] {
        let guests = Vec::from_iter((0..hosts).map(|_| Vec::from_iter((0..10).map(|_| random.size()))));
        time("roomy", &guests, |load| load.max(HOST_GIB));
        // Each host has at most 40 GiB free but every fiftieth, so that no bound proves much.
        time("tight", &guests, |load| if load % 100 == 0 { load + 160 } else { load + load % 41 });
        time("full", &guests, |load| load);
    }
    for (hosts, percent) in [(3, 50), (3, 60), (5, 70), (8, 80)] {
        let (mut recoverable, mut parking) = (0, 0);
        for _ in 0..2000 {
            let guests = Vec::from_iter((0..hosts).map(|_| random.filling(percent)));
            let state = fleet(&guests, |_| HOST_GIB, false);
            for lost in (0..hosts).filter(|lost| is_recoverable(&guests, *lost)) {
                recoverable += 1;
                parking += usize::from(parks(&state, lost));
            }
        }
        println!("{hosts} hosts, {percent} % full: {parking} of {recoverable} recoverable losses park a guest");
    }
}

fn time(label: &str, guests: &[Vec<u64>], memory: fn(u64) -> u64) {
    let state = fleet(guests, memory, true);
    let mut times = Vec::from_iter((0..50).map(|lost| timed(|| parks(&state, lost)).1));
    times.sort();
    let (tolerance, all) = timed(|| tolerances(&state, &BTreeSet::new()).into_values().next().unwrap());
    let bound = if tolerance.is_exact { "" } else { "at least " };
    println!(
        "{} hosts, {label}: one loss {:.1?} (median), {:.1?} (worst); {bound}{} may be lost, found in {all:.2?}",
        guests.len(),
        times[25],
        times[49],
        tolerance.capacity.losses
    );
    let rack = BTreeSet::from_iter((0..40).map(name));
    println!("  the loss of 40 hosts at once: {:.2?}", timed(|| what_if(&state, &rack)).1);
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let began = Instant::now();
    (work(), began.elapsed())
}

fn parks(state: &State, lost: usize) -> bool {
    let losses = what_if(state, &[name(lost)].into());
    losses[0].guests.iter().any(|(_, to)| matches!(to, Some(Destination::Parked(_))))
}

/// Largest first is exact here, because each size divides the next.
fn is_recoverable(guests: &[Vec<u64>], lost: usize) -> bool {
    let others = (0..guests.len()).filter(|host| *host != lost);
    let mut free = Vec::from_iter(others.map(|host| HOST_GIB - guests[host].iter().sum::<u64>()));
    let mut displaced = guests[lost].clone();
    displaced.sort_unstable();
    displaced.iter().rev().all(|size| free.iter_mut().find(|free| **free >= *size).map(|free| *free -= size).is_some())
}

fn name(host: usize) -> HostId {
    format!("host{host:04}").parse().unwrap()
}

fn id(host: usize, place: usize) -> InstanceId {
    InstanceId((host as u128 * 1000 + place as u128).to_le_bytes())
}

/// `memory` gives a host's GiB by those of its guests. With rules, a guest of each host is kept from one of the next.
fn fleet(guests: &[Vec<u64>], memory: fn(u64) -> u64, has_rules: bool) -> State {
    let mut records = vec![Record::Segment(Segment::default())];
    for (number, sizes) in guests.iter().enumerate() {
        records.push(Record::Host(host(number, memory(sizes.iter().sum()))));
        records.extend(sizes.iter().enumerate().map(|(place, size)| Record::Instance(guest(number, place, *size))));
        if has_rules && number % 2 == 1 {
            let guests = [id(number - 1, 0), id(number, 0)].into();
            let id = format!("pair{number}").parse().unwrap();
            let rule = PlacementRule { id, guests, kind: RuleKind::Apart(None), is_hard: number % 4 == 1 };
            records.push(Record::Rule(RuleRecord { rule, gate: Default::default() }));
        }
    }
    State::from_records(records)
}

fn host(number: usize, gib: u64) -> Host {
    let boot = BootId([1; 16]);
    let mut details = HostDetails::default();
    details.offer(Resource::Mount, [MOUNT.into()]);
    details.offer(Resource::Network, (0..20).map(|vlan| format!("vlan{vlan}")));
    let agent = AgentFacts {
        boot,
        boot_at: LogIndex(1),
        system_uuid: None,
        memory_mib: gib << 10,
        running: Default::default(),
        moving: Default::default(),
        brought: Default::default(),
        ran_before: Default::default(),
        came_before: Default::default(),
        cannot_refuse: false,
        listed: Default::default(),
        as_of: None,
        list_at: LogIndex(1),
        heard_again_at: LogIndex(0),
        earlier: Vec::new(),
        details: Added(Some(Arc::new(details))),
    };
    let segment = Segment::default().id;
    Host {
        id: name(number),
        agent_joined: true,
        enrolment: Some(Enrolment {
            segment,
            ping: None,
            health: None,
            levels: Vec::new(),
            more_probes: Added::default(),
        }),
        agent: Some(agent),
        maintenance: None,
        state: HostState::Up { boot },
        votes: Default::default(),
        label: Default::default(),
        service: Default::default(),
        life: Added::default(),
    }
}

fn guest(host: usize, place: usize, gib: u64) -> Instance {
    let guest_name = format!("guest-{host}-{place}");
    let path = format!("/srv/vm/{guest_name}.qcow2");
    let details = GuestDetails {
        files: vec![GuestFile { kind: StateKind::Disk, path, mount: MOUNT.into(), is_remote: true }],
        needs: vec![Need { resource: Resource::Network, name: format!("vlan{}", (host + place) % 20) }],
        ..GuestDetails::default()
    };
    Instance {
        id: id(host, place),
        name: guest_name,
        ha_enabled: true,
        priority: 500,
        memory_mib: gib << 10,
        definition: "".into(),
        owner: name(host),
        token: Token(LogIndex(1)),
        state: InstanceState::Running,
        seen_as_of: None,
        left_at: None,
        started_at: None,
        recovery: None,
        may_have_died: None,
        details: Added(Some(Arc::new(details))),
        tracking: Added::default(),
    }
}
