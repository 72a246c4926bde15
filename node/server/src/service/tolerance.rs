//! Keeps up to date how many hosts each segment may lose. That takes up to seconds, so it runs in the background on a
//! copy of the state, and `status`, the metrics and the console read the last result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Host, Segment, SegmentId, State, Tolerance, tolerances};
use quorumfence_node_client::view::tolerance::Losses;
use quorumfence_node_core::environment::Environment;
use tokio::time::{Instant, sleep};

use super::Node;

/// It looks for changes this often, and works for at most a twentieth of the time.
const INTERVAL: Duration = Duration::from_millis(200);
const DUTY: u32 = 20;

/// The last result for each libvirt segment.
pub type Tolerances = Arc<BTreeMap<SegmentId, Tolerance>>;

/// Never returns.
pub(crate) async fn follow<E: Environment>(node: Arc<Node<E>>) {
    let mut basis = None;
    loop {
        let applied = *node.controller.replica().applied().borrow();
        let down = node.controller.hypervisors_down();
        let began = Instant::now();
        if basis.replace((applied, down.clone())) != basis {
            let controller = node.controller.clone();
            let found =
                tokio::task::spawn_blocking(move || tolerances(&controller.replica().read(State::clone), &down)).await;
            match found {
                Ok(found) => drop(node.tolerances.send_replace(Arc::new(found))),
                Err(error) => {
                    tracing::error!(%error, "cannot tell how many hosts may be lost");
                    node.tolerances.send_replace(Arc::default());
                }
            }
        }
        sleep(INTERVAL.max(began.elapsed() * DUTY)).await;
    }
}

/// Returns how many hosts each segment that has any may lose, by its room and by its minimum healthy share. A libvirt
/// segment is left out until it has a result.
pub(crate) fn losses<'a>(state: &'a State, tolerances: &Tolerances) -> Vec<(&'a Segment, Losses)> {
    let mut members: BTreeMap<&SegmentId, Vec<&Host>> = BTreeMap::new();
    for (segment, host) in state.hosts().filter_map(|host| Some((host.segment()?, host))) {
        members.entry(segment).or_default().push(host);
    }
    let of_segments = state.segments().filter_map(|segment| {
        let allowed = segment.losses_allowed(members.remove(&segment.id)?, state.version());
        if segment.platform.is_nova() {
            let count = if segment.is_enabled() { allowed } else { 0 };
            return Some((segment, Losses { count, is_exact: true, limit: String::new() }));
        }
        Some((segment, Losses::of(segment, tolerances.get(&segment.id)?, allowed)))
    });
    of_segments.collect()
}
