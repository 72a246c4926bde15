//! Script pacing: says when the next line of a scenario is due in a world that runs in real time.

use quorumfence_machine::Millis;

use super::Scenario;
use crate::fault::Fault;

/// The next line of a script waits so long for what it comes after. What has not happened by then will not.
const LATE: Millis = Millis(20_000);

/// The clock of a script. It stands still while something is late that the next line comes after.
#[derive(Debug)]
pub struct Prompter<'a> {
    scenario: &'a Scenario,
    began: Millis,
    /// The next line, from 0.
    nth: usize,
    /// How long the clock stood still so far, and for the next line alone.
    behind: Millis,
    waited: Millis,
    /// Since when it stands still.
    stands: Option<Millis>,
}

/// What a world does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cue<'a> {
    /// It lets this happen, and asks again.
    Act(&'a Fault),
    /// It lets some time pass.
    Wait,
    /// The script is over.
    End,
}

impl<'a> Prompter<'a> {
    /// Begins a scenario at this time of its world.
    pub fn begin(scenario: &'a Scenario, now: Millis) -> Self {
        Self { scenario, began: now, nth: 0, behind: Millis::ZERO, waited: Millis::ZERO, stands: None }
    }

    /// Returns what is to be done now. `log` is what the scenario's log would be so far; it is asked for when a line is due.
    ///
    /// # Errors
    /// The log could not be written.
    pub fn cue(&mut self, now: Millis, log: impl FnOnce() -> anyhow::Result<String>) -> anyhow::Result<Cue<'a>> {
        if let Some(since) = self.stands.take() {
            (self.behind, self.waited) = (self.behind + (now - since), self.waited + (now - since));
        }
        let next = self.scenario.script.actions.get(self.nth);
        let due = next.map_or(self.scenario.ending.at(), |action| action.at);
        if now - self.began - self.behind < due {
            return Ok(Cue::Wait);
        }
        if self.waited < LATE && !self.scenario.is_ready_for(self.nth, &log()?) {
            self.stands = Some(now);
            return Ok(Cue::Wait);
        }
        let Some(action) = next else { return Ok(Cue::End) };
        (self.nth, self.waited) = (self.nth + 1, Millis::ZERO);
        Ok(Cue::Act(&action.fault))
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::scenario::Ending;

    /// A host is fenced, and ten seconds later another one loses its power.
    fn scenario() -> Scenario {
        let place = std::env::current_dir()
            .expect("tests run in their package")
            .join("../scenarios/fencing/power-cut-needs-no-order");
        let expect = "   1.000  > host host2 power-cut\n   3.000  #9  fence host2 decided, token #9\n\
                      \u{20} 11.000  > host host3 power-cut\n";
        let script = "1s host host2 power-cut\n11s host host3 power-cut\n".parse().unwrap();
        let scenario = Scenario::read(&place).unwrap();
        Scenario { script, ending: Ending::End(Millis(20_000)), expect: Some(expect.into()), ..scenario }
    }

    fn cue<'a>(prompter: &mut Prompter<'a>, now: u64, log: &str) -> Cue<'a> {
        prompter.cue(Millis(now), || Ok(log.into())).unwrap()
    }

    #[test]
    fn the_clock_of_a_script_stands_still_while_something_is_late() {
        let scenario = scenario();
        let [first, second] = [0, 1].map(|nth| Cue::Act(&scenario.script.actions[nth].fault));
        let mut prompter = Prompter::begin(&scenario, Millis(5000));
        let cut = "   1.000  > host host2 power-cut\n";
        let fenced = format!("{cut}  14.000  #9  fence host2 decided, token #9\n");
        let told = [
            (5999, "", Cue::Wait),
            (6000, "", first),
            (15_999, cut, Cue::Wait),
            (16_000, cut, Cue::Wait),
            (19_000, &fenced, second),
            (27_999, &fenced, Cue::Wait),
        ];
        for (now, log, due) in told {
            assert_eq!(cue(&mut prompter, now, log), due, "{now}");
        }
        let whole = format!("{fenced}  16.000  > host host3 power-cut\n");
        assert_eq!(cue(&mut prompter, 28_000, &whole), Cue::End);
    }

    #[test]
    fn what_never_comes_is_not_waited_for_for_ever() {
        let scenario = scenario();
        let mut prompter = Prompter::begin(&scenario, Millis::ZERO);
        assert_eq!(cue(&mut prompter, 1000, ""), Cue::Act(&scenario.script.actions[0].fault));
        assert_eq!(cue(&mut prompter, 11_000, ""), Cue::Wait);
        assert_eq!(cue(&mut prompter, 30_999, ""), Cue::Wait);
        assert_eq!(cue(&mut prompter, 31_000, ""), Cue::Act(&scenario.script.actions[1].fault));
    }
}
