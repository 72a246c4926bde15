//! The kept cases whose faults stay, which release 0.4.0 got wrong.

use std::fs;

use quorumfence_chaos::world::sim::{Run, play, play_under};
use quorumfence_machine::Version;

fn cases(directory: &str) -> Vec<(String, Run)> {
    let directory = std::env::current_dir().expect("tests run in their package").join("seeds").join(directory);
    let mut cases = Vec::new();
    for file in fs::read_dir(directory).expect("the cases are kept") {
        let path = file.expect("it can be listed").path();
        cases.push((
            path.display().to_string(),
            serde_json::from_str(&fs::read_to_string(path).expect("it can be read")).expect("a case"),
        ));
    }
    assert!(!cases.is_empty());
    cases
}

#[test]
fn cluster_version_6_breaks_l6_in_every_kept_case() {
    for (name, run) in cases("lasting") {
        let broken = play_under(&run, Version(6)).unwrap().broken;
        assert_eq!(broken.map(|broken| broken.promise), Some("L6"), "{name}");
    }
}

#[test]
fn the_newest_version_holds_in_every_kept_case() {
    for (name, run) in cases("lasting") {
        assert_eq!(play(&run).unwrap().broken, None, "{name}");
    }
}
