//! What a person sees: one cluster on loopback, and the whole command line run against it, word by word.
//!
//! `seen.txt` is script and expectation at once. `$` runs a command as an operator types it; `~` runs it until it prints the
//! words after `~>`, and shows nothing; `##` is a heading. `QUORUMFENCE_BLESS=1` writes what the commands printed; reading the
//! difference is part of the review. What differs from run to run is put aside: times, numbers of log entries, addresses, sizes,
//! random ids.
//!
//! `&` starts a command that goes on, `^C` stops all of those, and `% rm` takes a directory away. `TOKEN` is the join token that
//! was printed last.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{Path, PathBuf};

use super::bmc::Bmc;
use super::enrolling::MACHINE;
use super::lab::{Lab, Ran, free_address, write};

const PAGE: &str = "tests/cli/seen.txt";

/// A cluster from its founding to its restoration. No agent runs, so the log holds only what the page does.
const LIFE: &str = "tests/cli/seen_life.txt";

fn path(page: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(page)
}

#[test]
fn a_person_sees_what_the_page_shows() {
    let (mut lab, controller) = Lab::with_one_controller();
    let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
    let names =
        BTreeMap::from([("CONTROLLER", controller.clone()), ("BMC", bmc.address.clone()), ("MEMORY", memory_mib())]);
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--controller", &controller, "--host", "host1", "--data-dir", "a1", "--hypervisor", "test:///default"];
    lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
    write(&lab.path("uuid"), MACHINE);
    write(&lab.path("password"), "s3cret\n");
    write(&lab.path("hasty.toml"), "late_delivery = \"2s\"\n");
    let config = std::fs::read_to_string(lab.path("a1/agent.toml")).expect("join wrote it");
    let config: String =
        config.lines().filter(|line| !line.starts_with("system_uuid_file")).map(|line| format!("{line}\n")).collect();
    write(&lab.path("a1/agent.toml"), &format!("system_uuid_file = \"uuid\"\n{config}"));
    lab.start(&["agent", "run", "--config", "a1/agent.toml"], "a1");
    lab.eventually(&["status"], |ran| ran.out.contains("\ninstances  1,"));

    check(PAGE, &mut lab, names);
}

#[test]
fn a_person_sees_a_cluster_from_its_founding_to_its_restoration() {
    let mut lab = Lab::empty();
    let mut names = BTreeMap::from(["FIRST", "SECOND", "THIRD"].map(|name| (name, free_address())));
    names.insert("HERE/", lab.path("").display().to_string());
    check(LIFE, &mut lab, names);
}

fn check(page: &str, lab: &mut Lab, mut names: BTreeMap<&str, String>) {
    let known = std::fs::read_to_string(path(page)).expect("the page is there");
    let seen = replay(&known, lab, &mut names);
    if std::env::var_os("QUORUMFENCE_BLESS").is_some_and(|value| value == "1") {
        std::fs::write(path(page), &seen).expect("the page can be written");
        return;
    }
    let differs = seen.lines().zip(known.lines()).position(|(new, old)| new != old);
    let near = |text: &str| {
        let from = differs.unwrap_or_else(|| seen.lines().count().min(known.lines().count())).saturating_sub(5);
        text.lines().skip(from).take(12).collect::<Vec<_>>().join("\n")
    };
    assert!(seen == known, "a person sees something else.\n\nSeen:\n{}\n\nKnown:\n{}", near(&seen), near(&known));
}

#[test]
fn every_verb_is_on_a_page() {
    let reference = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/docs/cli.md"));
    let reference = reference.expect("the page of commands");
    let verbs: Vec<&str> = reference.lines().filter_map(|line| line.strip_prefix("## quorumfence ")).collect();
    let is_leaf = |verb: &&&str| !verbs.iter().any(|other| other.starts_with(&format!("{verb} ")));
    let known = [PAGE, LIFE].map(|page| std::fs::read_to_string(path(page)).expect("the page is there")).concat();
    let runs = |verb: &str| known.lines().any(|line| line.starts_with(&format!("$ quorumfence {verb}")));
    let missing: Vec<&&str> = verbs.iter().filter(is_leaf).filter(|verb| !runs(verb)).collect();
    assert!(missing.is_empty(), "add lines with '$ quorumfence VERB' to {PAGE} and bless it: {missing:?}");
}

/// Returns the memory of this machine, which libvirt's test driver says of its own.
fn memory_mib() -> String {
    let told = std::fs::read_to_string("/proc/meminfo").expect("Linux tells it");
    let kib = told.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    let kib: u64 = kib.expect("the first line").parse().expect("a number");
    (kib / 1024).to_string()
}

/// Runs the page's commands in their order, and returns the page with what they printed.
fn replay(known: &str, lab: &mut Lab, names: &mut BTreeMap<&str, String>) -> String {
    let mut seen = String::new();
    let mut started = Vec::new();
    for line in known.lines() {
        if let Some(command) = line.strip_prefix("$ quorumfence ") {
            let ran = lab.run(&words(command, names).iter().map(String::as_str).collect::<Vec<_>>());
            if ran.out.starts_with("QF1") {
                names.insert("TOKEN", ran.out.trim().into());
            }
            writeln!(seen, "{line}\n{}", shown(&ran, names)).expect("a text grows as needed");
            continue;
        }
        if let Some(command) = line.strip_prefix("~ quorumfence ") {
            let (command, wanted) = command.split_once(" ~> ").expect("what it waits for");
            let words = words(command, names);
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            lab.eventually(&words, |ran| plain(&ran.out, names).contains(wanted));
        } else if let Some(command) = line.strip_prefix("& quorumfence ") {
            started.push(lab.start(&command.split(' ').collect::<Vec<_>>(), &format!("started-{}", started.len())));
        } else if line == "^C" {
            for process in started.drain(..) {
                lab.stop(process);
            }
        } else if let Some(directory) = line.strip_prefix("% rm ") {
            std::fs::remove_dir_all(lab.path(directory)).expect("it is there");
        } else if !line.starts_with("## ") {
            continue;
        }
        writeln!(seen, "{line}").expect("a text grows as needed");
    }
    seen
}

fn words(command: &str, names: &BTreeMap<&str, String>) -> Vec<String> {
    let mut words = Vec::new();
    for (place, part) in command.split('\'').enumerate() {
        if place % 2 == 1 {
            words.push(part.to_string());
        } else {
            words.extend(part.split_whitespace().map(|word| names.get(word).cloned().unwrap_or_else(|| word.into())));
        }
    }
    words
}

fn shown(ran: &Ran, names: &BTreeMap<&str, String>) -> String {
    let mut text = plain(&ran.out, names) + &plain(&ran.err, names);
    if ran.code != 0 {
        writeln!(text, "[exit {}]", ran.code).expect("a text grows as needed");
    }
    text
}

/// Puts aside what differs from run to run, and the padding that goes with it.
fn plain(text: &str, names: &BTreeMap<&str, String>) -> String {
    let mut text = text.to_string();
    for (name, value) in names {
        text = text.replace(value.as_str(), name);
    }
    let line = |line: &str| {
        // A certificate's end has several words.
        let dated = line.strip_suffix(" +00:00.").and_then(|line| line.rsplit_once(" until "));
        let line = dated.map_or_else(|| line.into(), |(before, _)| format!("{before} until DATE."));
        let indent = line.len() - line.trim_start().len();
        let words: Vec<String> =
            line.trim_start().split("  ").filter(|cell| !cell.trim().is_empty()).map(cell).collect();
        format!("{}{}\n", &line[..indent.min(9)], words.join("  "))
    };
    text.lines().map(line).collect()
}

fn cell(cell: &str) -> String {
    let words: Vec<&str> = cell.trim().split(' ').collect();
    let is_size = |place: usize| words.get(place + 1).is_some_and(|next| next.trim_end_matches(',') == "bytes");
    let shown = words.iter().enumerate().map(|(place, it)| if is_size(place) { "N".into() } else { word(it) });
    shown.collect::<Vec<_>>().join(" ")
}

fn word(word: &str) -> String {
    let bare = word.trim_matches(|letter: char| "(),.;:\"'".contains(letter));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let hex = |text: &str, length| text.len() == length && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_time = bare.split_once('.').is_some_and(|(whole, part)| digits(whole) && part.len() == 3 && digits(part));
    let stands_for = if bare.len() == 24 && bare.ends_with('Z') && bare.as_bytes()[10] == b'T' {
        "DATE"
    } else if is_time {
        "TIME"
    } else if bare.strip_prefix('#').is_some_and(digits) {
        "#N"
    } else if hex(&bare.replace('-', ""), 32) && bare != MACHINE {
        "ID"
    } else if hex(bare, 16) || hex(bare, 64) {
        "HASH"
    } else if hex(bare, 8) || hex(bare, 12) {
        "NAME"
    } else if bare.starts_with("QF1") {
        "TOKEN"
    } else if bare == env!("CARGO_PKG_VERSION") {
        "VERSION"
    } else {
        return word.into();
    };
    word.replace(bare, stands_for)
}

#[test]
fn what_differs_from_run_to_run_is_put_aside() {
    let names = BTreeMap::from([("BMC", "127.0.0.1:41".to_string())]);
    let text = "host1    up   0.123 s  (log #41)\n         at 127.0.0.1:41, 2026-12-19T08:00:00.000Z\n";
    assert_eq!(plain(text, &names), "host1  up  TIME s  (log #N)\n         at BMC, DATE\n");
}
