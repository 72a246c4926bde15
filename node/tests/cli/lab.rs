//! Test harness: controllers as processes on loopback, in a temporary directory.

#[path = "port.rs"]
mod port;

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

pub(crate) use self::port::free_address;

/// Everything here takes far less, also on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What is printed of each log when a test fails.
const LOG_LINES: usize = 40;

/// The program.
pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_quorumfence");

/// A command's output and exit code.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ran {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// A directory, an operator context in it, and the processes that were started.
pub(crate) struct Lab {
    place: TempDir,
    program: PathBuf,
    processes: Vec<Child>,
}

impl Lab {
    /// Returns a laboratory without any controller.
    pub(crate) fn empty() -> Self {
        Self::running(Path::new(BINARY))
    }

    /// The same, whose commands and nodes are another build.
    pub(crate) fn running(program: &Path) -> Self {
        Self {
            place: tempfile::tempdir().expect("a temporary directory"),
            program: program.into(),
            processes: Vec::new(),
        }
    }

    /// Returns a laboratory with one controller that runs, and its address.
    pub(crate) fn with_one_controller() -> (Self, String) {
        let mut lab = Self::empty();
        let address = lab.found();
        lab.start_controller("c1");
        lab.eventually(&["status"], |ran| ran.code == 0);
        (lab, address)
    }

    /// Founds a cluster and returns its first controller's address.
    pub(crate) fn found(&self) -> String {
        let address = free_address();
        let ran = self.run(&[
            "cluster",
            "init",
            "--name",
            "lab",
            "--data-dir",
            "c1",
            "--listen",
            &address,
            "--advertise",
            &address,
            "--profile",
            "fast",
        ]);
        assert_eq!(ran.code, 0, "{ran:?}");
        address
    }

    /// Enables failpoints from a controller's next start. Files in its `stalls` folder activate them.
    pub(crate) fn allow_stalls(&self, place: &str) {
        for folder in ["controller.d", "stalls"] {
            std::fs::create_dir_all(self.path(place).join(folder)).expect("a folder");
        }
        write(&self.path(place).join("controller.d/stalls.toml"), "laboratory = true");
    }

    /// Starts the controller in a data directory.
    pub(crate) fn start_controller(&mut self, data_dir: &str) -> u32 {
        let config = format!("{data_dir}/controller.toml");
        self.start(&["controller", "run", "--config", &config], data_dir)
    }

    /// Starts a background process, and returns its id.
    pub(crate) fn start(&mut self, arguments: &[&str], log: &str) -> u32 {
        self.start_with(arguments, log, &[])
    }

    /// The same, with extra environment variables.
    pub(crate) fn start_with(&mut self, arguments: &[&str], log: &str, variables: &[(&str, &str)]) -> u32 {
        self.start_program(&self.program.clone(), arguments, log, variables)
    }

    /// The same, of another build.
    pub(crate) fn start_program(
        &mut self,
        program: &Path,
        arguments: &[&str],
        log: &str,
        variables: &[(&str, &str)],
    ) -> u32 {
        let log = std::fs::File::create(self.path(&format!("{log}.log"))).expect("a log");
        let process = self
            .command_of(program)
            .args(arguments)
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        let process = process.expect("the binary starts");
        let id = process.id();
        self.processes.push(process);
        id
    }

    /// Starts a background process that prints into a file.
    pub(crate) fn start_printing(&mut self, arguments: &[&str], file: &str) {
        let out = std::fs::File::create(self.path(file)).expect("a file");
        let log = std::fs::File::create(self.path(&format!("{file}.log"))).expect("a log");
        let process = self.command(arguments).stdin(Stdio::null()).stdout(out).stderr(log).spawn();
        self.processes.push(process.expect("the binary starts"));
    }

    /// Ends a process at once, as a power cut would.
    pub(crate) fn kill(&mut self, id: u32) {
        let process = self.processes.iter_mut().find(|process| process.id() == id).expect("it was started here");
        process.kill().expect("it runs");
        process.wait().expect("it ends");
    }

    /// Waits until a process ends by itself, and returns its exit code.
    pub(crate) fn ended(&mut self, id: u32) -> Option<i32> {
        let process = self.processes.iter_mut().find(|process| process.id() == id).expect("it was started here");
        for _ in 0..TIMEOUT.as_millis() / 100 {
            if let Some(status) = process.try_wait().expect("it can be asked") {
                return status.code();
            }
            std::thread::park_timeout(Duration::from_millis(100));
        }
        panic!("it did not end within {TIMEOUT:?}");
    }

    /// Asks a process to stop and returns its exit code.
    pub(crate) fn stop(&mut self, id: u32) -> Option<i32> {
        self.signal(id, rustix::process::Signal::TERM).wait().expect("it ends").code()
    }

    /// Sends a signal to a process.
    pub(crate) fn signal(&mut self, id: u32, signal: rustix::process::Signal) -> &mut Child {
        let process = self.processes.iter_mut().find(|process| process.id() == id).expect("it was started here");
        let pid = rustix::process::Pid::from_child(process);
        rustix::process::kill_process(pid, signal).expect("it runs");
        process
    }

    /// Runs the binary to its end.
    pub(crate) fn run(&self, arguments: &[&str]) -> Ran {
        ran(self.command(arguments))
    }

    /// Runs the binary to its end as a person would: all that it writes goes to a terminal, and is in `out`.
    pub(crate) fn on_a_terminal(&self, arguments: &[&str]) -> Ran {
        ran(self.terminal(arguments))
    }

    /// Starts the binary on a terminal whose screen is a file, and returns its id and its keyboard.
    pub(crate) fn start_on_a_terminal(&mut self, arguments: &[&str], screen: &str) -> (u32, ChildStdin) {
        let screen = std::fs::File::create(self.path(screen)).expect("a file");
        let mut process = self.terminal(arguments).stdin(Stdio::piped()).stdout(screen).spawn().expect("it starts");
        let started = (process.id(), process.stdin.take().expect("it is piped"));
        self.processes.push(process);
        started
    }

    fn terminal(&self, arguments: &[&str]) -> Command {
        let line = [&[BINARY], arguments].concat().join(" ");
        let mut script = self.command_of("script");
        script
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .env("TERM", "xterm")
            .env("SHELL", "/bin/sh");
        script
    }

    /// Runs the binary, which must succeed, and returns what it printed.
    pub(crate) fn must(&self, arguments: &[&str]) -> String {
        let ran = self.run(arguments);
        assert_eq!(ran.code, 0, "{arguments:?} {ran:?}");
        ran.out
    }

    /// Runs the binary, which must succeed, and returns the items of its document.
    pub(crate) fn items(&self, arguments: &[&str]) -> Value {
        let printed = self.must(&[&["-o", "json"], arguments].concat());
        let document: Value = serde_json::from_str(&printed).expect("a document");
        assert_eq!(document["apiVersion"], "quorumfence.dev/v1");
        document["items"].clone()
    }

    /// Runs the binary again and again until the answer is the wanted one.
    pub(crate) fn eventually(&self, arguments: &[&str], wanted: impl Fn(&Ran) -> bool) -> Ran {
        let tries = TIMEOUT.as_millis() / 100;
        let mut last = None;
        for _ in 0..tries {
            let ran = self.run(arguments);
            if wanted(&ran) {
                return ran;
            }
            last = Some(ran);
            std::thread::park_timeout(Duration::from_millis(100));
        }
        panic!("{arguments:?} did not give the wanted answer within {TIMEOUT:?}: {last:?}");
    }

    /// Runs a command whose wall clock is off by an offset of faketime, such as `-2d`.
    pub(crate) fn run_with_clock(&self, offset: &str, arguments: &[&str]) -> Ran {
        let mut command = self.command_of("faketime");
        command.args(["-m", "--exclude-monotonic", "-f", offset]).arg(&self.program).args(arguments);
        ran(command)
    }

    /// Returns a path in the laboratory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Prints how each log ends: a test that fails on another machine, once in a hundred runs, leaves nothing else behind.
    fn print_logs(&self) {
        let files = std::fs::read_dir(&self.place).into_iter().flatten().flatten().map(|entry| entry.path());
        for log in files.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
            let text = std::fs::read_to_string(&log).unwrap_or_else(|error| error.to_string());
            let lines: Vec<&str> = text.lines().collect();
            let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
            eprintln!("--- the end of {}\n{end}", log.display());
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.command_of(&self.program);
        command.args(arguments);
        command
    }

    fn command_of(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(&self.place)
            .env_clear()
            .env("QUORUMFENCE_CONTEXT", self.path("operator.toml"))
            .env("PATH", "/usr/bin:/bin:/usr/sbin:/sbin");
        command
    }
}

fn ran(mut command: Command) -> Ran {
    let output = command.stdin(Stdio::null()).output().expect("the program runs");
    Ran {
        code: output.status.code().expect("no signal ended it"),
        out: String::from_utf8(output.stdout).expect("text"),
        err: String::from_utf8(output.stderr).expect("text"),
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for process in &mut self.processes {
            if process.kill().is_err() {
                continue;
            }
            process.wait().expect("a killed process ends");
        }
        if std::thread::panicking() {
            self.print_logs();
        }
    }
}

/// Writes a file.
pub(crate) fn write(path: &Path, text: &str) {
    std::fs::write(path, text).expect("it can be written");
}

/// Returns the expected output of a failed command.
pub(crate) fn failed(code: i32, err: &str) -> Ran {
    Ran { code, out: String::new(), err: err.into() }
}
