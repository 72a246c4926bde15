//! The `redfish` driver against sushy-emulator, and against a mock with the habits of vendors.
//!
//! They need `openssl`, and sushy-tools (`fixtures/install-devices.sh`). `fixtures/redfish/mock_bmc.py` lists the habits.

mod bad_answers;
mod certificates;
mod conformance;
mod discovery;
mod firmware;
mod orders;
#[path = "../peers/mod.rs"]
mod peers;
mod sessions;

use serde_json::{Value, json};

use self::peers::{Peer, Setup, eventually};

/// Returns a mock that was enrolled while it was well, and has the habits from then on. Its logs are empty.
async fn enrolled(habits: Value) -> (Peer, Setup) {
    let bmc = Peer::redfish_mock(json!({})).await;
    let setup = Setup::of("redfish", &bmc).enrol().await;
    no_session_stays_open(&bmc).await;
    bmc.habits(habits);
    for log in ["requests", "logins"] {
        bmc.write(log, "");
    }
    (bmc, setup)
}

/// Returns how many requests of a kind the mock has received.
fn requests(bmc: &Peer, kind: &str) -> usize {
    bmc.lines("requests").iter().filter(|line| line.split(' ').next() == Some(kind)).count()
}

async fn no_session_stays_open(bmc: &Peer) {
    eventually("every session is closed", || bmc.read("sessions") == "0").await;
}
