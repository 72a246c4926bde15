//! Tests that a panic in a loop stops the node and is reported.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorumfence_node_core::sample::host;
use tokio::time::timeout;

use super::fixture::{LATE, World};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_whose_loop_panics_says_so_and_sends_no_heartbeat_any_more() {
    let world = World::with(&["a"], &[]).await;
    world.lab.truth().get_mut(&host("a")).unwrap().driver_panics = true;
    world.lab.truth()[&host("a")].change.notify_one();
    let why = timeout(LATE.into(), world.agents[&host("a")].wait_for_fatal()).await;
    assert_eq!(why.as_deref(), Ok("its loop 'inventory' panicked"));
    world.wait("its line ends", |world| !world.controller.host_health(&host("a")).connected).await;
    world.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_stops_in_order_after_a_panic_that_held_its_board() {
    let world = World::with(&["a"], &[]).await;
    let poison = || {
        let _board = world.controller.shared.local();
        panic!("the test wants it");
    };
    catch_unwind(AssertUnwindSafe(poison)).unwrap_err();
    timeout(LATE.into(), world.controller.wait_for_fatal()).await.expect("no loop goes on with that board");
    world.end().await;
}
