//! Lessons: the demo's fault scenarios, written once for both testbeds.

use std::collections::BTreeMap;
use std::time::Duration;

use quorumfence_machine::{ControllerId, Event, HostId, InstanceId, WallMillis};
use quorumfence_node_client::view::protection::{ForecastView, OutlookView};
use quorumfence_node_client::{Exit, Failure};
use tokio::time::sleep;

use super::args::Lesson;
use super::bootstrap::SEGMENT;
use super::console::Console;
use super::pdu;
use super::remote::{Committed, Remote, until};
use super::shell::Shell;
use super::testbed::{GUEST_CHECK_SECONDS, Guest, Testbed, wall};
use super::timeline::{Entry, Step};

/// Longest wait for one step of a lesson.
const STEP_TIMEOUT: Duration = Duration::from_secs(240);

/// While no BMC answers, nothing may move for at least this long.
const NO_RECOVERY_WAIT: Duration = Duration::from_secs(6);

/// A second copy would have written by then.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Poll interval for the new leader.
const LEADER_POLL: Duration = Duration::from_millis(5);

/// Everything that a lesson needs to run.
#[derive(Debug)]
pub(super) struct Demo<S> {
    pub(super) testbed: S,
    pub(super) remote: Remote,
    pub(super) shell: Shell,
    pub(super) console: Console,
    /// The host that fails.
    pub(super) victim: HostId,
}

/// What a lesson did, for the timeline and the verdict.
#[derive(Debug, Clone, Default)]
pub(super) struct LessonRecord {
    /// When the fault began.
    pub(super) fault: WallMillis,
    /// What the demo itself did.
    pub(super) notes: Vec<Entry>,
    /// When a person released the host's guests, where one had to.
    pub(super) released: Option<WallMillis>,
    /// Whether the failed host runs on, so that only the disks can show that it was fenced.
    pub(super) is_left_running: bool,
    /// From the leader's death to the next commit, where the leader died.
    pub(super) next_commit_ms: Option<u64>,
    /// The guest that failed, where no host did.
    pub(super) guest: Option<Guest>,
    /// The events about that guest, which controllers' timelines lack.
    pub(super) guest_events: Vec<Committed>,
    /// What `whatif` had said of each guest of the failed host, for this kind of failure.
    pub(super) forecasts: BTreeMap<InstanceId, OutlookView>,
}

/// Plays one lesson to its end.
pub(super) async fn play<S: Testbed>(demo: &mut Demo<S>, lesson: Lesson) -> Result<LessonRecord, Failure> {
    if lesson == Lesson::Pdu {
        demo.console
            .print(&format!("\n{} has two power supplies. Their outlets become its second level:", demo.victim))?;
        pdu::add_outlets(&demo.shell, &demo.victim).await?;
    }
    if lesson == Lesson::StorageFence {
        opt_in_to_ceph_fencing(demo).await?;
    }
    let forecasts = forecast(demo, lesson).await?;
    let mut record = match lesson {
        Lesson::PowerCut => power_cut(demo).await,
        Lesson::Partition => partition(demo).await,
        Lesson::BmcDead => bmc_dead(demo).await,
        Lesson::Pdu => go_dark(demo).await,
        Lesson::StorageFence => storage_fence(demo).await,
        Lesson::HostReturns => shutdown(demo).await,
        Lesson::LeaderDies => leader_dies(demo).await,
        Lesson::GuestCrash => guest_crash(demo).await,
        Lesson::GuestHang => guest_hang(demo).await,
    }?;
    record.forecasts = forecasts;
    match &record.guest {
        Some(guest) => restarted(demo, guest).await?,
        None => recovered(demo, &record).await?,
    }
    until("the first write of every guest", STEP_TIMEOUT, async || {
        Ok(demo.testbed.guests().iter().all(|guest| demo.testbed.has_tried_its_disk(guest)))
    })
    .await?;
    if lesson == Lesson::HostReturns {
        host_returns(demo, &mut record).await?;
    }
    sleep(SETTLE_TIME).await;
    if record.guest.is_some() {
        let events = demo.remote.events(ControllerId(1), 0).await?.into_iter();
        let events = events.filter(|row| matches!(row.event, Event::InstanceChanged { .. }));
        record.guest_events = events.map(|row| Committed { at: row.at, wall: row.wall, event: row.event }).collect();
    }
    record.notes.sort_by_key(|note| note.wall_ms);
    Ok(record)
}

/// Shows and returns the forecast for the failure that a lesson is about to cause.
async fn forecast<S: Testbed>(
    demo: &mut Demo<S>,
    lesson: Lesson,
) -> Result<BTreeMap<InstanceId, OutlookView>, Failure> {
    let outlook: fn(ForecastView) -> OutlookView = match lesson {
        Lesson::PowerCut | Lesson::HostReturns => |forecast| forecast.power_loss,
        Lesson::Partition | Lesson::LeaderDies => |forecast| forecast.hang,
        Lesson::BmcDead | Lesson::Pdu | Lesson::StorageFence => |forecast| forecast.dark,
        Lesson::GuestCrash | Lesson::GuestHang => return Ok(BTreeMap::new()),
    };
    let mut outlooks = BTreeMap::new();
    until("a forecast that is known", STEP_TIMEOUT, async || {
        let guests = demo.remote.what_if(&demo.victim).await?.guests.into_iter();
        outlooks = guests.filter_map(|guest| Some((guest.instance, outlook(guest.forecast?)))).collect();
        Ok(outlooks.values().all(|outlook| outlook.result != "unknown"))
    })
    .await?;
    demo.console.print("\nThe forecast, before anything fails:")?;
    demo.shell.show(&["whatif", demo.victim.as_str()]).await?;
    Ok(outlooks)
}

async fn power_cut<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let mut record = begin(demo, &format!("the power of {} is cut, as a whole", demo.victim))?;
    demo.testbed.cut_power(&demo.victim).await?;
    record.note(format!("everything on {} is dead", demo.victim));
    Ok(record)
}

fn first_guest<S: Testbed>(demo: &Demo<S>) -> Guest {
    demo.testbed.guests().iter().find(|guest| guest.home == demo.victim).expect("every host has a guest").clone()
}

async fn guest_crash<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let guest = first_guest(demo);
    let record = begin(demo, &format!("the process of {} on {} is killed", guest.name, guest.home))?;
    demo.testbed.crash_guest(&guest).await?;
    Ok(LessonRecord { guest: Some(guest), ..record })
}

async fn guest_hang<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let guest = first_guest(demo);
    demo.console.print(&format!(
        "\n{} opts in to checks through its guest agent, here every {GUEST_CHECK_SECONDS} s:",
        guest.name
    ))?;
    demo.shell.show(&["instance", "set", &guest.name, "--heartbeat", "on"]).await?;
    until("the guest agent's first answer", STEP_TIMEOUT, async || Ok(demo.testbed.guest_answers(&guest))).await?;
    // Watching begins with the first answer to the host's agent.
    sleep(Duration::from_secs(u64::from(3 * GUEST_CHECK_SECONDS))).await;
    let record = begin(demo, &format!("the kernel of {} hangs; its process lives on", guest.name))?;
    demo.testbed.hang_guest(&guest).await?;
    Ok(LessonRecord { guest: Some(guest), ..record })
}

async fn restarted<S: Testbed>(demo: &Demo<S>, guest: &Guest) -> Result<(), Failure> {
    demo.console.print(&format!("  ... waiting until {} writes again", guest.name))?;
    let is_back = || demo.testbed.runs().get(&guest.instance).is_some_and(|runs| runs.len() > 1);
    until("the guest's restart", STEP_TIMEOUT, async || Ok(is_back())).await?;
    demo.shell.show(&["explain", "instance", &guest.name]).await
}

async fn shutdown<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    until("the start guard's table", STEP_TIMEOUT, async || Ok(demo.testbed.is_guarded(&demo.victim))).await?;
    demo.console
        .print(&format!("\n{} shuts down: its agent stops, and libvirt-guests saves its guests.", demo.victim))?;
    demo.testbed.save_guests(&demo.victim).await?;
    power_cut(demo).await
}

async fn host_returns<S: Testbed>(demo: &mut Demo<S>, record: &mut LessonRecord) -> Result<(), Failure> {
    let victim = demo.victim.clone();
    demo.console
        .print(&format!("\n{victim} boots, and libvirt-guests tries to resume the guests that now run elsewhere:"))?;
    let refusals = demo.testbed.boot_and_resume(&victim).await?;
    refusals.iter().try_for_each(|refusal| demo.console.print(&format!("  {refusal}")))?;
    record.note(format!("the start guard on {victim} refused {} start(s)", refusals.len()));
    demo.console.print(&format!("  ... waiting until {victim} is admitted"))?;
    let is_admitted = |event: &Event| matches!(event, Event::HostAdmitted { host, .. } if *host == victim);
    wait_for_event(demo, record, "the host's admission", is_admitted).await?;
    demo.shell.show(&["instance", "list"]).await
}

async fn partition<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let record =
        begin(demo, &format!("the network cable of {} is pulled; the host and its guests live on", demo.victim))?;
    demo.testbed.isolate(&demo.victim).await?;
    Ok(record)
}

async fn go_dark<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let victim = demo.victim.clone();
    let mut record = begin(demo, &format!("the power of {victim} and of its BMC is cut"))?;
    demo.testbed.kill_bmc(&victim).await?;
    demo.testbed.cut_power(&victim).await?;
    record.note(format!("{victim} and its BMC are dead"));
    Ok(record)
}

async fn opt_in_to_ceph_fencing<S: Testbed>(demo: &mut Demo<S>) -> Result<(), Failure> {
    let fsid = demo.testbed.ceph_fsid()?.expect("the lesson is refused without Ceph");
    demo.console.print("\nThe segment opts in to Ceph fencing:")?;
    demo.shell.show(&["segment", "set", SEGMENT, "--ceph-fencing", &fsid]).await?;
    until("the controllers' check of their access to Ceph", STEP_TIMEOUT, async || {
        let guests = demo.remote.what_if(&demo.victim).await?.guests;
        Ok(guests.iter().all(|guest| guest.forecast.as_ref().is_some_and(|forecast| forecast.dark.is_ok())))
    })
    .await
}

async fn storage_fence<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let victim = demo.victim.clone();
    let what = format!("{victim} and its BMC are cut off from the controllers; its guests go on writing to Ceph");
    let record = begin(demo, &what)?;
    demo.testbed.kill_bmc(&victim).await?;
    demo.testbed.cut_off_from_controllers(&victim).await?;
    Ok(LessonRecord { is_left_running: true, ..record })
}

async fn bmc_dead<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let (victim, mut record) = (demo.victim.clone(), go_dark(demo).await?);
    wait_for_event(
        demo,
        &record,
        "a fence attempt that fails",
        |event| matches!(event, Event::FenceAttemptFailed { host, .. } if *host == victim),
    )
    .await?;
    demo.console.print(&format!(
        "\nNo level can prove {victim} off, so nothing moves. The demo waits {} s; then an operator asks why:",
        NO_RECOVERY_WAIT.as_secs()
    ))?;
    sleep(NO_RECOVERY_WAIT).await;
    demo.shell.show(&["status"]).await?;
    demo.shell.show(&["explain", "host", victim.as_str()]).await?;
    demo.console.print(&format!("\nThe operator went to the rack, saw that {victim} has no power, and says so:"))?;
    record.released = Some(wall());
    record.note(format!("an operator confirms that {victim} is dead"));
    let reason = "seen in the rack without power";
    demo.shell.show(&["host", "confirm-dead", victim.as_str(), "--yes", "--reason", reason]).await?;
    Ok(record)
}

async fn leader_dies<S: Testbed>(demo: &mut Demo<S>) -> Result<LessonRecord, Failure> {
    let victim = demo.victim.clone();
    // A silent BMC holds the moment between the decision and the power-off open.
    demo.testbed.silence_bmc(&victim).await?;
    let mut record = begin(demo, &format!("the network cable of {victim} is pulled, and its BMC is slow to answer"))?;
    let leader = demo.remote.leader().await?;
    demo.testbed.isolate(&victim).await?;
    wait_for_event(
        demo,
        &record,
        "the decision",
        |event| matches!(event, Event::FenceDecided { host, .. } if *host == victim),
    )
    .await?;
    let killed = format!("{leader} is killed: it led, and the decision is committed");
    record.notes.push(Entry::note(wall(), Step::LeaderKilled, &killed));
    demo.testbed.kill_controller(leader).await?;
    record.next_commit_ms = Some(next_commit(demo, leader).await?);
    demo.testbed.wake_bmc(&victim).await?;
    record.note(format!("the BMC of {victim} answers again"));
    Ok(record)
}

fn begin<S: Testbed>(demo: &Demo<S>, what: &str) -> Result<LessonRecord, Failure> {
    let fault = wall();
    demo.console.print(&format!("\nFault: {what}."))?;
    Ok(LessonRecord { fault, notes: vec![Entry::note(fault, Step::Fault, what)], ..LessonRecord::default() })
}

impl LessonRecord {
    fn note(&mut self, what: String) {
        self.notes.push(Entry::note(wall(), Step::Demo, &what));
    }
}

async fn wait_for_event<S: Testbed>(
    demo: &Demo<S>,
    record: &LessonRecord,
    what: &str,
    predicate: impl Fn(&Event) -> bool,
) -> Result<(), Failure> {
    until(what, STEP_TIMEOUT, async || {
        Ok(demo.remote.committed(record.fault).iter().any(|entry| predicate(&entry.event)))
    })
    .await
}

/// Returns the milliseconds until the others have a leader whose entries are committed.
async fn next_commit<S: Testbed>(demo: &mut Demo<S>, dead: ControllerId) -> Result<u64, Failure> {
    let death = wall();
    let mut before: Option<(u64, u64)> = None;
    loop {
        let states = demo.remote.own_states().await;
        let newest =
            states.iter().filter(|state| state.controller != dead.0).map(|state| (state.term, state.applied)).max();
        let led = |term: u64| {
            let leads = |state: &quorumfence_proto::pb::StatusReply| {
                state.term == term && state.leader.as_ref().is_some_and(|leader| leader.id != dead.0)
            };
            states.iter().any(leads)
        };
        let since = wall().0 - death.0;
        match (before, newest) {
            (None, newest) => before = newest,
            (Some((_, applied)), Some(newest)) if newest.1 > applied && led(newest.0) => return Ok(since),
            (Some(_), _) => {}
        }
        if since > u64::try_from(STEP_TIMEOUT.as_millis()).expect("some minutes") {
            return Err(Failure::new(Exit::TimedOut, "the two controllers that are left did not elect a leader"));
        }
        sleep(LEADER_POLL).await;
    }
}

/// Waits until every guest of the victim writes again elsewhere and the log says that the recovery is finished.
async fn recovered<S: Testbed>(demo: &Demo<S>, record: &LessonRecord) -> Result<(), Failure> {
    let victim = &demo.victim;
    demo.console.print("  ... waiting until every guest of the host writes again elsewhere")?;
    let what = format!("the recovery of every guest of {victim}");
    until(&what, STEP_TIMEOUT, async || {
        let runs = demo.testbed.runs();
        let is_back = |guest: &Guest| {
            let runs = runs.get(&guest.instance).map(Vec::as_slice).unwrap_or_default();
            runs.iter().any(|run| run.host != *victim)
        };
        let mut lost = demo.testbed.guests().iter().filter(|guest| guest.home == *victim);
        let finished = |event: &Event| matches!(event, Event::RecoveryFinished { host, .. } if host == victim);
        Ok(lost.all(is_back) && demo.remote.committed(record.fault).iter().any(|entry| finished(&entry.event)))
    })
    .await
}
