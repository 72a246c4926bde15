//! Fuzzes the parsers of controller and agent configuration, `clouds.yaml`, join tokens and guest definitions.
#![no_main]

use std::fmt::Debug;
use std::fs;
use std::hint::black_box;
use std::path::Path;

use quorumfence_drivers::hypervisor::definition;
use quorumfence_drivers::hypervisor::nova::clouds::Cloud;
use quorumfence_node_pki::token::JoinToken;
use quorumfence_node_server::config;
use serde::Serialize;

libfuzzer_sys::fuzz_target!(|input: &[u8]| read(input));

fn read(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else { return };
    let text = String::from_utf8_lossy(bytes);
    match kind {
        b'c' => both_ways(bytes, config::Controller::load),
        b'a' => both_ways(bytes, config::Agent::load),
        b'd' => drop(black_box(definition::parse(&text))),
        b'y' => drop(black_box(Cloud::parse(&text, "north"))),
        _ => {
            if let Ok(token) = text.parse::<JoinToken>() {
                assert_eq!(token.expose().parse().as_ref(), Ok(&token));
            }
        }
    }
}

fn both_ways<T: Serialize + PartialEq + Debug>(bytes: &[u8], load: fn(&Path) -> Result<T, config::Error>) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, bytes).expect("it can be written");
    match load(file.path()) {
        Ok(config) => {
            fs::write(&file, toml::to_string(&config).expect("it was TOML")).expect("it can be written");
            assert_eq!(load(file.path()).expect("its own words"), config);
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}
