//! Benchmark commands.

use super::lab::{Lab, failed};

#[test]
fn commits_and_reads_are_measured_and_change_nothing() {
    let (lab, _) = Lab::with_one_controller();
    let alone = "error: this needs a person to confirm it, and there is no terminal; nothing was done. The controllers of \
                 cluster lab are kept busy for 24 s. A host that dies meanwhile may be fenced later. Give --yes if a script \
                 has made sure of it.\n";
    assert_eq!(lab.run(&["bench", "commit"]), failed(2, alone));
    let before = lab.must(&["-o", "json", "event", "list"]);
    let rows = lab.items(&["--yes", "bench", "commit", "--clients", "1,4", "--lasts", "200ms"]);
    let rows = rows.as_array().expect("a list");
    let asked: Vec<String> = rows.iter().map(|row| format!("{} {}", row["asked"], row["clients"])).collect();
    assert_eq!(asked, ["\"commit\" 1", "\"commit\" 4", "\"read\" 1", "\"read\" 4"]);
    for row in rows {
        assert_eq!(row["failed"], 0, "{row}");
        assert!(row["perSecond"].as_u64() > Some(0), "{row}");
    }
    assert_eq!(lab.must(&["-o", "json", "event", "list"]), before);
}

#[test]
fn simulated_hosts_are_heard_and_missed_by_controllers_of_their_own() {
    let lab = Lab::empty();
    let rows = lab.items(&["bench", "hosts", "--hosts", "40", "--instances", "60", "--lasts", "2s", "--lose", "1"]);
    let measured = &rows[0];
    assert_eq!((&measured["hosts"], &measured["instances"]), (&40.into(), &60.into()));
    let controllers = measured["controllers"].as_array().expect("a list");
    let names: Vec<&str> = controllers.iter().filter_map(|row| row["controller"].as_str()).collect();
    assert_eq!(names, ["controller-1", "controller-2", "controller-3"]);
    for row in controllers {
        assert!(row["heartbeatsPerSecond"].as_u64() > Some(0) && row["memoryMib"].as_u64() > Some(0), "{row}");
    }
    assert_eq!(measured["silenced"][0]["hosts"], 1);
}

#[test]
fn the_measurement_goes_on_after_a_pause_of_all_controllers() {
    let rows =
        Lab::empty().items(&["bench", "hosts", "--hosts", "40", "--lasts", "2s", "--pause", "6s", "--lose", "1"]);
    let measured = &rows[0];
    assert!(measured["backAfterUs"].is_u64() && measured["silenced"][0]["lateMaxUs"].is_u64(), "{measured}");
}

#[test]
fn the_storm_brake_holds_when_many_hosts_fall_silent_with_their_bmcs() {
    let rows = Lab::empty().items(&["bench", "hosts", "--hosts", "40", "--lasts", "2s", "--lose", "30%", "--armed"]);
    let armed = &rows[0]["armed"];
    assert_eq!((&armed["fencesDecided"], &armed["stormBrakeClosed"]), (&0.into(), &true.into()), "{armed}");
}

#[test]
fn controllers_are_not_made_to_take_themselves_for_cut_off() {
    let refused = "error: 3 of 4 hosts would be silent in the end. A controller that reaches fewer than half of \
                   the hosts assumes that it is cut off, and declares none lost; lower --lose or raise --hosts\n";
    assert_eq!(Lab::empty().run(&["bench", "hosts", "--hosts", "4"]), failed(2, refused));
}
