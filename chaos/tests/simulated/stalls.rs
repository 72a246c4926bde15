//! A stall at each point, for the worlds that have them.

use std::ops::RangeInclusive;

use quorumfence_raft::Failpoint;

/// Some controllers, and the first hosts.
#[derive(Debug, Clone)]
pub(crate) struct Nodes {
    pub(crate) controllers: RangeInclusive<u8>,
    pub(crate) hosts: u8,
}

/// Returns the lines of a script that let the first task which comes by each point stand there for a moment, on each of
/// the nodes. What is put to the test is that it stands there.
pub(crate) fn everywhere(from: &str, Nodes { controllers, hosts }: Nodes) -> String {
    let stalls = Failpoint::ALL.iter().flat_map(|point| {
        let (node, numbers) =
            if point.is_of_agents() { ("host host", 1..=hosts) } else { ("controller ", controllers.clone()) };
        numbers.map(move |number| format!("{from} {node}{number} stall {point} 100ms\n"))
    });
    stalls.collect()
}
