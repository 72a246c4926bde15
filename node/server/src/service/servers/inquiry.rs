//! Paces the forecast's questions to the cloud.
//!
//! Each controller asks for itself, and has an equal share of one budget. The list of servers counts against that share
//! too, but never waits for it.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_drivers::hypervisor::nova::Nova;
use quorumfence_drivers::hypervisor::nova::capacity::Inquirer;
use quorumfence_node_core::environment::Environment;
use tokio::time::{Instant, sleep, sleep_until};

use super::wait_for_nova_segment;
use crate::service::Node;

/// All controllers together send one request in this time, on average.
const TIME_PER_REQUEST: Duration = Duration::from_millis(500);

/// A controller that has asked little may use its unused share of this much time at once.
const SAVINGS_MAX: Duration = Duration::from_secs(60);

/// While no question is due, this is how soon a new kind of server is noticed.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// Never returns.
pub(super) async fn follow<E: Environment>(node: &Node<E>, nova: Arc<Nova>) {
    let mut inquirer = Inquirer::new(Arc::clone(&nova));
    let mut counted = 0;
    // The time at which the requests so far would have ended, had each taken its share of the budget.
    let mut paid_until = Instant::now();
    loop {
        wait_for_nova_segment(node).await;
        let details = Arc::clone(&node.servers.borrow().details);
        match inquirer.ask_next(&details).await {
            Some(answers) => node.servers.send_modify(|copy| copy.answers = answers),
            None => sleep(IDLE_INTERVAL).await,
        }

        let sent: u64 = nova.traffic().values().map(|requests| requests.count).sum();
        let raft = node.controller.replica().status();
        let shares = (sent - counted) * (raft.voters.len() + raft.learners.len()) as u64;
        counted = sent;
        paid_until = paid_until.max(Instant::now()) + TIME_PER_REQUEST * u32::try_from(shares).unwrap_or(u32::MAX);
        if let Some(turn) = paid_until.checked_sub(SAVINGS_MAX) {
            sleep_until(turn).await;
        }
    }
}
