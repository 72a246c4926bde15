//! Tests of changing a fencing device's credentials.

use crate::command::Change;
use crate::device::Device;
use crate::outcome::{Outcome, Refusal};
use crate::reply::Rejected;
use crate::state::tests::rig::{Rig, host};
use crate::work::Work;

fn login(number: u8, address: &str) -> Change {
    let (host, address) = (host(number), address.into());
    Change::DeviceCredentials { host, address, user: "other".into(), sealed_password: vec![9], suite: Some(17) }
}

fn devices(rig: &Rig, number: u8) -> Vec<Device> {
    let enrolment = rig.state.host(&host(number)).and_then(|row| row.enrolment.clone());
    enrolment.into_iter().flat_map(|enrolment| enrolment.levels).flat_map(|level| level.devices).collect()
}

#[test]
fn new_credentials_change_only_the_named_device() {
    let mut rig = Rig::green().upgraded();
    let change = rig.enrolment(2, 2);
    rig.ok(change);
    let mut expected = devices(&rig, 2);
    rig.ok(login(2, "127.0.0.2:1"));
    expected[1] = Device { user: "other".into(), sealed_password: vec![9], suite: Some(17), ..expected[1].clone() };
    assert_eq!(devices(&rig, 2), expected);
}

#[test]
fn new_credentials_restart_a_refused_fence_at_once() {
    let mut rig = Rig::green().upgraded();
    let token = rig.decide(2);
    let permit = rig.permit(token);
    rig.ok(Change::FenceResult { token, permit, outcomes: vec![Outcome::Refused(Refusal::Credentials)] });
    assert_eq!(rig.state.fence(&token).unwrap().not_before.0, rig.clock + 60_000);
    rig.ok(login(2, "127.0.0.2:0"));
    let work = rig.state.work();
    let [Work::Fence(work)] = work.as_slice() else { panic!("one attempt is due: {work:?}") };
    assert_eq!((work.token, work.devices[0].user.as_str()), (token, "other"));
    assert!(work.not_before.0 <= rig.clock);
}

#[test]
fn a_device_that_the_host_does_not_have_is_refused() {
    let mut rig = Rig::green().upgraded();
    assert!(matches!(rig.refused(login(2, "127.0.0.1:0")), Rejected::Invalid(_)), "it is another host's");
    assert_eq!(rig.refused(login(9, "127.0.0.2:0")), Rejected::UnknownHost(host(9)));
}
