//! The forecast of what a host's feeder provides: self-fencing and the BMC timer.

use super::voters::Voter;
use super::{Estimate, Gap};
use crate::fallback::{FeederReport, Lease, LeaseStage};
use crate::health::protection::Code;
use crate::health::{Finding, Findings, Operation as Op, UNKNOWN_GRACE};
use crate::state::{Host, State};
use crate::time::Millis;

/// From a revocation until a peer has reported the mailbox closed.
const ORDER_TIME: Millis = Millis(3000);

/// The timeout that a feeder asks its device for.
const USUAL_TIMEOUT: Millis = Millis(10_000);

const NO_FEEDER: &str = "its agent reaches no feeder";
const START_FEEDER: &str = "Run 'systemctl start quorumfence-feeder' on the host.";
const MOUNT_DIRECTORY: &str =
    "Mount the same directory on all hosts of the segment. The feeder cannot see /home, /root and /tmp.";

pub(super) struct FeederForecaster<'a> {
    state: &'a State,
}

impl<'a> FeederForecaster<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        Self { state }
    }

    /// Returns how long it would take until a host's lease has run out; `None` if its segment has no self-fencing.
    pub(super) fn watchdog(&self, host: &Host, lost: &[&Host]) -> Option<Estimate> {
        let options = self.state.fencing_options(host)?;
        options.watchdog.0.as_ref()?;
        Some(self.until_lease_ends(host, options.lease, lost))
    }

    fn until_lease_ends(&self, host: &Host, segment_lease: Millis, lost: &[&Host]) -> Estimate {
        let feeder = self.check_feeder(host, lost)?;
        match host.lease().filter(|lease| lease.stage != LeaseStage::Offered) {
            Some(lease) if feeder.epoch == Some(lease.epoch()) => Ok(ORDER_TIME + lease.wait()),
            // The watchdog is armed only when it is needed, and would be then.
            None if !self.state.wants_watchdog(host) => Ok(ORDER_TIME + Lease::wait_for(segment_lease, USUAL_TIMEOUT)),
            Some(_) | None => {
                let finding = watchdog_unusable(host, "its watchdog is not armed yet").after(UNKNOWN_GRACE);
                Err(Gap::unknown(finding.advise("That takes some seconds. If it lasts, read its feeder's log.", [])))
            }
        }
    }

    fn check_feeder(&self, host: &'a Host, lost: &[&Host]) -> Result<&'a FeederReport, Gap> {
        let unusable = |why: &str, advice| Err(Gap::certain(watchdog_unusable(host, why).advise(advice, [])));
        let Some(feeder) = host.feeder() else { return unusable(NO_FEEDER, START_FEEDER) };
        if !feeder.problem.is_empty() {
            return unusable(
                &feeder.problem,
                "Follow the setup in /usr/share/doc/quorumfence/deploy/docs/fencing/dark-hosts.md.",
            );
        }
        if !feeder.directory_problem.is_empty() {
            return unusable(&feeder.directory_problem, MOUNT_DIRECTORY);
        }
        if !host.has_drilled_watchdog() {
            let finding = watchdog_unusable(host, "its watchdog has not passed a drill");
            let remedies = [Op::Drain.plain(), Op::Drill.with("--watchdog")];
            return Err(Gap::certain(finding.advise("Run {}, and then {}.", remedies)));
        }
        // A peer must close the mailbox, or the host could go on renewing its lease through it.
        let directory_id = match host.lease() {
            Some(lease) if !lease.directory_id.is_empty() => &lease.directory_id,
            Some(_) | None => &feeder.directory_id,
        };
        let mut peers = self.state.mailbox_peers(host, directory_id);
        if !peers.any(|peer| lost.iter().all(|other| other.id != peer.id)) {
            return unusable("no other host that is up sees its mailbox directory", MOUNT_DIRECTORY);
        }
        Ok(feeder)
    }

    /// Returns how many of these voters would see a hang by the BMC timer, and the finding in case they are too few.
    /// Returns `None` if the segment has no BMC timer.
    pub(super) fn count_timer_readers(&self, host: &Host, surviving: &[&Voter<'_>]) -> Option<(usize, Finding)> {
        if !self.state.fencing_options(host)?.bmc_heartbeat {
            return None;
        }
        let unused = |why: &str, advice| {
            let text = format!("the BMC timer of host {} does not count: {why}", host.id);
            Finding::note(Code::BmcHeartbeatUnused, host, text).advise(advice, [])
        };
        let Some(feeder) = host.feeder() else { return Some((0, unused(NO_FEEDER, START_FEEDER))) };
        let advice =
            "Correct that, or switch the BMC timer off. It needs /dev/ipmi0, the driver ipmi and a free timer.";
        if !feeder.timer_problem.is_empty() {
            return Some((0, unused(&feeder.timer_problem, advice)));
        }
        let results = surviving.iter().filter_map(|voter| voter.seen()?.timers.get(&host.id));
        let (successes, failures): (Vec<&str>, Vec<&str>) = results.map(String::as_str).partition(|why| why.is_empty());
        Some((successes.len(), unused(failures.first().unwrap_or(&"it has not been read yet"), advice)))
    }

    /// Reports what is the matter with a host's watchdog right now.
    pub(super) fn report_present(&self, host: &Host, findings: &mut Findings) {
        let id = &host.id;
        if host.has_armed_watchdog() && host.lease().is_none() {
            let text = format!("host {id} has not confirmed that its watchdog is disarmed");
            let advice = "Let its agent reach a quorum. Until then, do not take its mailbox directory away.";
            findings.add(Finding::note(Code::WatchdogStillArmed, host, text).advise(advice, []));
        }
        if host.has_drilled_watchdog() && host.feeder().is_some_and(|feeder| feeder.notes.has_crash_kernel) {
            let text = format!("the watchdog of host {id} would reset it before kdump has saved a crash dump");
            let advice = "Let the crash kernel load the watchdog's driver, as \
                          /usr/share/doc/quorumfence/deploy/docs/fencing/dark-hosts.md shows, or switch kdump off.";
            findings.add(Finding::note(Code::DumpCutShort, host, text).advise(advice, []));
        }
    }
}

fn watchdog_unusable(host: &Host, why: &str) -> Finding {
    Finding::new(Code::WatchdogUnusable, host, format!("host {} cannot fence itself: {why}", host.id))
}
