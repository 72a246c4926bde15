//! Assessment of fencing levels: what those of a host would achieve, by the controllers' last checks of them.

use super::voters::{Voter, Voters};
use crate::protection::{Code, Finding, LevelCheck};
use crate::{Host, Level, Millis, Settings, State, Trust};

/// From the order to the proof, for a level that no drill has timed.
const USUAL_OFF_TIME: Millis = Millis(5000);

/// One level that a fence may use.
#[derive(Debug, Clone, Copy)]
pub(super) struct CheckedLevel<'a> {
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

    /// Returns the time until the attempt that succeeds, at a level that has so many of all levels before it.
    fn before_success(self, before: u64, levels: u64, failing_turns: u64) -> Millis {
        let failed_level = self.attempt.times(self.attempts_per_level);
        if failing_turns < self.attempts_per_level {
            return failed_level.times(before) + self.attempt.times(failing_turns);
        }
        let round = self.round_pause + self.attempt.times(levels);
        failed_level.times(levels) + round.times(failing_turns + 1 - self.attempts_per_level)
    }
}

/// Why a level cannot be counted on.
#[derive(Debug)]
pub(super) enum Lack {
    /// It would fail.
    Certain(Box<Finding>),
    /// It may work.
    Possible(Box<Finding>),
}

impl Lack {
    pub(super) fn certain(finding: Finding) -> Self {
        Self::Certain(Box::new(finding))
    }

    pub(super) fn possible(finding: Finding) -> Self {
        Self::Possible(Box::new(finding))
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

    /// Returns whether its Off is a proof, although no order came before it.
    fn proves_found_off(&self) -> bool {
        self.check.is_some_and(|check| !check.is_off_in_doubt)
            && self.level.devices.iter().all(|device| device.trust() == Trust::Trusted)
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
            let checks = surviving.iter().filter_map(|voter| voter.check(&host.id, number));
            let newest = checks.min_by_key(|(age, check)| (*age, check.failure.is_none()));
            let failing_turns = voters.failing_turns(surviving, host, number);
            CheckedLevel { level, number, check: newest.map(|(_, check)| check), failing_turns }
        });
        Self { host, usable: usable.collect(), retries }
    }

    /// Returns the level whose Off would show a power loss at once. Probes stop at the first level that answers.
    pub(super) fn reads_off(&self) -> Option<u8> {
        let first = self
            .usable
            .iter()
            .find(|level| level.works() && !level.check.is_some_and(|check| check.is_off_in_doubt))?;
        (!first.is_outlets() && first.proves_found_off()).then_some(first.number)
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

    /// Returns how long it would take to prove a host off that is on.
    pub(super) fn switch_off(&self) -> Result<Millis, Lack> {
        self.first(|_| true).ok_or_else(|| self.lack())
    }

    /// The same for a host that is off already.
    pub(super) fn confirm_off(&self) -> Result<Millis, Lack> {
        self.switch_off()?;
        let id = &self.host.id;
        self.first(|level| level.is_outlets() || level.proves_found_off()).ok_or_else(|| {
            if self.usable.iter().any(|level| level.works() && level.check.is_some_and(|check| !check.is_off_in_doubt))
            {
                // It is trusted as soon as it has read On beside heartbeats.
                return Lack::possible(self.unread());
            }
            let text = format!("the fence agents of host {id} also say off when they do not know");
            Lack::certain(Finding::new(Code::OffInDoubt, id, text, "Add its BMC with the driver ipmi or redfish."))
        })
    }

    /// The same for a host whose BMC is dead too.
    pub(super) fn cut_outlets(&self) -> Result<Millis, Lack> {
        if let Some(time) = self.first(CheckedLevel::is_outlets) {
            return Ok(time);
        }
        self.switch_off()?;
        let id = &self.host.id;
        if let Some(why) =
            self.usable.iter().filter(|level| level.is_outlets()).find_map(|level| level.check?.failure.as_ref())
        {
            let text = format!("the outlets of host {id} do not work: {why}");
            return Err(Lack::certain(Finding::new(Code::OutletsFailing, id, text, self.repair())));
        }
        if self.usable.iter().any(|level| level.check.is_none()) {
            return Err(Lack::possible(self.unread()));
        }
        let text = format!("host {id} has no switched outlets, so nothing proves it off when its BMC dies with it");
        let advice = format!(
            "Add a PDU as a further level, or be ready to run 'quorumfence host confirm-dead {id} --reason TEXT'."
        );
        Err(Lack::certain(Finding::new(Code::NoOutlets, id, text, advice).needs_person_if(false)))
    }

    /// Returns the time until the first working level that is fit has given its proof.
    fn first(&self, is_fit: impl Fn(&CheckedLevel<'a>) -> bool) -> Option<Millis> {
        let (before, level) = (0..).zip(&self.usable).find(|(_, level)| level.works() && is_fit(level))?;
        Some(self.retries.before_success(before, self.usable.len() as u64, level.failing_turns) + level.off_time())
    }

    /// Says why no level works.
    fn lack(&self) -> Lack {
        let id = &self.host.id;
        if self.host.levels().is_empty() {
            let advice =
                format!("Add one with 'quorumfence host enrol {id} --bmc ADDRESS --user USER --password-file FILE'.");
            return Lack::certain(Finding::new(
                Code::NoFencingDevice,
                id,
                format!("host {id} has no fencing device"),
                advice,
            ));
        }
        if self.usable.iter().any(|level| level.check.is_none()) {
            return Lack::possible(self.unread());
        }
        let failures = Vec::from_iter(self.usable.iter().filter_map(|level| level.check?.failure.as_deref()));
        let (why, advice) = if failures.is_empty() {
            let advice =
                format!("'quorumfence host device list {id}' shows which; correct it, drill it or vouch for it.");
            ("each of its levels is unconfirmed or distrusted".into(), advice)
        } else {
            (failures.join("; "), self.repair())
        };
        Lack::certain(Finding::new(Code::Unfenceable, id, format!("host {id} cannot be fenced: {why}"), advice))
    }

    fn repair(&self) -> String {
        let id = &self.host.id;
        format!(
            "Repair the device or the route to it, or correct it with 'quorumfence host device set {id} DEVICE'. \
             'quorumfence fence test {id}' tests it now."
        )
    }

    /// Every controller checks them within a minute or so.
    fn unread(&self) -> Finding {
        let id = &self.host.id;
        let text = format!("the fencing devices of host {id} were not tested yet");
        Finding::new(Code::DevicesUnread, id, text, format!("'quorumfence fence test {id}' tests them now."))
    }
}
