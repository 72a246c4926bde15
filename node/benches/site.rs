//! Measures `site apply` for 1,000 connected hosts on three controllers. Each host has its own `ipmi_sim`.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

#[expect(dead_code, reason = "the tests use the rest")]
#[path = "../tests/cli/bmc.rs"]
mod bmc;

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use indicatif::ProgressBar;
use quorumfence_node_demo::bench::hosts::{Fencing, Fleet, Size};

use self::bmc::Bmc;

const HOSTS: u32 = 1000;

fn main() {
    let (program, place) = (Path::new(env!("CARGO_BIN_EXE_quorumfence")), tempfile::tempdir().unwrap());
    let mut site = String::from("defaults: {bmc: {user: admin, password: {env: PASSWORD}}}\nhosts:\n");
    let bmcs = Vec::from_iter((1..=HOSTS).map(|number| {
        let address = format!("127.2.{}.{}:6230", number / 250, number % 250 + 1);
        site += &format!("- {{name: host{number:05}, fencing: [{{address: '{address}'}}]}}\n");
        Bmc::start_at(
            &address,
            &place.path().join(number.to_string()),
            &format!("{number:08x}112233445566778899aabbcc"),
        )
    }));
    let file = place.path().join("site.yaml");
    std::fs::write(&file, site).unwrap();
    let (runtime, size) = (tokio::runtime::Runtime::new().unwrap(), Size { hosts: HOSTS, instances: 10 * HOSTS });
    let fleet = runtime.block_on(Fleet::start(program, size, Fencing::Disarmed, |_| ProgressBar::hidden())).unwrap();
    let unchanged = ("unchanged file", "The cluster matches the file.".to_owned());
    for (what, last_line) in
        [("first apply", format!("Applied {0} of {0}.", bmcs.len())), unchanged.clone(), unchanged.clone(), unchanged]
    {
        let (began, mut apply) = (Instant::now(), Command::new(program));
        apply.args(["--yes", "site", "apply"]).arg(&file).arg("--context").arg(fleet.controllers().context());
        let ran = apply.env("PASSWORD", "s3cret").output().unwrap();
        assert!(String::from_utf8_lossy(&ran.stdout).contains(&last_line), "{}", String::from_utf8_lossy(&ran.stderr));
        println!("{what}: {:.2} s", began.elapsed().as_secs_f64());
    }
}
