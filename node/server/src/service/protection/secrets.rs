//! Checks that this controller's cluster key opens the stored secrets. A wrong key would otherwise show only when a
//! fence or a recovery needs one of them.

use std::time::Duration;

use quorumfence_node_core::environment::Environment;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::sealed::{describe_unreadable, sealed_values};
use crate::service::Node;

/// A check opens every definition, so it is repeated only this often while all is well.
const INTERVAL: Duration = Duration::from_secs(600);

/// The same after a failed check, so that a repair soon shows.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(15);

/// How often it looks whether this controller has got another key.
const KEY_POLL: Duration = Duration::from_secs(1);

/// Never returns.
pub(super) async fn follow<E: Environment>(node: &Node<E>) {
    loop {
        let keys = node.cluster_key.clone();
        let checked_key = keys.id();
        let values = node.controller.replica().read(sealed_values);
        let has_values = !values.is_empty();
        let check = spawn_blocking(move || describe_unreadable(&values, &keys)).await;
        let unreadable = check.unwrap_or_else(|error| Some(format!("the stored secrets: {error}")));
        let interval = match unreadable {
            Some(_) => INTERVAL_AFTER_FAILURE,
            None if has_values => INTERVAL,
            // The key is not tested yet.
            None => KEY_POLL,
        };
        node.assessor.observer.note_unreadable_secrets(unreadable);
        let due = Instant::now() + interval;
        while Instant::now() < due && node.cluster_key.id() == checked_key {
            sleep(KEY_POLL).await;
        }
    }
}
