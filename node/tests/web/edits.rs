//! One table of edits, played through the command line, REST and a site file, each on a cluster of its own.

use serde_json::json;

use crate::http::Http;
use crate::lab::write;
use crate::site::{Site, words};

struct Edit {
    /// A part of the refusal; empty for an edit that is made.
    refusal: &'static str,
    /// The field that REST names with it.
    field: &'static str,
    command: &'static str,
    request: &'static str,
    file: &'static str,
}

/// Reads rows of four lines: `ok` or `FIELD: REFUSAL`, then the edit for each front end.
fn rows(table: &'static str) -> impl Iterator<Item = Edit> {
    table.trim().split("\n\n").map(|row| {
        let [result, command, request, file] = Vec::from_iter(row.lines())[..] else { panic!("{row}") };
        let (field, refusal) = result.split_once(": ").unwrap_or_default();
        Edit { refusal, field, command, request, file }
    })
}

#[derive(Debug, Clone, Copy)]
enum FrontEnd {
    CommandLine,
    Rest,
    File,
}

impl FrontEnd {
    /// Returns the refusal, if there is one.
    fn play(self, site: &Site, api: &Http, edit: &Edit) -> Option<String> {
        let ran = match self {
            Self::CommandLine => site.lab.run(&words(&format!("{} --yes", with_addresses(site, edit.command)))),
            Self::File => {
                write(&site.lab.path("site.yaml"), &with_addresses(site, edit.file));
                site.lab.run(&words("site apply site.yaml --yes"))
            }
            Self::Rest => {
                let request = Vec::from_iter(edit.request.splitn(3, ' '));
                let answer = api.send(request[0], request[1], &[], &with_addresses(site, request[2]));
                if answer.status == 200 {
                    return None;
                }
                assert_eq!(answer.json()["field"].as_str().unwrap_or("-"), edit.field, "{answer:?}");
                return Some(answer.text);
            }
        };
        (ran.code != 0).then(|| ran.out + &ran.err)
    }
}

fn with_addresses(site: &Site, text: &str) -> String {
    site.hosts.iter().fold(text.into(), |text, (number, (bmc, _))| text.replace(&format!("BMC{number}"), &bmc.address))
}

/// Returns all that can be edited, without what differs between clusters.
fn state(site: &Site) -> String {
    let exported = site.must("site export");
    site.hosts.iter().fold(exported, |text, (number, (bmc, _))| text.replace(&bmc.address, &format!("BMC{number}")))
}

/// Adds hosts whose agents have never reported, so that only their BMCs can tell which machine is which. BMC1 and BMC2
/// are two addresses of one machine.
fn add_silent_hosts(site: &mut Site) {
    write(
        &site.lab.path("hosts.yaml"),
        "{segments: [{name: hosts}], defaults: {segment: hosts}, hosts: [{name: a}, {name: b}]}",
    );
    site.must("site apply hosts.yaml --yes");
    for number in [1, 2] {
        let bmc =
            crate::bmc::Bmc::start(&site.lab.path(&format!("bmc{number}")), "a1b2c3d4-e5f6-4718-9293-a4b5c6d7e801");
        site.hosts.insert(number, (bmc, 0));
    }
}

#[test]
#[ignore = "needs ipmi_sim"]
fn every_front_end_makes_and_refuses_the_same_edits() {
    let clusters = [FrontEnd::CommandLine, FrontEnd::Rest, FrontEnd::File].map(|front_end| {
        let mut site = Site::start(1);
        add_silent_hosts(&mut site);
        (front_end, site.api(1, "operator"), site)
    });
    let mut before = state(&clusters[0].2);
    for edit in rows(include_str!("edits.txt")) {
        let states = clusters.each_ref().map(|(front_end, api, site)| {
            let refusal = front_end.play(site, api, &edit).unwrap_or_default();
            let is_expected = refusal.contains(edit.refusal) && refusal.is_empty() == edit.refusal.is_empty();
            assert!(is_expected, "{front_end:?}, {}: {refusal}", edit.command);
            state(site)
        });
        assert_eq!([&states[1], &states[2]], [&states[0]; 2], "{}", edit.command);
        assert_eq!(states[0] == before, !edit.refusal.is_empty(), "{}", edit.command);
        before.clone_from(&states[0]);
    }
}

#[test]
fn a_segment_is_checked_together_with_its_new_location() {
    let site = Site::start(1);
    for (interval, locations) in [("1ms", 0), ("1s", 1)] {
        let file =
            format!("locations: [{{name: dc}}]\nsegments: [{{name: a, location: dc, check_interval: {interval}}}]");
        write(&site.lab.path("site.yaml"), &file);
        let ran = site.lab.run(&words("site apply site.yaml --yes"));
        assert_eq!(site.lab.items(&words("location list")).as_array().map(Vec::len), Some(locations), "{ran:?}");
    }
}

#[test]
#[ignore = "needs ipmi_sim"]
fn maintenance_ends_without_a_reason_and_records_one_that_is_given() {
    let mut site = Site::start(1);
    site.add_hosts();
    site.enrol(&[1]);
    let api = site.api(1, "operator");
    for body in [json!({}), json!({"reason": "repaired"})] {
        site.must("host maintenance on host1 --reason fan");
        assert_eq!(api.send("DELETE", "/hosts/host1/maintenance", &[], &body.to_string()).status, 200);
    }
    assert!(site.must("event list").contains("repaired"));
    site.must("host maintenance on host1 --reason fan");
    site.must("host maintenance off host1");
}
