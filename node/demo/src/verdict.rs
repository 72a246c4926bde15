//! Verdict: checks the promises against guest output and chassis records, independently of the product.

use std::collections::BTreeMap;
use std::time::Instant;

use quorumfence_machine::{Event, HostEvent, HostId, WallMillis};
use quorumfence_node_client::{Failure, output};
use serde::Serialize;

use super::hosts::GuestRun;
use super::lessons::{Demo, LessonRecord};
use super::remote::Committed;
use super::testbed::{Guest, Testbed, wall_at};
use super::timeline::seconds;
use crate::hosts::overlap::two_at_once;

/// A longer table shows only the guests that ran more than once.
const ROWS_MAX: usize = 20;

/// The start of a machine may be seen this much later than it was.
const SEEN_LATE_MS: u64 = 20;

/// Whether the promises held, and what the guests wrote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Judgement {
    pub(super) checks: Vec<Check>,
    pub(super) runs: Vec<RunRow>,
}

/// One promise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Check {
    pub(super) id: &'static str,
    pub(super) promise: String,
    /// What was seen against it; empty when it held.
    pub(super) broken: Vec<String>,
}

/// One run of one guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RunRow {
    pub(super) guest: String,
    pub(super) host: HostId,
    pub(super) machine_started_ms: Option<i64>,
    pub(super) first_line_ms: i64,
    pub(super) last_line_ms: i64,
}

impl Judgement {
    /// Returns whether every promise held.
    pub(super) fn held(&self) -> bool {
        self.checks.iter().all(|check| check.broken.is_empty())
    }

    /// Returns the verdict for people.
    pub(super) fn text(&self) -> String {
        let runs_of = |guest: &str| self.runs.iter().filter(|run| run.guest == guest).count();
        let (shown, quiet): (Vec<&RunRow>, Vec<&RunRow>) =
            self.runs.iter().partition(|run| self.runs.len() <= ROWS_MAX || runs_of(&run.guest) > 1);
        let rows = shown.iter().map(|run| {
            vec![
                format!("  {}", run.guest),
                run.host.to_string(),
                run.machine_started_ms.map_or_else(|| "-".into(), seconds),
                seconds(run.first_line_ms),
                seconds(run.last_line_ms),
            ]
        });
        let columns = ["  GUEST", "HOST", "MACHINE STARTED", "FIRST LINE", "LAST LINE"];
        let mut text = output::table(&columns, rows.collect(), "no guest wrote anything");
        if !quiet.is_empty() {
            text += &format!("  and {} guests with one run each\n", quiet.len());
        }
        text.push('\n');
        for check in &self.checks {
            let word = if check.broken.is_empty() { "held" } else { "BROKEN" };
            text += &format!("  {:<5} {:<7} {}\n", check.id, word, check.promise);
            for broken in &check.broken {
                text += &format!("        {broken}\n");
            }
        }
        text
    }
}

/// Judges a run.
pub(super) fn judge<S: Testbed>(demo: &Demo<S>, record: &LessonRecord) -> Result<Judgement, Failure> {
    let all = demo.testbed.runs();
    let runs_of = |guest: &Guest| all.get(&guest.instance).map(Vec::as_slice).unwrap_or_default();
    let guests: Vec<GuestHistory<'_>> =
        demo.testbed.guests().iter().map(|guest| GuestHistory { guest, runs: runs_of(guest) }).collect();
    let committed = demo.remote.committed(record.fault);
    let decisions = standing_decisions(&committed);
    let fences = decisions.len();
    let (victim, off) = (&demo.victim, demo.testbed.off_at(&demo.victim)?);
    let mut checks = Vec::new();
    if record.is_left_running {
        checks.push(still_writing(&guests, victim, decisions.first().map(|entry| entry.wall)));
    } else {
        checks.push(check(
            "S1",
            "no guest ever ran twice at the same time",
            guests.iter().filter_map(GuestHistory::twice),
        ));
        checks.extend(record.guest.is_none().then(|| off_first(&guests, victim, off)));
    }
    checks.extend(match &record.guest {
        Some(failed) => of_restart(&guests, failed, fences),
        None => of_recovery(&guests, victim, record, fences),
    });
    checks.extend(of_disks(&demo.testbed, &guests)?);
    let rows = guests.iter().flat_map(|history| history.runs.iter().map(|run| history.row(run, record.fault)));
    Ok(Judgement { checks, runs: rows.collect() })
}

/// Returns the decisions of the fences that were not withdrawn. A withdrawn fence proves nothing and moves no guest,
/// and the cluster may decide another in its place (rule 42 in deploy/docs/safety.md).
fn standing_decisions(committed: &[Committed]) -> Vec<&Committed> {
    let mut decisions = BTreeMap::new();
    for entry in committed {
        if let Event::FenceDecided { token, .. } = &entry.event {
            decisions.insert(token, entry);
        } else if let Event::HostChanged { what: HostEvent::FenceWithdrawn { token, .. }, .. } = &entry.event {
            decisions.remove(token);
        }
    }
    decisions.into_values().collect()
}

fn of_disks(testbed: &impl Testbed, guests: &[GuestHistory<'_>]) -> Result<Option<Check>, Failure> {
    let mut broken = Vec::new();
    for history in guests {
        let Some(disk) = testbed.disk(history.guest)? else { return Ok(None) };
        let runs = Vec::from_iter(history.runs.iter().map(|run| run.run.as_str()));
        broken.extend(disk_fault(&disk, &runs).map(|fault| format!("the disk of {} {fault}", history.guest.name)));
    }
    let promise = "each run of each guest wrote to its disk, after the last record of the run before";
    Ok(Some(check("disk", promise, broken.into_iter())))
}

/// Returns what is wrong with a disk, which must hold the records of these runs, one run after the other.
fn disk_fault(disk: &str, runs: &[&str]) -> Option<String> {
    let records = disk.lines().filter_map(|line| line.strip_prefix("quorumfence-log "));
    let mut writers = Vec::from_iter(records.filter_map(|record| record.split(' ').nth(1)));
    writers.dedup();
    match runs.iter().position(|run| !writers.contains(run)) {
        Some(place) => Some(format!("has no record of run {}", place + 1)),
        None => (writers != runs).then(|| "has records of several runs in turn".into()),
    }
}

fn of_restart(guests: &[GuestHistory<'_>], failed: &Guest, fences: usize) -> Vec<Check> {
    let (lost, others): (Vec<_>, Vec<_>) = guests.iter().partition(|history| history.guest == failed);
    let hosts = Vec::from_iter(lost.iter().flat_map(|history| history.runs).map(|run| run.host.as_str()));
    let wrong = (hosts != [failed.home.as_str(); 2]).then(|| format!("it ran on {}", hosts.join(", then on ")));
    let fenced = (fences > 0).then(|| format!("{fences} fences were decided and not withdrawn"));
    vec![
        check("once", &format!("{} was restarted once, on its own host", failed.name), wrong.into_iter()),
        check(
            "rest",
            "no host was fenced, and no other guest was touched",
            others.iter().filter_map(|history| history.disturbed()).chain(fenced),
        ),
    ]
}

/// Without this, the disks would show nothing about a fence that leaves its host running.
fn still_writing(guests: &[GuestHistory<'_>], victim: &HostId, decided: Option<WallMillis>) -> Check {
    let ran_on =
        |run: &GuestRun| run.host == *victim && decided.is_some_and(|decided| wall_at(run.last_at).0 > decided.0);
    let ended = guests.iter().filter(|history| history.guest.home == *victim && !history.runs.iter().any(ran_on));
    let promise = format!("the guests of {victim} were still writing when its fence was decided");
    check("alive", &promise, ended.map(|history| format!("{} had ended by then", history.guest.name)))
}

fn off_first(guests: &[GuestHistory<'_>], victim: &HostId, off: Option<WallMillis>) -> Check {
    let lost = guests.iter().filter(|history| history.guest.home == *victim);
    let promise = format!("nothing of {victim} started elsewhere before {victim} was off");
    check("S2", &promise, lost.flat_map(|history| history.early(victim, off, "was off")))
}

fn of_recovery(guests: &[GuestHistory<'_>], victim: &HostId, record: &LessonRecord, fences: usize) -> Vec<Check> {
    let (lost, others): (Vec<_>, Vec<_>) = guests.iter().partition(|history| history.guest.home == *victim);
    let mut checks = vec![
        check(
            "L2",
            &format!("every protected guest of {victim} runs again"),
            lost.iter().filter_map(|history| history.missing(victim)),
        ),
        check(
            "L5",
            "the forecast said which guests would come back without a person",
            lost.iter().filter_map(|history| history.mistold(victim, record)),
        ),
        check(
            "once",
            "one fence, and one start of each guest",
            lost.iter()
                .filter_map(|history| history.restarted(victim))
                .chain((fences != 1).then(|| format!("{fences} fences were decided and not withdrawn"))),
        ),
        check(
            "rest",
            "guests of the other hosts were not touched",
            others.iter().filter_map(|history| history.disturbed()),
        ),
    ];
    if let Some(released) = record.released {
        let early = lost.iter().flat_map(|history| history.early(victim, Some(released), "was confirmed dead"));
        checks.push(check("still", "nothing moved before a person confirmed", early));
    }
    checks
}

fn check(id: &'static str, promise: &str, broken: impl Iterator<Item = String>) -> Check {
    Check { id, promise: promise.into(), broken: broken.collect() }
}

/// One guest, and what it wrote.
struct GuestHistory<'a> {
    guest: &'a Guest,
    runs: &'a [GuestRun],
}

impl GuestHistory<'_> {
    fn twice(&self) -> Option<String> {
        let (one, other) = two_at_once(self.runs)?;
        Some(format!("{} ran on {} and on {} at once", self.guest.name, one.host, other.host))
    }

    fn mistold(&self, victim: &HostId, record: &LessonRecord) -> Option<String> {
        let name = &self.guest.name;
        let Some(outlook) = record.forecasts.get(&self.guest.instance) else {
            return Some(format!("{name} had no forecast"));
        };
        let came_back = record.released.is_none() && self.missing(victim).is_none();
        (outlook.is_ok() != came_back)
            .then(|| format!("the forecast of {name} was wrong: {}", outlook.description("recovered")))
    }

    fn elsewhere(&self, victim: &HostId) -> impl Iterator<Item = &GuestRun> {
        self.runs.iter().filter(move |run| run.host != *victim)
    }

    fn early(&self, victim: &HostId, limit: Option<WallMillis>, condition: &str) -> Vec<String> {
        let is_early = |run: &&GuestRun| limit.is_none_or(|limit| began(run).0 < limit.0 + SEEN_LATE_MS);
        let early = self.elsewhere(victim).filter(is_early);
        early.map(|run| format!("{} started on {} before {victim} {condition}", self.guest.name, run.host)).collect()
    }

    fn missing(&self, victim: &HostId) -> Option<String> {
        self.elsewhere(victim).next().is_none().then(|| format!("{} does not run again", self.guest.name))
    }

    fn restarted(&self, victim: &HostId) -> Option<String> {
        let starts = self.elsewhere(victim).count();
        (starts > 1).then(|| format!("{} was started {starts} times", self.guest.name))
    }

    fn disturbed(&self) -> Option<String> {
        (self.runs.len() != 1).then(|| format!("{} ran {} times", self.guest.name, self.runs.len()))
    }

    fn row(&self, run: &GuestRun, fault: WallMillis) -> RunRow {
        let since = |at: Instant| wall_at(at).0.cast_signed() - fault.0.cast_signed();
        RunRow {
            guest: self.guest.name.clone(),
            host: run.host.clone(),
            machine_started_ms: run.qemu_at.map(since),
            first_line_ms: since(run.first_at),
            last_line_ms: since(run.last_at),
        }
    }
}

fn began(run: &GuestRun) -> WallMillis {
    wall_at(run.qemu_at.map_or(run.first_at, |at| at.min(run.first_at)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorumfence_machine::{Hold, InstanceId, LogIndex, Reason, Token};

    use super::*;

    fn host(name: &str) -> HostId {
        name.parse().expect("it is a name")
    }

    /// Builds runs of one guest whose home is host2 from seconds: start, last line.
    fn check(
        spans: &[(&str, u64, u64)],
        checker: impl Fn(&GuestHistory<'_>, Instant) -> Vec<String>,
        expected: &[&str],
    ) {
        let began = Instant::now().checked_sub(Duration::from_secs(100)).expect("the machine runs for a while");
        let at = |seconds: u64| began + Duration::from_secs(seconds);
        let runs: Vec<GuestRun> = spans
            .iter()
            .enumerate()
            .map(|(number, (name, first, last))| GuestRun {
                host: host(name),
                run: number.to_string(),
                qemu_at: None,
                first_at: at(*first),
                last_at: at(*last),
            })
            .collect();
        let guest = Guest { instance: InstanceId([1; 16]), name: "db".into(), home: host("host2") };
        assert_eq!(checker(&GuestHistory { guest: &guest, runs: &runs }, began), expected, "{spans:?}");
    }

    #[test]
    fn a_second_fence_counts_unless_the_first_was_withdrawn() {
        let entry = |at, event| Committed { at: LogIndex(at), wall: WallMillis(at), event };
        let decided = |at| entry(at, Event::FenceDecided { host: host("host2"), token: Token(LogIndex(at)) });
        let what = HostEvent::FenceWithdrawn { token: Token(LogIndex(1)), why: Reason::Host(Hold::NotOff) };
        let withdrawn = entry(2, Event::HostChanged { host: host("host2"), what });
        let standing = |log: &[Committed]| Vec::from_iter(standing_decisions(log).iter().map(|entry| entry.at.0));
        assert_eq!(standing(&[decided(1), decided(3)]), [1, 3]);
        assert_eq!(standing(&[decided(1), withdrawn, decided(3)]), [3]);
    }

    #[test]
    fn a_guest_that_runs_twice_at_once_is_seen() {
        let twice = |history: &GuestHistory<'_>, _| Vec::from_iter(history.twice());
        check(&[("host2", 0, 10), ("host1", 12, 20)], twice, &[]);
        check(&[("host2", 0, 10), ("host1", 8, 20)], twice, &["db ran on host2 and on host1 at once"]);
    }

    #[test]
    fn a_start_before_the_host_was_off_is_seen() {
        let early = |history: &GuestHistory<'_>, began: Instant| {
            let off = wall_at(began + Duration::from_secs(11));
            history.early(&host("host2"), Some(off), "was off")
        };
        check(&[("host2", 0, 10), ("host1", 12, 20)], early, &[]);
        check(&[("host2", 0, 9), ("host1", 10, 20)], early, &["db started on host1 before host2 was off"]);
        let never_off = |history: &GuestHistory<'_>, _| history.early(&host("host2"), None, "was off");
        check(&[("host2", 0, 9), ("host1", 10, 20)], never_off, &["db started on host1 before host2 was off"]);
    }

    #[test]
    fn a_guest_that_is_missing_or_was_started_twice_is_seen() {
        let missing = |history: &GuestHistory<'_>, _| Vec::from_iter(history.missing(&host("host2")));
        check(&[("host2", 0, 10), ("host1", 12, 20)], missing, &[]);
        check(&[("host2", 0, 10)], missing, &["db does not run again"]);
        let restarted = |history: &GuestHistory<'_>, _| Vec::from_iter(history.restarted(&host("host2")));
        check(&[("host2", 0, 10), ("host1", 12, 20)], restarted, &[]);
        let starts = [("host2", 0, 10), ("host1", 12, 20), ("host3", 21, 30)];
        check(&starts, restarted, &["db was started 2 times"]);
        check(&starts, |history, _| Vec::from_iter(history.disturbed()), &["db ran 3 times"]);
    }

    #[test]
    fn a_run_that_wrote_nothing_or_beside_another_breaks_the_promise_about_disks() {
        for (writers, fault) in [
            ("aabb", None),
            ("aa", Some("has no record of run 2")),
            ("abab", Some("has records of several runs in turn")),
        ] {
            let disk = String::from_iter(writers.chars().map(|run| format!("quorumfence-log id {run} 0 \n")));
            assert_eq!(disk_fault(&disk, &["a", "b"]).as_deref(), fault);
        }
    }
}
