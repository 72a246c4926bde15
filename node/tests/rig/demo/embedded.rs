//! All lessons of `quorumfence demo --embedded`.

use super::run;

/// Guests of one host.
const GUESTS: usize = 5;

#[test]
fn a_host_without_power_is_found_off_and_its_guests_run_elsewhere() {
    run::power_cut("embedded", GUESTS);
}

#[test]
fn a_host_that_is_cut_off_is_off_before_its_guests_run_elsewhere() {
    run::partition("embedded", "fast", GUESTS);
}

#[test]
fn nothing_moves_while_no_bmc_answers_until_a_person_vouches() {
    run::bmc_dead("embedded", GUESTS);
}

#[test]
fn two_outlets_prove_a_host_off_whose_bmc_died_with_it() {
    run::pdu("embedded", GUESTS);
}

#[test]
fn a_leader_that_dies_after_the_decision_leaves_one_fence_and_one_start() {
    run::leader_dies("embedded", GUESTS);
}

#[test]
fn a_host_that_returns_does_not_resume_guests_that_run_elsewhere() {
    run::host_returns("embedded", GUESTS);
}

#[test]
fn a_guest_that_crashes_is_restarted_on_its_host() {
    run::guest_restart("embedded", "guest-crash");
}

#[test]
fn a_guest_that_hangs_is_restarted_on_its_host() {
    run::guest_restart("embedded", "guest-hang");
}

#[test]
fn without_ipmi_sim_the_bmcs_are_simulated_too() {
    let mut demo = std::process::Command::new(env!("CARGO_BIN_EXE_quorumfence"));
    let output = demo.args(["demo", "--embedded"]).env("PATH", "/nonexistent").output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.contains("ipmi_sim is not installed"), "{output:?}");
}
