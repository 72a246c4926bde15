//! A stall at each point, for the worlds that have them.

use quorumfence_raft::Point;

/// Returns the lines of a script that let the first task which comes by each point stand there for a moment, on each of three
/// controllers and so many hosts. What is put to the test is that it stands there.
pub(crate) fn everywhere(from: &str, hosts: u8) -> String {
    let stalls = Point::ALL.iter().flat_map(|point| {
        let (node, count) = if point.is_of_agents() { ("host host", hosts) } else { ("controller ", 3) };
        (1..=count).map(move |number| format!("{from} {node}{number} stall {point} 100ms\n"))
    });
    stalls.collect()
}
