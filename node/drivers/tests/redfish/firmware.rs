//! Firmware that is sloppy, wrong about the power, or changed since the enrolment.

use serde_json::json;

use crate::peers::{Peer, Setup, TIMEOUT, order_within, prove};

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn flaws_in_what_fencing_does_not_need_are_ignored() {
    for habits in [
        json!({ "replace": { "AssetTag": "STRAY" } }),
        json!({ "listed": "action_info", "faults": { "action_info": 404 } }),
    ] {
        let bmc = Peer::redfish_mock(habits).await;
        assert!(prove(&Setup::of("redfish", &bmc).enrol().await.device(), order_within(TIMEOUT)).await.ordered);
    }
}
