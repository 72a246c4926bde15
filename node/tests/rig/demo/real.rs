//! All lessons of `quorumfence demo` with real hosts. Needs root on Linux and what `deploy/packages.sh demo` installs:
//! without them it fails and says what is missing.

use super::run;

/// Guests of one host.
const GUESTS: usize = 2;

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_without_power_is_found_off_and_its_guests_run_elsewhere() {
    run::power_cut("real", GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_that_is_cut_off_is_off_before_its_guests_run_elsewhere() {
    run::partition("real", "fast", GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn ceph_refuses_a_host_that_is_cut_off_with_its_bmc_before_its_guests_write_elsewhere() {
    let run = run::Run::on_storage("ceph", "real", "fast", "storage-fence");
    run.assert_order(&["decision", "attempt-failed", "fenced", "start-ordered", "first-line"]);
    assert_eq!(run.places("chassis-off").len(), 0, "{run}");
    run.assert_one_start_each(GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn nothing_moves_while_no_bmc_answers_until_a_person_vouches() {
    run::bmc_dead("real", GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn two_outlets_prove_a_host_off_whose_bmc_died_with_it() {
    run::pdu("real", GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_leader_that_dies_after_the_decision_leaves_one_fence_and_one_start() {
    run::leader_dies("real", GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_host_that_returns_does_not_resume_guests_that_run_elsewhere() {
    run::host_returns("real", GUESTS);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_crashes_is_restarted_on_its_host() {
    run::guest_restart("real", "guest-crash");
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_that_hangs_is_restarted_on_its_host() {
    run::guest_restart("real", "guest-hang");
}

/// The gate runs this part of the file, and a lane the rest.
mod gate {
    use super::*;

    /// With the default timing a busy machine does not pass for a dead host.
    #[test]
    #[ignore = "needs root, libvirt and QEMU"]
    fn with_the_default_timing_a_host_that_is_cut_off_is_fenced_and_recovered() {
        run::partition("real", "default", GUESTS);
    }

    #[test]
    #[ignore = "needs root, libvirt and QEMU"]
    fn with_the_default_timing_guests_on_ceph_write_again_after_a_power_cut() {
        run::Run::on_storage("ceph", "real", "default", "power-cut").assert_one_start_each(GUESTS);
    }
}
