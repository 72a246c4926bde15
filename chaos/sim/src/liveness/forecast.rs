//! L5: a guest that is shown as protected runs again after its host dies, if nothing else changes meanwhile.

use std::collections::BTreeMap;

use quorumfence_machine::{HostId, InstanceId, Millis};

use crate::invariants::Promise;
use crate::observation::{Foretold, Observation, Seen};

/// Every controller has checked every fencing device within this time after a fault.
pub const SETTLE: Millis = Millis(85_000);

/// A recovery may take twice its forecast, and this much more.
const SLACK: Millis = Millis(15_000);

/// Compares each forecast that was read on a settled fleet with what the hardware did.
#[derive(Debug, Default)]
pub struct TrueForecast {
    guests: BTreeMap<InstanceId, Watched>,
    /// The last two moments at which there was a fault.
    faults: [Option<Millis>; 2],
    now: Millis,
    judged: u64,
}

#[derive(Debug)]
struct Watched {
    at: Millis,
    host: HostId,
    outlook: Foretold,
    /// Where it was started.
    started: Option<HostId>,
}

impl Watched {
    fn deadline(&self) -> Option<Millis> {
        if let Foretold::Recovered { after, .. } = self.outlook { Some(self.at + after.times(2) + SLACK) } else { None }
    }
}

impl Promise for TrueForecast {
    fn id(&self) -> &'static str {
        "L5"
    }

    fn see(&mut self, Observation { at, seen }: &Observation) -> Result<(), String> {
        self.now = *at;
        let is_late =
            |guest: &Watched| guest.started.is_none() && guest.deadline().is_some_and(|deadline| *at > deadline);
        if let Some((id, Watched { host, outlook, at: then, .. })) =
            self.guests.iter().find(|(_, guest)| is_late(guest))
        {
            return Err(format!("{id} was to be {outlook} when {host} failed, and runs nowhere {} later", *at - *then));
        }
        if let Seen::Fault { .. } = seen {
            // The failure itself has the time of its forecast. Any later fault is a change.
            self.guests.retain(|_, guest| guest.started.is_some());
            if self.faults[1] != Some(*at) {
                self.faults = [self.faults[1], Some(*at)];
            }
        } else if let Seen::Forecast { instance, host, outlook } = seen
            && self.faults[0].is_none_or(|last| *at - last >= SETTLE)
        {
            self.judged += 1;
            self.guests
                .insert(*instance, Watched { at: *at, host: host.clone(), outlook: outlook.clone(), started: None });
        } else if let Seen::Started { instance, host, token: Some(_) }
        | Seen::EvacuationEnded { instance, to: Some(host) } = seen
            && let Some(guest) = self.guests.get_mut(instance).filter(|guest| guest.host != *host)
        {
            guest.started.get_or_insert(host.clone());
        }
        Ok(())
    }

    fn judged(&self) -> u64 {
        self.judged
    }
}

/// Counts the guests of a history by their forecast and their outcome, and its needless alarms by their code.
pub fn forecast_tally(history: &[Observation]) -> BTreeMap<String, u64> {
    let mut judge = TrueForecast::default();
    drop(history.iter().try_for_each(|observation| judge.see(observation)));
    let mut tally = BTreeMap::new();
    for guest in judge.guests.values() {
        let name = match (&guest.outlook, &guest.started) {
            (Foretold::Recovered { target, .. }, started @ Some(_)) if target.is_none() || target == started => {
                "true green".into()
            }
            (Foretold::Recovered { .. }, Some(_)) => "true green, on another host".into(),
            (Foretold::Recovered { .. }, None) if guest.deadline() < Some(judge.now) => "FALSE GREEN".into(),
            (Foretold::Recovered { .. }, None) => "green, and the run ended first".into(),
            (Foretold::Blocked(code), None) => format!("true red: {code}"),
            (Foretold::Blocked(code), Some(_)) => format!("false red: {code}"),
            (Foretold::Unknown(code), None) => format!("unknown, stayed down: {code}"),
            (Foretold::Unknown(code), Some(_)) => format!("unknown, recovered: {code}"),
        };
        *tally.entry(name).or_default() += 1;
    }
    for observation in history {
        if let Seen::NeedlessAlarm { code, .. } = &observation.seen {
            *tally.entry(format!("NEEDLESS ALARM: {code}")).or_default() += 1;
        }
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUEST: InstanceId = InstanceId([1; 16]);

    /// Returns the tally of a run with a defect, a forecast at 100 s, and these later observations.
    fn tally(defect_at: u64, outlook: Foretold, later: &[(u64, Seen)]) -> Vec<String> {
        let forecast = Seen::Forecast { instance: GUEST, host: "a".parse().unwrap(), outlook };
        let first = [(defect_at, fault()), (100, fault()), (100, fault()), (100, forecast)];
        let all = first.into_iter().chain(later.iter().cloned()).chain([(200, Seen::Closed)]);
        let history = Vec::from_iter(all.map(|(second, seen)| Observation { at: Millis(second * 1000), seen }));
        let mut judge = TrueForecast::default();
        let is_broken = history.iter().any(|observation| judge.see(observation).is_err());
        let tally = Vec::from_iter(forecast_tally(&history).into_keys());
        assert_eq!(is_broken, tally == ["FALSE GREEN"]);
        tally
    }

    fn fault() -> Seen {
        Seen::Fault { what: "heal".into() }
    }

    #[test]
    fn a_green_guest_that_stays_down_breaks_the_promise_unless_something_else_changed() {
        let green = || Foretold::Recovered { target: "b".parse().ok(), after: Millis(5000) };
        let token = Some(quorumfence_machine::Token(quorumfence_machine::LogIndex(1)));
        let started = |second| [(second, Seen::Started { instance: GUEST, host: "b".parse().unwrap(), token })];
        assert_eq!(tally(5, green(), &started(110)), ["true green"]);
        assert_eq!(tally(5, green(), &[]), ["FALSE GREEN"]);
        assert_eq!(tally(5, green(), &started(126)), ["FALSE GREEN"], "it came far too late");
        assert_eq!(tally(5, green(), &[(102, fault())]), [""; 0]);
        assert_eq!(tally(50, green(), &[]), [""; 0], "the fleet had not settled");
        assert_eq!(tally(5, Foretold::Blocked("no_room".into()), &started(110)), ["false red: no_room"]);
    }
}
