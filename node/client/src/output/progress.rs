//! What goes on, for a person who waits: drawn on standard error, and only when that is a terminal.
//!
//! No verb has to ask for it: [`during`] draws for whichever is silent for a second. Whoever reads or writes the terminal, or
//! is silent on purpose, holds a [`Pause`].

use std::io::IsTerminal;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indicatif::{BinaryBytes, ProgressBar, ProgressFinish, ProgressStyle};
use quorumfence_machine::ControllerId;
use quorumfence_proto::pb;

/// Between two pictures of a line that only shows that something goes on.
const TICK: Duration = Duration::from_millis(200);

/// A command that is silent for this long shows that it works.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A process has one terminal.
static SILENCE: Mutex<Silence> = Mutex::new(Silence { length: Duration::ZERO, pauses: 0, line: None });

struct Silence {
    length: Duration,
    pauses: u32,
    line: Option<ProgressBar>,
}

/// Runs a command, and shows that it works whenever it is silent for a second.
///
/// A thread draws and not a task: what reads a store never yields.
pub fn during<T>(command: impl FnOnce() -> T) -> T {
    if !std::io::stderr().is_terminal() {
        return command();
    }
    std::thread::scope(|scope| {
        let (_runs, ended) = sync_channel::<()>(0);
        scope.spawn(move || {
            while ended.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                silence().tick();
            }
            silence().end();
        });
        command()
    })
}

fn silence() -> MutexGuard<'static, Silence> {
    // A picture that went wrong must not end a command.
    SILENCE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Silence {
    fn tick(&mut self) {
        if self.pauses > 0 {
            return;
        }
        self.length += TICK;
        if self.length >= SILENCE_MAX {
            self.line.get_or_insert_with(spinner).set_message(format!("working for {} s", self.length.as_secs()));
        }
    }

    fn end(&mut self) {
        (self.length, self.line) = (Duration::ZERO, None);
    }
}

/// Keeps the line of [`during`] off the terminal until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Pause(());

impl Pause {
    /// Takes the line away, if it is there.
    pub fn begin() -> Self {
        let mut silence = silence();
        silence.end();
        silence.pauses += 1;
        Self(())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        silence().pauses -= 1;
    }
}

/// Shows what is waited for until the returned line is dropped.
pub fn waiting(what: &'static str) -> (ProgressBar, Pause) {
    let pause = Pause::begin();
    // The first picture is drawn at once, and has to say it.
    let bar = spinner().with_message(what);
    bar.enable_steady_tick(TICK);
    (bar, pause)
}

fn spinner() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg}").expect("the template is well formed");
    ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear).with_style(style.tick_chars("-\\|/ "))
}

/// How far a learner is: a line that changes, and goes when this is dropped.
#[derive(Debug)]
pub struct Progress {
    learner: ControllerId,
    bar: ProgressBar,
    /// The most entries that it was seen to lack.
    behind_most: u64,
    pause: Option<Pause>,
}

impl Progress {
    /// Begins a line, which shows with the first news.
    pub fn of(learner: ControllerId) -> Self {
        let style = ProgressStyle::with_template("{prefix} {bar:24} {msg}").expect("the template is well formed");
        let bar = ProgressBar::new(0).with_finish(ProgressFinish::AndClear).with_style(style.progress_chars("##-"));
        Self { learner, bar: bar.with_prefix(format!("{learner} catches up")), behind_most: 0, pause: None }
    }

    /// Returns whether anybody sees it.
    pub fn is_seen(&self) -> bool {
        !self.bar.is_hidden()
    }

    /// Shows what the leader knows of the learner.
    pub fn show(&mut self, members: &[pb::Member]) {
        let is_learner = |member: &&pb::Member| member.peer.as_ref().is_some_and(|peer| peer.id == self.learner.0);
        let Some(learner) = members.iter().find(is_learner) else { return };
        let Some(behind) = learner.behind else { return };
        self.pause.get_or_insert_with(Pause::begin);
        // The log grows meanwhile, and the line must not run backwards for it.
        self.behind_most = self.behind_most.max(behind);
        let (done, whole, words) = match learner.snapshot {
            Some(pb::SnapshotSent { bytes, of_bytes }) if bytes < of_bytes => {
                (bytes, of_bytes, format!("{} of a snapshot of {}", BinaryBytes(bytes), BinaryBytes(of_bytes)))
            }
            Some(pb::SnapshotSent { of_bytes, .. }) => {
                (1, 1, format!("installs a snapshot of {}", BinaryBytes(of_bytes)))
            }
            None => (self.behind_most - behind, self.behind_most, format!("{behind} entries behind")),
        };
        let silent = if learner.answers == Some(false) { ", silent" } else { "" };
        self.bar.set_message(words + silent);
        self.bar.set_length(whole);
        self.bar.set_position(done);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_follows_a_snapshot_byte_by_byte_and_then_the_entries_behind_it() {
        let mut progress = Progress::of(ControllerId(2));
        let shown = [(900, None), (900, Some(1 << 20)), (950, Some(4 << 20)), (50, None)].map(|(behind, sent)| {
            let peer = Some(pb::Peer { id: 2, address: String::new() });
            let snapshot = sent.map(|bytes| pb::SnapshotSent { bytes, of_bytes: 4 << 20 });
            progress.show(&[pb::Member { peer, behind: Some(behind), snapshot, ..Default::default() }]);
            let percent = progress.bar.position() * 100 / progress.bar.length().expect("it was set");
            format!("{percent} % {}", progress.bar.message())
        });
        let expect = [
            "0 % 900 entries behind",
            "25 % 1.00 MiB of a snapshot of 4.00 MiB",
            "100 % installs a snapshot of 4.00 MiB",
            "94 % 50 entries behind",
        ];
        assert_eq!(shown, expect);
    }
}
