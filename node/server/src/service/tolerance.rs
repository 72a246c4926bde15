//! Keeps up to date how many hosts each segment may lose. That takes up to seconds, so it runs in the background on a
//! copy of the state, and `status`, the metrics and the console read the last result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{SegmentId, State, Tolerance, tolerances};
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
        let down = node.assessor.latest().unusable_targets.clone();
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
