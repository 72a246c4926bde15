//! `quorumfence demo`: a whole cluster on one machine, to learn from and to show.
//!
//! ```text
//!   bootstrap ─▶ lessons ─▶ timeline ─▶ verdict          the product is asked only for the timeline
//!       └─────────┴── Testbed: real (hosts/) or embedded ──▶ guest runs: the verdict's only source
//! ```
//!
//! [`cluster`] offers the same rig and bootstrap to test harnesses; [`controllers`] starts only the controllers.

#![expect(
    clippy::disallowed_methods,
    reason = "the demo is a piece of the world: real clocks, and names that no other run uses"
)]

pub mod bench;
pub mod cluster;
pub mod controllers;
pub mod hosts;

mod args;
mod bootstrap;
mod cloud;
mod console;
mod daemon;
mod embedded;
mod lessons;
mod pdu;
mod processes;
mod real;
mod remote;
mod run_directory;
mod shell;
mod testbed;
mod timeline;
mod verdict;

use std::fs::File;
use std::path::Path;

use quorumfence_machine::HostId;
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_server::telemetry;
use serde::Serialize;

use self::args::Storage;
pub use self::args::{Args, Lesson};
use self::cloud::Cloud;
use self::console::Console;
use self::embedded::Embedded;
use self::lessons::{Demo, play};
use self::real::Real;
use self::run_directory::RunDirectory;
use self::shell::Shell;
pub use self::testbed::Guest;
use self::testbed::Testbed;
use self::timeline::{Entry, Figures};
use self::verdict::{Judgement, judge};

/// The JSON output of one run.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Run {
    lesson: Lesson,
    mode: Mode,
    profile: quorumfence_node_server::config::Profile,
    held: bool,
    timeline: Vec<Entry>,
    figures: Figures,
    verdict: Judgement,
}

impl Printed for Run {
    const KIND: &'static str = "DemoRun";
}

/// Runs one lesson and checks the promises. A broken promise is an error.
pub async fn run(args: Args, format: Format) -> Result<(), Failure> {
    let is_json = args.json || format == Format::Json;
    let console = if is_json { Console::Stderr } else { Console::Stdout };
    let mode = mode(&args, console)?;
    if args.lesson == Lesson::Pdu && mode == Mode::Embedded && !embedded::bmc::is_installed() {
        let message = "this lesson uses the real fencing drivers, which need ipmi_sim: apt-get install openipmi";
        return Err(Failure::new(Exit::Failed, message));
    }
    let mut run_directory = RunDirectory::make()?;
    let log = File::create(run_directory.path().join("demo.log")).map_err(|error| Failure::of(Exit::Failed, &error))?;
    telemetry::start_in(log);
    let played = tokio::select! {
        played = build_and_run(mode, &args, console, run_directory.path()) => played,
        interrupted = interrupted() => match interrupted {
            Ok(()) => console.print("\nInterrupted: everything of this run is being removed."),
            Err(error) => Err(Failure::of(Exit::Failed, &error)),
        },
    };
    if played.is_err() {
        run_directory.keep();
        console.print(&format!("\nThe files of this run are kept in {}.", run_directory.path().display()))?;
    }
    played
}

/// What the hosts are made of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    Real,
    Embedded,
}

/// Chooses the mode, and refuses real mode where something is missing for it.
fn mode(args: &Args, console: Console) -> Result<Mode, Failure> {
    if args.storage == Storage::Ceph && (args.embedded || !rustix::process::geteuid().is_root()) {
        return Err(Failure::new(
            Exit::Usage,
            "--storage ceph needs real hosts; run it as root and without --embedded",
        ));
    }
    if args.lesson == Lesson::StorageFence && args.storage != Storage::Ceph {
        return Err(Failure::new(Exit::Usage, "this lesson fences a host in Ceph; add --storage ceph"));
    }
    if args.embedded {
        return Ok(Mode::Embedded);
    }
    if !rustix::process::geteuid().is_root() {
        console.print("Real hosts need root, so the hosts are simulated in this process (--embedded).\n")?;
        return Ok(Mode::Embedded);
    }
    let missing = real::missing();
    if missing.is_empty() {
        return Ok(Mode::Real);
    }
    let message = "the demo cannot make real hosts here; install what is missing, or add --embedded to simulate them";
    let mut failure = Failure::new(Exit::Failed, message);
    failure.causes = missing;
    Err(failure)
}

async fn build_and_run(mode: Mode, args: &Args, console: Console, directory: &Path) -> Result<(), Failure> {
    match mode {
        Mode::Real => {
            let description =
                "real: hosts are namespaces with libvirtd, QEMU guests and an agent; power-off really kills them";
            banner(
                console,
                args,
                directory,
                [description, "the BMCs (ipmi_sim), the power and the cables of the hosts"],
            )?;
            let mut testbed = Real::create(directory, console, args.lesson == Lesson::GuestHang)?;
            if args.storage == Storage::Ceph {
                testbed.start_ceph()?;
            }
            run_on(args, console, directory, testbed, mode).await
        }
        Mode::Embedded => {
            let description =
                "embedded: one process; three controllers over TLS on loopback with RocksDB, 8 hosts, 40 instances";
            banner(console, args, directory, [description, embedded::simulated_parts()])?;
            run_directory::remove_leftovers(run_directory::Leftovers::WithoutRig);
            let testbed = Embedded::create(directory, console)?;
            run_on(args, console, directory, testbed, mode).await
        }
    }
}

fn banner(console: Console, args: &Args, directory: &Path, [mode, simulated]: [&str; 2]) -> Result<(), Failure> {
    let facts = [
        ("mode", mode.to_string()),
        ("simulated", simulated.to_string()),
        (
            "profile",
            format!("{:?}, checks every {}", args.profile, bootstrap::check_interval(args.profile)).to_lowercase(),
        ),
        ("lesson", args.lesson.description().to_string()),
        ("$DIR", directory.display().to_string()),
    ];
    console.print(&format!("quorumfence {} demo\n", env!("CARGO_PKG_VERSION")))?;
    console.print(output::facts(&facts).trim_end())
}

/// Bootstraps the cluster, runs the lesson, and prints the results.
async fn run_on<S: Testbed>(
    args: &Args,
    console: Console,
    directory: &Path,
    mut testbed: S,
    mode: Mode,
) -> Result<(), Failure> {
    let shell = Shell::new(directory, console)?;
    let remote = bootstrap::bootstrap(&mut testbed, &shell, console, args.profile).await?;
    let victim: HostId = "host2".parse().expect("it is a name");
    bootstrap::arm(&shell, console, &victim).await?;
    let mut demo = Demo { testbed, remote, shell, console, victim };
    let record = play(&mut demo, args.lesson).await?;
    let timeline = timeline::of(&demo, &record)?;
    let figures = Figures::of(&demo, &record, &timeline);
    let verdict = judge(&demo, &record)?;
    let held = verdict.held();
    console.print(&format!("\nTimeline, in seconds since the fault:\n{}", timeline::lines(&timeline)))?;
    let lines = if record.guest.is_some() { figures.restart_lines() } else { figures.lines() };
    console.print(&format!("\nFigures:\n{}", lines.join("\n")))?;
    console.print(&format!("\nVerdict, from {}:\n{}", demo.testbed.evidence_source(), verdict.text().trim_end()))?;
    console.print(if held { "\nAll promises held." } else { "\nA PROMISE WAS BROKEN." })?;
    if console == Console::Stderr {
        let run = Run { lesson: args.lesson, mode, profile: args.profile, held, timeline, figures, verdict };
        output::print(Format::Json, &[run], |_| String::new())?;
    }
    if args.hold {
        console.print(&format!(
            "\nThe cluster keeps running. In another terminal:\n  export QUORUMFENCE_CONTEXT={}\n  quorumfence status\n\
             Ctrl-C ends it.",
            demo.shell.context().display()
        ))?;
        let _cloud = match mode {
            Mode::Embedded => open_cloud(args, console, directory).await?,
            Mode::Real => None,
        };
        demo.testbed.hold(&demo.shell).await?;
    }
    match held {
        true => Ok(()),
        false => Err(Failure::new(Exit::Failed, "a promise was broken; the verdict above says which")),
    }
}

/// Returns `None` if the cloud cannot start, as beside another demo. The lesson's cluster keeps running.
async fn open_cloud(args: &Args, console: Console, directory: &Path) -> Result<Option<Cloud>, Failure> {
    match Cloud::open(directory, console, args.profile).await {
        Ok(cloud) => Ok(Some(cloud)),
        Err(failure) => {
            console.print(&format!("\nClients of the Masakari API are not answered.\n{failure}"))?;
            Ok(None)
        }
    }
}

/// Waits for SIGINT or SIGTERM.
async fn interrupted() -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}
