//! Mutation fuzzing of parsers: each input is accepted or rejected, and none causes a panic.
//!
//! Inputs come from `corpus`, one folder per parser, and from the log's frozen bytes. Add any input that causes a
//! failure. Mutations are seeded, so failures reproduce; `QUORUMFENCE_MUTANTS` raises their number.

mod mutant;

use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use mutant::{Mutants, panics};
use quorumfence_drivers::hypervisor::definition;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::InstanceId;
use quorumfence_node_pki::token::JoinToken;
use quorumfence_node_server::config;
use quorumfence_raft::Backup;
use serde::Serialize;
use sha2::{Digest, Sha256};

fn corpus(reader: &str) -> Vec<Vec<u8>> {
    let folder =
        std::env::current_dir().expect("tests run in their package").join("tests/cli/mutation/corpus").join(reader);
    let mut paths: Vec<PathBuf> =
        fs::read_dir(folder).expect("a corpus").map(|entry| entry.expect("a file").path()).collect();
    paths.sort();
    paths.iter().map(|path| fs::read(path).expect("a file")).collect()
}

/// Accepted input must parse again after it is printed.
fn configurations<T: Serialize + PartialEq + Debug>(reader: &str, load: fn(&Path) -> Result<T, config::Error>) {
    let place = tempfile::tempdir().expect("a directory");
    let file = place.path().join("node.toml");
    for text in Mutants::of(corpus(reader)) {
        let read = panics(&text, || {
            fs::write(&file, &text).expect("it can be written");
            load(&file)
        });
        match read {
            Ok(config) => {
                fs::write(&file, toml::to_string(&config).expect("it was TOML")).expect("it can be written");
                assert_eq!(load(&file).expect("its own words"), config, "{}", String::from_utf8_lossy(&text));
            }
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    }
}

#[test]
fn configurations_of_controllers_are_understood_or_refused() {
    configurations("controller", config::Controller::load);
}

#[test]
fn configurations_of_agents_are_understood_or_refused() {
    configurations("agent", config::Agent::load);
}

#[test]
fn join_tokens_are_understood_or_refused_without_a_word_of_them() {
    for text in Mutants::of(corpus("token")) {
        let text = String::from_utf8_lossy(&text).into_owned();
        match panics(text.as_bytes(), || text.parse::<JoinToken>()) {
            Ok(token) => assert_eq!(token.expose().parse().as_ref(), Ok(&token)),
            Err(error) => assert!(!error.to_string().contains("00112233"), "{error}"),
        }
    }
}

#[test]
fn definitions_are_understood_or_refused_and_sealed_ones_open_or_stay_shut() {
    let (key, instance) = (ClusterKey::from_bytes(&[1; 32]).expect("a key"), InstanceId([1; 16]));
    let whole = corpus("definition");
    let sealed = whole.iter().map(|text| key.seal_definition(instance, &String::from_utf8_lossy(text)).into_bytes());
    for text in Mutants::of(whole.iter().cloned().chain(sealed).collect()) {
        let text = String::from_utf8_lossy(&text).into_owned();
        panics(text.as_bytes(), || definition::parse(&text).is_ok());
        if let Ok(opened) = panics(text.as_bytes(), || key.open_definition(instance, &text)) {
            assert!(opened == text || whole.contains(&opened.into_bytes()), "somebody else's words opened: {text}");
        }
    }
}

/// A backup with a valid checksum and arbitrary contents.
#[test]
fn forged_backups_are_understood_or_refused() {
    let frozen = |name: &str| {
        let path =
            std::env::current_dir().expect("tests run in their package").join("../proto/tests/frozen/v1").join(name);
        let text = fs::read_to_string(path).expect("frozen bytes");
        text.split("\n\n").map(unhex).collect::<Vec<_>>()
    };
    let header = frozen("backup_header.hex").remove(0);
    let rows = ["cluster", "controller", "join_token", "segment", "host", "instance", "fence", "request", "event"];
    let rows = rows.iter().flat_map(|name| frozen(&format!("record_{name}.hex")));
    let mut body = u32::try_from(header.len()).expect("it is short").to_be_bytes().to_vec();
    body.extend(&header);
    for row in rows {
        prost::encode_length_delimiter(row.len(), &mut body).expect("a vector grows");
        body.extend(row);
    }
    for body in Mutants::of(vec![body]) {
        let mut file = [b"QFENCE-BACKUP\n", &body[..]].concat();
        file.extend(Sha256::digest(&file));
        panics(&body, || Backup::read(&file).map(|backup| (backup.state.check().len(), backup.state.digest())).is_ok());
    }
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.chars().filter_map(|letter| letter.to_digit(16)).collect();
    digits.chunks(2).map(|pair| u8::try_from(pair[0] * 16 + pair[1]).expect("two digits")).collect()
}
