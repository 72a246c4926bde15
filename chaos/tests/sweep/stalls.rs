//! A stall at each point, for the worlds that have them.

use quorumfence_raft::Point;

/// How many there are of each kind, numbered from one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Nodes {
    pub(crate) controllers: u8,
    pub(crate) hosts: u8,
}

/// Returns the lines of a script that let the first task which comes by each point stand there for a moment, on each of
/// the nodes. What is put to the test is that it stands there.
pub(crate) fn everywhere(from: &str, Nodes { controllers, hosts }: Nodes) -> String {
    let stalls = Point::ALL.iter().flat_map(|point| {
        let (node, count) = if point.is_of_agents() { ("host host", hosts) } else { ("controller ", controllers) };
        (1..=count).map(move |number| format!("{from} {node}{number} stall {point} 100ms\n"))
    });
    stalls.collect()
}
