//! Progress indicators, drawn on standard error when that is a terminal.
//!
//! [`during`] shows a spinner for any command that is silent for a second. Code that uses the terminal, or is silent on
//! purpose, holds a [`Pause`].

use std::io::IsTerminal;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indicatif::{BinaryBytes, ProgressBar, ProgressFinish, ProgressStyle};
use quorumfence_machine::ControllerId;
use quorumfence_proto::pb;

/// Interval between spinner frames.
const TICK: Duration = Duration::from_millis(200);

/// A command that is silent for this long gets a spinner.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A process has one terminal.
static SILENCE: Mutex<IdleSpinner> = Mutex::new(IdleSpinner { length: Duration::ZERO, pauses: 0, line: None });

struct IdleSpinner {
    length: Duration,
    pauses: u32,
    line: Option<ProgressBar>,
}

/// Runs a command, with a spinner whenever it is silent for a second.
///
/// Draws from a thread rather than a task, because reading a store never yields.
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

fn silence() -> MutexGuard<'static, IdleSpinner> {
    // A panic while drawing must not end the command.
    SILENCE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl IdleSpinner {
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

/// Hides the spinner of [`during`] until dropped.
#[derive(Debug)]
#[must_use]
pub struct Pause(());

impl Pause {
    /// Clears the spinner, if it is shown.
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

/// Shows a spinner with this message until the result is dropped.
pub fn waiting(what: &'static str) -> (ProgressBar, Pause) {
    let pause = Pause::begin();
    // The first frame is drawn at once and must include the message.
    let bar = spinner().with_message(what);
    bar.enable_steady_tick(TICK);
    (bar, pause)
}

fn spinner() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {msg}").expect("the template is well formed");
    ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear).with_style(style.tick_chars("-\\|/ "))
}

/// Progress bar of a learner's catch-up; cleared on drop.
#[derive(Debug)]
pub struct Progress {
    learner: ControllerId,
    bar: ProgressBar,
    /// The largest lag observed, in entries.
    behind_most: u64,
    pause: Option<Pause>,
}

impl Progress {
    /// Creates a bar, which appears with the first update.
    pub fn of(learner: ControllerId) -> Self {
        let style = ProgressStyle::with_template("{prefix} {bar:24} {msg}").expect("the template is well formed");
        let bar = ProgressBar::new(0).with_finish(ProgressFinish::AndClear).with_style(style.progress_chars("##-"));
        Self { learner, bar: bar.with_prefix(format!("{learner} catches up")), behind_most: 0, pause: None }
    }

    /// Returns whether the bar is visible.
    pub fn is_visible(&self) -> bool {
        !self.bar.is_hidden()
    }

    /// Shows what the leader knows of the learner.
    pub fn show(&mut self, members: &[pb::Member]) {
        let is_learner = |member: &&pb::Member| member.peer.as_ref().is_some_and(|peer| peer.id == self.learner.0);
        let Some(learner) = members.iter().find(is_learner) else { return };
        let Some(behind) = learner.behind else { return };
        self.pause.get_or_insert_with(Pause::begin);
        // The log keeps growing, which must not move the bar backwards.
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
