//! CLI snapshot tests: runs the whole command line against one cluster on loopback.
//!
//! `seen.txt` is script and expectation at once. `$` runs a command as an operator types it; `~` runs it until it prints the
//! words after `~>`, and shows nothing; `##` is a heading. `QUORUMFENCE_BLESS=1` writes what the commands printed; reading the
//! difference is part of the review. What differs from run to run is put aside: times, numbers of log entries, addresses, sizes,
//! random ids.
//!
//! `&` starts a command that goes on, `^C` stops all that go on, `% kill` ends them as a power cut would, and `% rm` takes a
//! directory away. `TOKEN` is the join token that was printed last, and `TOKEN_ID` what `token list -o name` printed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::PathBuf;

use super::bmc::Bmc;
use super::enrolling::MACHINE;
use super::lab::{Lab, Ran, free_address, write};

const PAGE: &str = "tests/cli/seen.txt";

/// A cluster from its founding to its restoration. No agent runs, so the log holds only what the page does.
const LIFE: &str = "tests/cli/seen_life.txt";

/// Verbs whose success no page can show: the verb, why not, and the file and the test that show it instead.
const ELSEWHERE: [(&str, &str, &str, &str); 32] = [
    ("agent watchdog setup", SYSTEMD, "package/feeder", PREPARED),
    ("agent watchdog undo", SYSTEMD, "package/feeder", PREPARED),
    (
        "bug-report",
        "it has this machine's logs",
        "web/first_day",
        "a_bug_report_has_the_answer_to_each_question_and_no_secret",
    ),
    (
        "site schema",
        "it is for an editor to read",
        "package/formats",
        "the_schema_accepts_the_examples_and_refuses_a_password_in_the_file",
    ),
    ("agent guard allow", LIBVIRT, "rig/guests/guard", OLD_DEFINITION),
    ("agent guard install", LIBVIRT, "rig/guests/guard", OLD_DEFINITION),
    (
        "instance forget",
        LIBVIRT,
        "rig/guests/commands",
        "a_guest_is_set_stopped_started_exported_and_forgotten_by_name",
    ),
    (
        "host drain",
        LIBVIRT,
        "rig/guests/drain",
        "a_guest_on_shared_storage_moves_there_and_back_with_its_tpm_and_uefi_variables",
    ),
    (
        "agent feeder",
        NO_END,
        "rig/storage/watchdog",
        "a_watchdog_resets_an_isolated_and_a_panicked_host_and_no_host_that_has_one_channel",
    ),
    (
        "agent state-service",
        NO_END,
        "package/state_copies",
        "a_guest_reads_its_uefi_variable_and_its_tpm_on_another_host",
    ),
    (
        "instance define",
        LIBVIRT,
        "rig/guests/fleet",
        "guests_of_virt_install_return_from_debian_13_and_a_newer_machine_type_is_corrected",
    ),
    ("instance move", LIBVIRT, "rig/guests/moves", "a_running_guest_moves_live_and_a_stopped_one_with_its_state"),
    ("host restore", LIBVIRT, "rig/guests/placement", "guests_go_back_on_request_and_by_themselves"),
    ("host fence", POWER, "cli/powering", "a_working_host_is_fenced_only_by_force_while_armed"),
    ("host power off", POWER, "cli/powering", "an_empty_host_is_powered_off_and_on_and_rejoins"),
    ("fence cancel", POWER, "cli/powering", "orders_that_the_bmc_does_not_answer_say_so_and_a_fence_can_be_cancelled"),
    ("fence drill", POWER, "cli/drilling", "a_drill_switches_the_host_off_and_on_and_is_recorded"),
    ("agent run", NO_END, "cli/watching", "an_agent_is_ready_while_its_controllers_and_its_hypervisor_answer"),
    ("controller run", NO_END, "cli/logging", "each_change_is_one_line_of_json_with_its_host_and_token_in_fields"),
    ("bench commit", FIGURES, "cli/measuring", "commits_and_reads_are_measured_and_change_nothing"),
    ("bench hosts", FIGURES, "cli/measuring", "simulated_hosts_are_heard_and_missed_by_controllers_of_their_own"),
    ("demo", FIGURES, "rig/demo/embedded", "a_host_without_power_is_found_off_and_its_guests_run_elsewhere"),
    (
        "incident show",
        POWER,
        "web/incidents",
        "a_fence_that_gives_up_is_told_with_its_guests_and_is_one_record_everywhere",
    ),
    ("console login", SECRET, "web/console", "a_link_works_once_and_a_login_ends_with_its_certificate_or_a_logout"),
    ("api-token create", SECRET, "web/rest", "a_token_has_its_role_until_it_expires_or_is_revoked"),
    ("notify test", "it needs a receiver", "web/notify", "every_protocol_is_tested_and_no_secret_is_shown"),
    ("completions", "it is for a shell to read", "cli/manual", "a_shell_completes_what_the_binary_can_do"),
    ("doctor openstack", CLOUD, "cli/nova/examining", CREDENTIAL),
    ("openstack bootstrap-credential", CLOUD, "cli/nova/examining", CREDENTIAL),
    ("openstack import-masakari", CLOUD, "cli/nova/importing", "after_an_import_the_clients_print_the_same_from_both"),
    ("openstack register", CLOUD, "cli/nova/importing", "after_an_import_the_clients_print_the_same_from_both"),
    (
        "instance explain",
        CLOUD,
        "cli/nova/serving",
        "what_images_and_aggregates_ask_for_is_moved_and_the_controller_takes_its_host_back",
    ),
];

const POWER: &str = "it needs a host whose power may be cut";
const SECRET: &str = "it prints a secret, which differs from run to run";
const NO_END: &str = "it never ends";
const FIGURES: &str = "it tells what it measured, which differs from run to run";
const LIBVIRT: &str = "it needs a host with a libvirt of its own";
const OLD_DEFINITION: &str = "an_old_definition_and_its_saved_image_are_kept_and_do_not_start";
const SYSTEMD: &str = "it changes the settings of systemd";
const PREPARED: &str = "one_command_prepares_a_host_for_every_boot_and_another_undoes_it";
const CLOUD: &str = "it needs a cloud";
const CREDENTIAL: &str = "nova_takes_a_credential_for_controllers_on_their_paths_only";

fn path(page: &str) -> PathBuf {
    std::env::current_dir().expect("tests run in their package").join(page)
}

fn check(page: &str, lab: &mut Lab, mut names: BTreeMap<&str, String>, started: Vec<u32>) {
    let known = std::fs::read_to_string(path(page)).expect("the page is there");
    let seen = replay(&known, lab, &mut names, started);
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
fn every_verb_is_on_a_page_with_a_success_and_with_an_error() {
    let read = |file: &str| std::fs::read_to_string(path(file)).expect("the file is there");
    let reference = read("../deploy/docs/cli.md");
    let all: Vec<&str> = reference.lines().filter_map(|line| line.strip_prefix("## quorumfence ")).collect();
    let begins = |words: &str, verb: &str| format!("{words} ").starts_with(&format!("{verb} "));
    // Of those that have verbs below them, only the doctor does something by itself.
    let acts = |verb: &&str| *verb == "doctor" || !all.iter().any(|other| other != verb && begins(other, verb));
    let verbs: BTreeSet<&str> = all.iter().copied().filter(acts).collect();

    let (mut no_success, mut no_error) = (verbs.clone(), verbs.clone());
    for run in [PAGE, LIFE].map(read).concat().split("\n$ quorumfence ").skip(1) {
        let command = run.lines().next().expect("a verb follows");
        let Some(verb) = verbs.iter().rfind(|verb| begins(command, verb)) else { continue };
        if run.contains("\n[exit ") {
            no_error.remove(verb);
        } else if !command.contains(" --dry-run") {
            no_success.remove(verb);
        }
    }
    let excused = BTreeSet::from(ELSEWHERE.map(|(verb, ..)| verb));
    assert_eq!((no_success, no_error), (excused, BTreeSet::new()), "add '$ quorumfence VERB' to {PAGE} and bless it");
    for (verb, why, file, test) in ELSEWHERE {
        let is_there = read(&format!("tests/{file}.rs")).contains(&format!("fn {test}() {{"));
        assert!(is_there, "'{verb}' is on no page because {why}, and {file} has no test {test}");
    }
}

/// Returns the memory of this machine, which libvirt's test driver says of its own.
fn memory_mib() -> String {
    let told = std::fs::read_to_string("/proc/meminfo").expect("Linux tells it");
    let kib = told.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    let kib: u64 = kib.expect("the first line").parse().expect("a number");
    // The agent reports what is left after the default reserve for the host.
    let total = kib / 1024;
    (total - (total / 16).max(512)).to_string()
}

/// Runs the page's commands in their order, and returns the page with what they printed.
fn replay(known: &str, lab: &mut Lab, names: &mut BTreeMap<&str, String>, mut started: Vec<u32>) -> String {
    let mut seen = String::new();
    for line in known.lines() {
        if let Some(command) = line.strip_prefix("$ quorumfence ") {
            let ran = lab.run(&words(command, names).iter().map(String::as_str).collect::<Vec<_>>());
            if ran.out.starts_with("QF1") {
                names.insert("TOKEN", ran.out.trim().into());
            } else if command == "token list -o name" {
                names.insert("TOKEN_ID", ran.out.trim().into());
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
        } else if line == "% kill" {
            for process in started.drain(..) {
                lab.kill(process);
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

/// Masks the values that differ between runs, and their padding.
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

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs ipmi_sim"]
    fn a_person_sees_what_the_page_shows() {
        let (mut lab, controller) = Lab::with_one_controller();
        let bmc = Bmc::start(&lab.path("bmc"), MACHINE);
        let spare = Bmc::start(&lab.path("spare"), MACHINE);
        let mut names = BTreeMap::from([
            ("CONTROLLER", controller.clone()),
            ("BMC", bmc.address.clone()),
            ("MEMORY", memory_mib()),
        ]);
        names.insert("SPARE", spare.address.clone());
        names.insert("HERE/", lab.path("").display().to_string());
        let token = lab.must(&["token", "create", "--role", "agent"]);
        let join =
            ["--controller", &controller, "--host", "host1", "--data-dir", "a1", "--hypervisor", "test:///default"];
        lab.must(&[&["agent", "join", "--token", token.trim()][..], &join].concat());
        write(&lab.path("uuid"), MACHINE);
        // A controller never votes to fence a host with its own boot id.
        write(&lab.path("boot"), "11111111-1111-1111-1111-111111111111");
        write(&lab.path("password"), "s3cret\n");
        write(&lab.path("hasty.toml"), "late_delivery = \"2s\"\n");
        write(&lab.path("hosts.csv"), "Host;BMC;User;Password;Rack\nhost7;;fence;0815;A1\n");
        write(
            &lab.path("rack.yaml"),
            "segments: [{name: rack-2, check_interval: 1m}]\nhosts: [{name: host8, segment: rack-2}]\n",
        );
        let config = std::fs::read_to_string(lab.path("a1/agent.toml")).expect("join wrote it");
        let stays = |line: &&str| !line.starts_with("system_uuid_file") && !line.starts_with("boot_id_file");
        let config: String = config.lines().filter(stays).map(|line| format!("{line}\n")).collect();
        write(&lab.path("a1/agent.toml"), &format!("system_uuid_file = \"uuid\"\nboot_id_file = \"boot\"\n{config}"));
        let agent = lab.start(&["agent", "run", "--config", "a1/agent.toml"], "a1");
        lab.eventually(&["status"], |ran| ran.out.contains("\ninstances   1,"));

        check(PAGE, &mut lab, names, vec![agent]);
    }

    #[test]
    fn a_person_sees_a_cluster_from_its_founding_to_its_restoration() {
        let mut lab = Lab::empty();
        let mut names = BTreeMap::from(["FIRST", "SECOND", "THIRD"].map(|name| (name, free_address())));
        names.insert("HERE/", lab.path("").display().to_string());
        check(LIFE, &mut lab, names, Vec::new());
    }
}
