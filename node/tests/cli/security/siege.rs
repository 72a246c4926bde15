//! Recovery under denial of service: a host dies during each attack, and its instance is recovered with little delay.
//!
//! The attacks and the cluster share one machine, so the attackers' threads run at low priority.
//!
//! With millions of requests: `QUORUMFENCE_BLOWS=1000000 ./deploy/cargo.sh test --workspace --test cli security::siege -- --nocapture`.

use std::time::Duration;

use super::attack::{Attack, RunningAttack};
use super::town::{TestCluster, Verbosity};

/// Allowed extra recovery time under attack. Most of it covers contention on the shared machine.
const DELAY_MAX: Duration = Duration::from_secs(3);

#[test]
#[ignore = "needs ipmi_sim"]
fn no_attack_keeps_a_dead_host_from_its_fence() {
    let mut town = TestCluster::build(2 + Attack::ALL.len(), Verbosity::Usual);
    let peace = town.recover_next();
    println!("in peace: {} ms", peace.as_millis());
    let target = town.target();
    for attack in Attack::ALL {
        let siege = RunningAttack::launch(attack, &target);
        siege.wait_until_saturated();
        let told = town.lab.run(&["status"]);
        let took = town.recover_next();
        println!("{attack:?}: {} ms, after {} blows", took.as_millis(), siege.attempts());
        assert_eq!(told.code, 0, "an operator is let in during {attack:?}: {told:?}");
        assert!(took < peace + DELAY_MAX, "{attack:?} delayed a recovery from {peace:?} to {took:?}");
        siege.finish();
    }
    assert_eq!(town.ended(), Vec::<String>::new(), "every controller lived through it");
}
