//! Kills all controllers of 5,000 simulated hosts at once, and measures how the site comes back.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use quorumfence_node_demo::bench::hosts::{Fencing, Fleet, Size};
use tokio::time::sleep;

const SIZE: Size = Size { hosts: 5000, instances: 10_000 };

/// Time for the hosts to answer the controllers' questions, and for late votes to show.
const SETTLE: Duration = Duration::from_secs(20);

#[tokio::main]
async fn main() {
    let program = Path::new(env!("CARGO_BIN_EXE_quorumfence"));
    let mut fleet = Fleet::start(program, SIZE, Fencing::Disarmed, |_| ProgressBar::hidden()).await.unwrap();
    sleep(SETTLE).await;
    let term = fleet.term().await.unwrap();
    println!("every agent is answered after: {:.1?}", fleet.restart(&ProgressBar::hidden()).await.unwrap());
    sleep(SETTLE).await;
    println!("elections, of which one is needed: {}", fleet.term().await.unwrap() - term);
    println!("living hosts declared lost: {}", fleet.wrongly_lost().await.unwrap().hosts);
}
