//! TPM state and UEFI variables follow a guest, without shared storage for them.

use std::time::Duration;

use crate::site::{Site, TPM, guest, has, printed, until, until_within};

/// OVMF and Linux under emulation, on a busy machine.
const BOOT: Duration = Duration::from_secs(180);

/// Longer than a change takes to be copied.
const COPY: Duration = Duration::from_secs(5);

const TPM_FILE: &str = "/var/lib/libvirt/swtpm/*/tpm2/tpm2-00.permall";

/// Starts `win` on host 1, which counts its boots in a UEFI variable and in a TPM NV index.
pub(crate) fn start_counting_guest(site: &Site) {
    let (code, definition) = printed(std::process::Command::new("tests/rig/guests/firmware.sh").arg(site.shared("")));
    assert_eq!(code, 0, "{definition}");
    site.start(1, "win", &definition);
    has_booted_before(site, 0);
}

/// Waits until the guest says that both of its counters have this value, and has raised them.
#[track_caller]
pub(crate) fn has_booted_before(site: &Site, boots: usize) {
    let lines = || {
        let console = std::fs::read(site.shared("console")).unwrap_or_default();
        let console = String::from_utf8_lossy(&console).into_owned();
        Vec::from_iter(
            console.lines().filter_map(|line| Some(line.split_once("earlier boots: ")?.1.trim().to_string())),
        )
    };
    until_within(BOOT, lines, |lines| lines.get(boots).is_some_and(|line| line.ends_with("TPM")));
    assert_eq!(lines()[boots..], [format!("{boots} in UEFI, {boots} in the TPM")]);
}

fn copies(site: &Site) -> serde_json::Value {
    site.show("win")["stateCopies"].clone()
}

fn wait_for_copy(site: &Site) {
    until(|| copies(site), |copies| copies[0]["storedMs"].is_u64() && copies[0]["problem"].is_null());
}

/// Waits until the cluster's copies have not changed for as long as copying takes.
fn wait_for_last_copy(site: &Site) {
    wait_for_copy(site);
    let twice = || {
        let earlier = copies(site);
        std::thread::sleep(COPY);
        (earlier, copies(site))
    };
    until(twice, |(earlier, later)| earlier == later);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_reads_its_uefi_variable_and_its_tpm_on_another_host_and_on_the_way_back() {
    let site = Site::armed();
    start_counting_guest(&site);
    wait_for_last_copy(&site);
    has(&site.run("instance show win"), "ago, at its last change");
    site.kill(1);
    let second = site.runs_on("win", &[2, 3]);
    has_booted_before(&site, 1);

    site.boot(1);
    site.wait_for_admission(1);
    site.run(&format!("host maintenance on host{} --reason test", 5 - second));
    wait_for_last_copy(&site);
    site.kill(second);
    site.runs_on("win", &[1]);
    has_booted_before(&site, 2);
    site.sh(
        1,
        "ls /var/lib/libvirt/qemu/nvram/win_VARS.fd.replaced-* /var/lib/libvirt/swtpm/*/tpm2.replaced-*/*.permall",
    );
    assert_eq!(site.events("recovered without the state"), 0);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_guest_whose_copy_is_outdated_is_named_and_waits_for_its_host() {
    let site = Site::armed();
    site.start(1, "win", &guest("win", TPM));
    wait_for_copy(&site);
    site.run("instance stop win --force");
    site.sh(1, &format!("cp {TPM_FILE} /run/whole; truncate --size 100 {TPM_FILE}"));
    site.doctor_says(
        "win stays on host1: the cluster has no current copy of its TPM state: its file is empty or cut short",
    );
    has(&site.run("instance show win"), "and may have changed since");

    site.kill(1);
    assert_eq!(site.attempt("instance start win").0, 1);
    site.says("instance list", "parked");
    // Its owner accepts the last whole copy.
    site.run("instance set win --may-lose tpm");
    site.runs_on("win", &[2, 3]);
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn a_copy_is_sealed_in_a_backup_and_brings_back_state_that_libvirt_has_deleted() {
    let site = Site::armed();
    site.start(1, "win", &guest("win", TPM));
    wait_for_copy(&site);
    site.run("instance stop win --force");
    wait_for_last_copy(&site);
    let state = site.shared("state");
    site.sh(1, &format!("cp {TPM_FILE} {state}"));
    let state = std::fs::read(state).unwrap();
    let packed = quorumfence_drivers::hypervisor::state_files::pack(
        (site.show("win")["id"].as_str().unwrap().parse().unwrap(), quorumfence_machine::StateKind::Tpm),
        &state,
    );
    let packed = packed.unwrap();
    let file = site.shared("backup");
    site.run(&format!("cluster backup {file}"));
    let backup = std::fs::read(file).unwrap();
    let holds = |part: &[u8]| backup.windows(part.len()).any(|window| window == part);
    assert_eq!([holds(&packed.digest), holds(&packed.data.0[..32])], [true, false]);

    site.sh(1, &format!("virsh undefine win; ! ls {TPM_FILE}"));
    site.run("instance start win");
    has(&site.sh(1, "cat /run/quorumfence-state.log"), "restored the cluster's copy");
}
