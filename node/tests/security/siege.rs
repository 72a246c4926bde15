//! Whoever reaches the ports of a cluster cannot stop it from fencing: each attack goes on while a host dies, and the host's
//! instance runs elsewhere in little more time than in peace.
//!
//! The attacks and the cluster share one machine, so the attackers' threads are polite to its scheduler; their requests are
//! not.
//!
//! With millions of requests: `QUORUMFENCE_BLOWS=1000000 ./deploy/cargo.sh test --workspace --test security siege -- --nocapture`.

use std::time::Duration;

use super::attack::{Attack, Siege};
use super::town::{Town, Words};

/// How much longer than in peace a recovery may take. Most of it is for the machine that all share.
const DELAY_MAX: Duration = Duration::from_secs(3);

#[test]
fn no_attack_keeps_a_dead_host_from_its_fence() {
    let mut town = Town::build(2 + Attack::ALL.len(), Words::Usual);
    let peace = town.recover_next();
    println!("in peace: {} ms", peace.as_millis());
    let target = town.target();
    for attack in Attack::ALL {
        let siege = Siege::lay(attack, &target);
        siege.wait_until_it_rages();
        let told = town.lab.run(&["status"]);
        let took = town.recover_next();
        println!("{attack:?}: {} ms, after {} blows", took.as_millis(), siege.blows());
        assert_eq!(told.code, 0, "an operator is let in during {attack:?}: {told:?}");
        assert!(took < peace + DELAY_MAX, "{attack:?} delayed a recovery from {peace:?} to {took:?}");
        siege.lift();
    }
    assert_eq!(town.ended(), Vec::<String>::new(), "every controller lived through it");
}
