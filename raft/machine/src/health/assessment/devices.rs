//! The forecast of a host's fencing levels, by the voters' last checks of them.

use super::voters::{Voter, Voters};
use super::{Estimate, Gap};
use crate::device::{Level, Trust};
use crate::health::protection::{Code, HostFailure, LevelCheck};
use crate::health::{Finding, Operation as Op, UNKNOWN_GRACE};
use crate::state::{Host, Settings, State};
use crate::time::Millis;

/// From the order to the proof, for a level that no drill has timed.
const USUAL_OFF_TIME: Millis = Millis(5000);

/// One level that a fence may use.
#[derive(Debug, Clone, Copy)]
struct CheckedLevel<'a> {
    level: &'a Level,
    number: u8,
    /// The check that counts; `None` if no voter has made one.
    check: Option<&'a LevelCheck>,
    /// The attempts of voters that cannot reach it.
    failing_turns: u64,
}

/// About how long a fence spends on devices that do not answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retries {
    /// One attempt, with its pause.
    attempt: Millis,
    attempts_per_level: u64,
    /// Before each round, once all levels have had their attempts.
    round_pause: Millis,
}

impl Retries {
    pub(super) fn of(state: &State, settings: &Settings, host: &Host) -> Self {
        let logins = host.devices().map(|device| device.timeouts(settings, state.version()).login);
        Self {
            attempt: logins.max().unwrap_or_default() + settings.retry_pause,
            attempts_per_level: settings.attempts_per_level.into(),
            round_pause: settings.human_retry_pause,
        }
    }

    /// Returns the time until the attempt that succeeds. The level that works has `before` of all `levels` before it,
    /// and fails for `failing_turns` voters first.
    fn before_success(self, before: u64, levels: u64, failing_turns: u64) -> Millis {
        let failed_level = self.attempt.times(self.attempts_per_level);
        if failing_turns < self.attempts_per_level {
            return failed_level.times(before) + self.attempt.times(failing_turns);
        }
        // The level uses up its attempts, and so do all others. After that, each round gives each level one more.
        let round = self.round_pause + self.attempt.times(levels);
        failed_level.times(levels) + round.times(failing_turns + 1 - self.attempts_per_level)
    }
}

/// The usable levels of one host, in order.
#[derive(Debug)]
pub(super) struct Levels<'a> {
    host: &'a Host,
    usable: Vec<CheckedLevel<'a>>,
    retries: Retries,
}

impl CheckedLevel<'_> {
    fn works(&self) -> bool {
        self.check.is_some_and(|check| check.failure.is_none())
    }

    fn is_outlets(&self) -> bool {
        self.check.is_some_and(|check| check.is_outlets)
    }

    fn failure(&self) -> Option<&str> {
        self.check?.failure.as_deref()
    }

    /// Returns whether its drivers say Off only when they know it.
    fn has_sure_off(&self) -> bool {
        self.check.is_some_and(|check| !check.is_off_in_doubt)
    }

    /// Returns whether its Off is a proof, although no order came before it.
    fn proves_found_off(&self) -> bool {
        self.has_sure_off() && self.level.devices.iter().all(|device| device.trust() == Trust::Trusted)
    }

    fn off_time(&self) -> Millis {
        let drilled = self.level.devices.iter().filter_map(|device| device.details.status.drill);
        drilled.map(|drill| drill.off_took).max().unwrap_or(USUAL_OFF_TIME)
    }
}

impl<'a> Levels<'a> {
    /// Attempts rotate among the voters, so one that reaches a level is enough. But its success must be newer than the
    /// other voters' first failures, or the device may have died since.
    pub(super) fn of(host: &'a Host, voters: &Voters<'a>, surviving: &[&Voter<'a>], retries: Retries) -> Self {
        let usable = (0..).zip(host.levels()).filter(|(_, level)| level.is_usable()).map(|(number, level)| {
            let checks = surviving.iter().filter_map(|voter| voter.check(host, number));
            let newest = checks.min_by_key(|(age, check)| (*age, check.failure.is_none()));
            let failing_turns = voters.failing_turns(surviving, host, number);
            CheckedLevel { level, number, check: newest.map(|(_, check)| check), failing_turns }
        });
        Self { host, usable: usable.collect(), retries }
    }

    /// Returns the level whose Off would show a power loss at once. Probes stop at the first level that answers.
    pub(super) fn level_that_reads_off(&self) -> Option<u8> {
        let first = self.usable.iter().find(|level| level.works() && level.has_sure_off())?;
        // An outlet stays On when its host goes off.
        if first.is_outlets() || !first.proves_found_off() {
            return None;
        }
        Some(first.number)
    }

    /// Returns how long it would take until a voter has read that level again. After one failure, one that reads it has its turn.
    pub(super) fn until_read(&self, number: u8) -> Millis {
        let is_missed = self.usable.iter().any(|level| level.number == number && level.failing_turns > 0);
        if is_missed { self.retries.attempt } else { Millis::ZERO }
    }

    /// Returns how long it would take until each level has failed once.
    pub(super) fn until_exhausted(&self) -> Millis {
        self.retries.attempt.times(self.usable.len() as u64)
    }

    /// Returns how long the levels would take to prove the host off.
    pub(super) fn prove(&self, failure: HostFailure) -> Estimate {
        for (before, level) in (0..).zip(&self.usable) {
            let is_fit = match failure {
                HostFailure::PowerLoss => level.is_outlets() || level.proves_found_off(),
                HostFailure::Hang => true,
                HostFailure::Dark => level.is_outlets(),
            };
            if level.works() && is_fit {
                let retries = self.retries.before_success(before, self.usable.len() as u64, level.failing_turns);
                return Ok(retries + level.off_time());
            }
        }
        if !self.usable.iter().any(CheckedLevel::works) {
            Err(self.why_no_level_works())
        } else if failure == HostFailure::Dark {
            Err(self.why_no_outlets_work())
        } else {
            Err(self.why_off_is_no_proof())
        }
    }

    fn why_no_level_works(&self) -> Gap {
        let id = &self.host.id;
        if self.host.levels().is_empty() {
            let finding = Finding::new(Code::NoFencingDevice, self.host, format!("host {id} has no fencing device"));
            let enrol = Op::Enrol.with("--bmc ADDRESS --user USER --password-file FILE");
            return Gap::certain(finding.advise("Add one with {}.", [enrol]));
        }
        if self.usable.iter().any(|level| level.check.is_none()) {
            return self.unread();
        }
        let mut finding = match self.usable.first() {
            Some(first) => {
                let why = Vec::from_iter(self.usable.iter().filter_map(CheckedLevel::failure)).join("; ");
                advise_repair(
                    Finding::new(Code::Unfenceable, self.host, format!("host {id} cannot be fenced: {why}")),
                    first,
                )
            }
            None => {
                let text = format!("host {id} cannot be fenced: each of its levels is unconfirmed or distrusted");
                Finding::new(Code::Unfenceable, self.host, text)
                    .advise("{} shows which; correct it, drill it or vouch for it.", [Op::ListDevices.plain()])
            }
        };
        // The age of a failed check counts from its first failure.
        finding.lasted = self.usable.iter().filter_map(|level| level.check).map(|check| check.age).min();
        Gap::certain(finding.blocking_arming())
    }

    fn why_off_is_no_proof(&self) -> Gap {
        if self.usable.iter().any(|level| level.works() && level.has_sure_off()) {
            // The device is trusted as soon as it has read On beside heartbeats.
            return self.unread();
        }
        let text = format!("the fence agents of host {} also say off when they do not know", self.host.id);
        let finding = Finding::new(Code::OffInDoubt, self.host, text);
        Gap::certain(finding.advise("Add its BMC with the driver ipmi or redfish.", []))
    }

    fn why_no_outlets_work(&self) -> Gap {
        let id = &self.host.id;
        for level in self.usable.iter().filter(|level| level.is_outlets()) {
            if let Some(why) = level.failure() {
                let text = format!("the outlets of host {id} do not work: {why}");
                return Gap::certain(advise_repair(Finding::new(Code::OutletsFailing, self.host, text), level));
            }
        }
        if self.usable.iter().any(|level| level.check.is_none()) {
            return self.unread();
        }
        let text = format!("host {id} has no switched outlets, so nothing proves it off when its BMC dies with it");
        // This host is healthy, so no command that declares it dead may stand here to be pasted.
        let advice = "Add a PDU as a further level. Without one, an operator has to confirm that a dark host is off.";
        Gap::certain(Finding::note(Code::NoOutlets, self.host, text).advise(advice, []))
    }

    fn unread(&self) -> Gap {
        let text = format!("the fencing devices of host {} were not tested yet", self.host.id);
        let finding = Finding::new(Code::DevicesUnread, self.host, text).after(UNKNOWN_GRACE).blocking_arming();
        Gap::unknown(finding.advise("{} tests them now.", [Op::TestDevices.plain()]))
    }
}

fn advise_repair(finding: Finding, failed: &CheckedLevel<'_>) -> Finding {
    // A check is about a whole level, so it identifies the device only if the level has just one.
    let device = if failed.level.devices.len() == 1 { format!("{}.1", failed.number + 1) } else { "DEVICE".into() };
    finding.advise(
        "Repair the device or the route to it, or correct it with {}. To test it now, run {}.",
        [Op::SetDevice.plain().value(device), Op::TestDevices.plain()],
    )
}
