//! Whether a server is sure to find room while the other servers of its host compete for it.
//!
//! Nova takes the servers in any order, and its weighers may choose any host that has room. So a server is sure of a place
//! only if the others could not fill all of its candidates, however they were spread.
//!
//! All amounts are lists with one number for each resource that the server needs. Invariant: the answer may be a needless
//! no, and is never a wrong yes.

/// `rooms` are the free amounts of the hosts that have room for the server now.
pub(super) fn is_sure_of_room(need: &[u64], rivals: &[Vec<u64>], rooms: &[Vec<u64>]) -> bool {
    // For each room: the fewest rivals that would leave too little of some resource.
    let mut rivals_to_fill = vec![usize::MAX; rooms.len()];
    let mut filled_by_amount = 0;
    for (resource, amount) in need.iter().enumerate() {
        let mut sizes = Vec::from_iter(rivals.iter().map(|rival| rival[resource]));
        sizes.sort_unstable_by(|one, other| other.cmp(one));
        let mut costs = Vec::new();
        for (room, fewest) in rooms.iter().zip(&mut rivals_to_fill) {
            let spare = room[resource].saturating_sub(*amount);
            if let Some(count) = fewest_to_exceed(&sizes, spare) {
                *fewest = count.min(*fewest);
                costs.push(spare + 1);
            }
        }
        filled_by_amount += most_affordable(costs, sizes.iter().sum());
    }
    let costs = rivals_to_fill.into_iter().map(|count| count as u64).collect();
    let filled_by_count = most_affordable(costs, rivals.len() as u64);
    filled_by_amount.min(filled_by_count) < rooms.len()
}

/// Returns how many of the sizes, which are sorted largest first, add up to more than a limit.
fn fewest_to_exceed(sizes: &[u64], limit: u64) -> Option<usize> {
    let mut sum = 0;
    for (index, size) in sizes.iter().enumerate() {
        sum += size;
        if sum > limit {
            return Some(index + 1);
        }
    }
    None
}

/// Returns how many of some costs a budget pays for, at most.
fn most_affordable(mut costs: Vec<u64>, mut budget: u64) -> usize {
    costs.sort_unstable();
    let mut count = 0;
    for cost in costs {
        if cost > budget {
            break;
        }
        budget -= cost;
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn fits(need: &[u64], room: &[u64]) -> bool {
        need.iter().zip(room).all(|(need, free)| need <= free)
    }

    /// Tries every way to put each rival into a room that takes it, or nowhere.
    fn always_finds_room(need: &[u64], rivals: &[Vec<u64>], rooms: &[Vec<u64>]) -> bool {
        let Some((rival, others)) = rivals.split_first() else { return rooms.iter().any(|room| fits(need, room)) };
        let after_taking = |index: usize| {
            let mut left = rooms.to_vec();
            left[index].iter_mut().zip(rival).for_each(|(free, taken)| *free -= taken);
            always_finds_room(need, others, &left)
        };
        always_finds_room(need, others, rooms)
            && (0..rooms.len()).filter(|at| fits(rival, &rooms[*at])).all(after_taking)
    }

    proptest! {
        #[test]
        fn a_yes_holds_however_the_rivals_are_spread(
            need in prop::collection::vec(1..4_u64, 2),
            rivals in prop::collection::vec(prop::collection::vec(0..5_u64, 2), 0..6),
            rooms in prop::collection::vec(prop::collection::vec(3..10_u64, 2), 0..4),
        ) {
            prop_assert!(!is_sure_of_room(&need, &rivals, &rooms) || always_finds_room(&need, &rivals, &rooms));
        }
    }

    #[test]
    fn equal_servers_may_fill_their_hosts_to_the_brim() {
        let is_sure = |rivals| is_sure_of_room(&[2, 4], &vec![vec![2, 4]; rivals], &[vec![4, 8], vec![4, 8]]);
        assert_eq!([3, 4].map(is_sure), [true, false]);
    }

    #[test]
    fn a_large_server_is_sure_unless_the_small_ones_could_spoil_every_gap() {
        let rivals = [vec![vec![30]; 2], vec![vec![1]; 30]].concat();
        assert_eq!([62, 50].map(|free| is_sure_of_room(&[30], &rivals, &vec![vec![free]; 3])), [true, false]);
    }
}
