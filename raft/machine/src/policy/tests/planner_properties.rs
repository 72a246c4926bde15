//! The planner against brute force, and the number of hosts that may be lost against real recoveries.

use proptest::collection::vec;
use proptest::prelude::*;

use super::fleet::{FIRST, Fleet, Vm, machine, rack, rule, set, vm};
use crate::guest::Resource;
use crate::id::HostId;
use crate::placement::{LOSSES_MAX, PlacementRule, RuleKind};

/// A host's free memory, rack and whether it has the network.
type HostSpec = (u64, u8, bool);

/// A guest's host, memory, priority and whether it needs the network.
type VmSpec = (u8, u64, u16, bool);

/// A rule's kind, its guests and whether it is hard.
type RuleSpec = (u8, Vec<u8>, bool);

#[derive(Debug, Clone)]
struct Spec(Vec<HostSpec>, Vec<VmSpec>, Vec<RuleSpec>);

fn specs(hosts: std::ops::RangeInclusive<usize>, free_max: u64, guests_max: usize) -> impl Strategy<Value = Spec> {
    let hosts = vec((0..=free_max, 0..3_u8, prop::bool::weighted(0.85)), hosts);
    let vms = vec((any::<u8>(), 1..=9_u64, 0..3_u16, prop::bool::weighted(0.2)), 2..=guests_max);
    let rules = vec((0..4_u8, vec(any::<u8>(), 2..=3), any::<bool>()), 0..=3);
    (hosts, vms, rules).prop_map(|(hosts, vms, rules)| Spec(hosts, vms, rules))
}

impl Spec {
    /// The guests are on the first `used` hosts.
    fn fleet(&self, used: usize) -> Fleet {
        let Self(hosts, vms, rules) = self;
        let used = u8::try_from(used.min(hosts.len())).unwrap();
        let vms = Vec::from_iter(vms.iter().map(|(host, memory, priority, needs_dmz)| {
            let plain = Vm { priority: *priority, ..vm(1 + host % used, *memory) };
            if *needs_dmz { plain.on_dmz() } else { plain }
        }));
        let machines = (1..).zip(hosts).map(|(number, (free, rack, has_dmz))| {
            let load: u64 = vms.iter().filter(|vm| vm.host == number).map(|vm| vm.memory).sum();
            let plain = machine(load + free).in_rack(*rack);
            if *has_dmz { plain.with_dmz() } else { plain }
        });
        let count = u8::try_from(vms.len()).unwrap();
        let mut fleet = Fleet::new(machines.collect(), vms);
        for (number, (kind, guests, is_hard)) in rules.iter().enumerate() {
            let kinds =
                [RuleKind::Apart(None), RuleKind::Apart(Some(rack(0).key)), RuleKind::Together, RuleKind::On(rack(0))];
            let guests = Vec::from_iter(guests.iter().map(|guest| FIRST + guest % count));
            // The log refuses those that contradict each other.
            drop(fleet.rig.apply(set(rule(
                &format!("r{number}"),
                &guests,
                kinds[usize::from(*kind)].clone(),
                *is_hard,
            ))));
        }
        fleet
    }
}

/// Judges arrangements by the description of a fleet alone.
struct Oracle<'a> {
    before: &'a Fleet,
    lost: &'a [u8],
    rules: Vec<PlacementRule>,
}

impl Oracle<'_> {
    fn is_displaced(&self, guest: usize) -> bool {
        self.lost.contains(&self.before.vms[guest].host)
    }

    /// Returns how often displaced guests break soft rules; `None` if they break a hard one, or do not fit.
    fn breaches(&self, places: &[u8]) -> Option<usize> {
        let Fleet { machines, vms, .. } = self.before;
        let machine = |guest: usize| &machines[usize::from(places[guest] - 1)];
        for guest in (0..vms.len()).filter(|guest| places[*guest] != 0 && self.is_displaced(*guest)) {
            let load: u64 =
                (0..vms.len()).filter(|other| places[*other] == places[guest]).map(|other| vms[other].memory).sum();
            let has_network =
                vms[guest].details.needs.is_empty() || machine(guest).details.has(Resource::Network, "dmz");
            (has_network && load <= machine(guest).memory && !self.lost.contains(&places[guest])).then_some(())?;
        }
        self.rules.iter().try_fold(0, |sum, rule| {
            let running = Vec::from_iter(
                rule.guests.iter().map(|id| usize::from(id.0[0] - FIRST)).filter(|guest| places[*guest] != 0),
            );
            let mut breaches = 0;
            for (place, one) in running.iter().copied().enumerate() {
                breaches += usize::from(
                    matches!(rule.kind, RuleKind::On(_)) && self.is_displaced(one) && machine(one).rack != Some(0),
                );
                for other in
                    running[..place].iter().copied().filter(|other| self.is_displaced(one) || self.is_displaced(*other))
                {
                    breaches += usize::from(match rule.kind {
                        RuleKind::Apart(None) => places[one] == places[other],
                        RuleKind::Apart(Some(_)) => machine(one).rack == machine(other).rack,
                        RuleKind::Together => places[one] != places[other],
                        RuleKind::On(_) | RuleKind::After(_) => false,
                    });
                }
            }
            (breaches == 0 || !rule.is_hard).then_some(sum + breaches)
        })
    }

    /// Returns the fewest breaches of all arrangements in which these displaced guests run; `None` if there is none.
    fn best(&self, guests: &[usize]) -> Option<usize> {
        let staying = self.before.vms.iter().map(|vm| if self.lost.contains(&vm.host) { 0 } else { vm.host });
        self.extend(&mut Vec::from_iter(staying), guests)
    }

    fn extend(&self, places: &mut Vec<u8>, guests: &[usize]) -> Option<usize> {
        let breaches = self.breaches(places)?;
        let Some((guest, rest)) = guests.split_first() else { return Some(breaches) };
        let mut best = None;
        for host in self.before.numbers() {
            places[*guest] = host;
            best = best.into_iter().chain(self.extend(places, rest)).min();
            places[*guest] = 0;
            if best == Some(breaches) {
                break;
            }
        }
        best
    }
}

/// Returns a way to lose `count` hosts, in groups that die at once, that parks a guest.
fn parking_loss(fleet: &Fleet, count: usize) -> Option<Vec<Vec<u8>>> {
    let alive = Vec::from_iter(fleet.numbers().filter(|number| !fleet.silent.contains(number)));
    (1..1_u32 << alive.len()).filter(|set| set.count_ones() as usize <= count).find_map(|set| {
        let group = Vec::from_iter((0..alive.len()).filter(|bit| set >> bit & 1 == 1).map(|bit| alive[bit]));
        let mut after = fleet.clone();
        after.kill(&group);
        after.recover();
        let rest = if after.has_parked() { Vec::new() } else { parking_loss(&after, count - group.len())? };
        Some([vec![group], rest].concat())
    })
}

fn numbers(hosts: &[HostId]) -> Vec<u8> {
    hosts.iter().map(|host| host.as_str()[4..].parse().unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn planner_places_all_guests_whenever_possible_and_respects_priorities(
        spec in specs(3..=5, 16, 10),
        used in 1..=4_usize,
        lost in prop::sample::select(vec![vec![1], vec![1, 2]]),
    ) {
        let before = spec.fleet(used);
        let mut after = before.clone();
        after.kill(&lost);
        after.recover();
        let places = after.places();
        let oracle = Oracle { before: &before, lost: &lost, rules: before.rig.state.rules().cloned().collect() };
        let displaced = Vec::from_iter((0..places.len()).filter(|guest| oracle.is_displaced(*guest)));
        let (parked, placed): (Vec<usize>, Vec<usize>) = displaced.iter().partition(|guest| places[**guest] == 0);
        prop_assert_eq!(parked.is_empty(), oracle.best(&displaced).is_some());
        prop_assert!(oracle.breaches(&places).is_some(), "{:?} does not fit, or breaks a hard rule", places);
        prop_assert_eq!(oracle.breaches(&places), oracle.best(&placed), "{:?} breaks more soft rules than it must", places);
        for guest in parked {
            let rivals = placed.iter().copied().filter(|other| before.vms[*other].priority >= before.vms[guest].priority);
            prop_assert_eq!(oracle.best(&Vec::from_iter(rivals.chain([guest]))), None, "guest {} could run", guest);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn tolerated_number_of_host_losses_is_exact_for_simultaneous_and_successive_deaths(spec in specs(3..=5, 36, 10)) {
        let mut fleet = spec.fleet(5);
        let tolerance = fleet.tolerance();
        prop_assert!(tolerance.is_exact);
        prop_assert_eq!(parking_loss(&fleet, tolerance.capacity.losses), None, "{:?}", tolerance);
        let limit = tolerance.limit.unwrap();
        prop_assert_eq!(limit.lost.concat().len(), tolerance.capacity.losses + 1);
        for group in &limit.lost {
            fleet.kill(&numbers(group));
            fleet.recover();
        }
        prop_assert!(fleet.has_parked(), "{}", limit);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(30))]

    #[test]
    fn lower_bound_on_tolerated_losses_holds_for_random_deaths(
        spec in specs(16..=24, 30, 60),
        deaths in vec((any::<u8>(), any::<bool>()), LOSSES_MAX),
    ) {
        let mut fleet = spec.fleet(24);
        let losses = fleet.tolerance().capacity.losses;
        for (choice, is_recovered_first) in &deaths[..losses] {
            let alive = Vec::from_iter(fleet.numbers().filter(|number| !fleet.silent.contains(number)));
            if *is_recovered_first {
                fleet.recover();
            }
            fleet.kill(&[alive[usize::from(*choice) % alive.len()]]);
        }
        fleet.recover();
        prop_assert!(!fleet.has_parked(), "{} losses", losses);
    }
}
