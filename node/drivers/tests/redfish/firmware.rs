//! Firmware that is sloppy, wrong about the power, or changed since the enrolment.

use quorumfence_drivers::fencing::sequence::{OffOrder, read_off_twice};
use quorumfence_drivers::order::{DeviceNotes, FenceDevice};
use quorumfence_machine::{Doubt, Outcome, Power};
use serde_json::{Value, json};

use crate::enrolled;
use crate::peers::{Peer, SHORT_TIMEOUT, Setup, TIMEOUT, USER, fence, order_within, prove};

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

fn to(path: &str) -> Value {
    json!({ "@odata.id": format!("/redfish/v1{path}") })
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_off_that_the_chassis_contradicts_gets_the_order_and_counts_only_when_both_agree() {
    let replace = json!({ "PowerState": "Off", "Links": { "Chassis": [to("/Chassis/1")] } });
    let habits = |chassis: Value| json!({ "replace": replace, "resources": { "/Chassis/1": chassis } });
    let (bmc, setup) = enrolled(habits(json!({ "PowerState": "truth" }))).await;
    let device = setup.device();
    let order = OffOrder { settle: SHORT_TIMEOUT, ..order_within(TIMEOUT) };
    assert_eq!(read_off_twice(&device, order).await, Outcome::Unknown(Doubt::Ambiguous));
    assert!(prove(&device, order).await.ordered);
    assert_eq!(bmc.truth(), Power::Off);

    bmc.habits(habits(json!({ "PowerState": "On" })));
    assert_eq!(fence(&device, order).await, Outcome::Unknown(Doubt::NoEffect));
    assert!(!prove(&setup.option("check_chassis", "no").device(), order).await.ordered);
    bmc.habits(habits(json!({ "PowerState": "On", "ChassisType": "Enclosure" })));
    assert!(!prove(&device, order).await.ordered);
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn an_account_that_may_not_switch_is_found_at_enrolment_and_later() {
    let ilo = json!({ "Hpe": { "Privileges": { "VirtualPowerAndResetPriv": true } } });
    for (mut account, may_switch) in [
        (json!({ "RoleId": "Operator" }), Some(true)),
        (json!({ "RoleId": "ReadOnly" }), Some(false)),
        (json!({ "RoleId": "ReadOnly", "Oem": ilo }), Some(true)),
        (json!({ "RoleId": "Own", "Links": { "Role": to("/Roles/Own") } }), Some(false)),
        (json!({ "RoleId": "Own" }), None),
    ] {
        account["UserName"] = USER.into();
        let resources = json!({
            "/AccountService": { "Accounts": to("/Accounts") },
            "/Accounts": { "Members": [to("/Accounts/1"), to("/Accounts/2")] },
            "/Accounts/2": account,
            "/Roles/Own": { "AssignedPrivileges": ["Login"] },
        });
        let (_bmc, setup) = enrolled(json!({ "resources": resources })).await;
        assert_eq!(inspected(&setup).await.may_switch, may_switch, "{account}");
        assert_eq!(setup.discover().await.is_err(), may_switch == Some(false), "{account}");
        assert!(setup.option("check_role", "no").discover().await.is_ok());
    }
}

async fn inspected(setup: &Setup) -> DeviceNotes {
    let device = setup.device();
    let order = OffOrder { inspects: true, ..order_within(TIMEOUT) };
    assert_eq!(read_off_twice(&device, order).await, Outcome::Observed(Power::On));
    device.notes()
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn fitted_power_supplies_are_counted_by_either_schema() {
    let [fitted, absent] = ["Enabled", "Absent"].map(|state| json!({ "Status": { "State": state } }));
    for (chassis, count) in [(json!({ "Power": to("/Power") }), 2), (json!({ "PowerSubsystem": to("/Subsystem") }), 1)]
    {
        let resources = json!({
            "/Chassis/1": chassis,
            "/Power": { "PowerSupplies": [fitted, fitted, absent] },
            "/Subsystem": { "PowerSupplies": to("/Supplies") },
            "/Supplies": { "Members": [to("/Supplies/1"), to("/Supplies/2")] },
            "/Supplies/1": fitted,
            "/Supplies/2": absent,
        });
        let replace = json!({ "Links": { "Chassis": [to("/Chassis/1")] } });
        let (_bmc, setup) = enrolled(json!({ "replace": replace, "resources": resources })).await;
        assert_eq!(inspected(&setup).await.power_supplies, Some(count));
    }
}

#[tokio::test]
#[ignore = "needs the device simulators"]
async fn the_other_login_method_and_moved_links_are_tried() {
    for (habits, option, stored) in [
        (json!({ "slots": 0 }), "auth", "session"),
        (json!({ "sessions": "absent" }), "auth", "session"),
        (json!({ "basic": false }), "auth", "basic"),
        (json!({ "basic": false }), "sessions", "/redfish/v1/Sessions"),
        (json!({}), "system", "/redfish/v1/Systems/Old"),
    ] {
        let (bmc, setup) = enrolled(habits).await;
        let device = setup.option(option, stored).device();
        device.vary_login();
        prove(&device, order_within(TIMEOUT)).await;
        assert_eq!(bmc.truth(), Power::Off, "{option}={stored}");
    }
}
