//! OpenStack on real compute hosts: Nova with libvirt, Neutron, Cinder on Ceph, Glance and Barbican. The truth is which QEMUs
//! run, and what they wrote.
//!
//! Needs root, and what `deploy/test.sh cloud` installs. Building the cloud takes minutes, so one test plays all cases.

mod cases;
mod control_plane;
mod deployment;
mod operating;
mod placing;
mod unfinished;

/// Names the cases to play, separated by commas. All are played without it.
const CHOSEN: &str = "QUORUMFENCE_TEST_CASES";

#[test]
#[ignore = "needs root, libvirt, QEMU, Ceph and OpenStack"]
fn every_case_has_the_right_result() {
    let chosen = std::env::var(CHOSEN).ok();
    let is_chosen = |name: &str| chosen.as_ref().is_none_or(|chosen| chosen.split(',').any(|word| word == name));
    let cases = Vec::from_iter(cases::ALL.iter().filter(|(name, _)| is_chosen(name)));
    assert!(!cases.is_empty(), "{CHOSEN} names no case");
    let began = std::time::Instant::now();
    let cloud = deployment::Cloud::start();
    for (name, play) in cases {
        eprintln!("after {} s: {name}", began.elapsed().as_secs());
        play(&cloud);
    }
}
