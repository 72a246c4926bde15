//! Deadlines of a scenario: bounds on the time between two lines of its log. `chaos/scenarios/README.md` has the format.

use std::num::NonZeroUsize;

use quorumfence_machine::Millis;
use serde::{Deserialize, Deserializer};

use super::compare::{self, Entry};
use crate::fault;

/// The file in a scenario's directory.
pub(super) const FILE: &str = "deadlines.toml";

/// Bounds on the time from one line of a log to a later one.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Deadline {
    from: String,
    from_nth: Option<NonZeroUsize>,
    to: String,
    to_nth: Option<NonZeroUsize>,
    #[serde(default, deserialize_with = "duration")]
    min: Option<Millis>,
    #[serde(default, deserialize_with = "duration")]
    max: Option<Millis>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    deadline: Vec<Deadline>,
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Millis>, D::Error> {
    let word = String::deserialize(from)?;
    let malformed = || serde::de::Error::custom(format!("'{word}' is not a duration such as 500ms or 3s"));
    fault::duration(&word).map(Some).ok_or_else(malformed)
}

pub(super) fn read(text: &str) -> Result<Vec<Deadline>, String> {
    let File { deadline: deadlines } = toml::from_str(text).map_err(|error| error.to_string())?;
    match deadlines.iter().find(|deadline| deadline.min.is_none() && deadline.max.is_none()) {
        Some(Deadline { from, to, .. }) => Err(format!("the deadline from '{from}' to '{to}' needs min or max")),
        None => Ok(deadlines),
    }
}

impl Deadline {
    /// Says how a log misses the deadline. A line that is absent misses it too.
    pub(super) fn check(&self, log: &str) -> Result<(), String> {
        let Self { from, to, .. } = self;
        let entries = compare::entries(log);
        let mut rest = entries.iter();
        let start = find(&mut rest, from, self.from_nth).ok_or_else(|| format!("no line says '{from}'"))?;
        let end = find(&mut rest, to, self.to_nth).ok_or_else(|| format!("no line says '{to}' after '{from}'"))?;
        let took = Millis(end.at_ms.abs_diff(start.at_ms));
        match (self.min, self.max) {
            (Some(min), _) if took < min => {
                Err(format!("'{to}' comes {took} after '{from}'; at least {min} must pass"))
            }
            (_, Some(max)) if took > max => {
                Err(format!("'{to}' comes {took} after '{from}'; at most {max} are allowed"))
            }
            _ => Ok(()),
        }
    }
}

fn find<'a>(entries: impl Iterator<Item = &'a Entry>, text: &str, nth: Option<NonZeroUsize>) -> Option<&'a Entry> {
    entries.filter(|entry| entry.text.contains(text)).nth(nth.map_or(0, |nth| nth.get() - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "   1.000  host2 is off\n   5.000  > cut\n   7.000  #9  host2 is off\n   9.500  host2 is off\n";

    fn check(keys: &str) -> Result<(), String> {
        read(&format!("[[deadline]]\n{}", keys.replace(", ", "\n")))?[0].check(LOG)
    }

    #[test]
    fn the_time_to_the_next_matching_line_is_bounded() {
        assert_eq!(check("from = '> cut', to = 'is off', min = '2s', max = '2s'"), Ok(()));
        assert_eq!(check("from = '> cut', to = 'is off', to_nth = 2, min = '4500ms', max = '4500ms'"), Ok(()));
        assert_eq!(check("from = 'is off', from_nth = 2, to = 'is off', min = '2500ms', max = '2500ms'"), Ok(()));
        assert_eq!(
            check("from = '> cut', to = 'is off', min = '3s'"),
            Err("'is off' comes 2.000 s after '> cut'; at least 3.000 s must pass".into())
        );
        assert_eq!(
            check("from = '> cut', to = 'is off', max = '1999ms'"),
            Err("'is off' comes 2.000 s after '> cut'; at most 1.999 s are allowed".into())
        );
    }

    #[test]
    fn a_deadline_that_could_not_fail_is_an_error() {
        assert_eq!(check("from = 'heal', to = 'is off', max = '1s'"), Err("no line says 'heal'".into()));
        assert_eq!(check("from = '> cut', to = 'heal', min = '1s'"), Err("no line says 'heal' after '> cut'".into()));
        assert_eq!(check("from = 'a', to = 'b'"), Err("the deadline from 'a' to 'b' needs min or max".into()));
        assert!(check("from = 'a', to = 'b', max = '1 min'").is_err_and(|why| why.contains("is not a duration")));
        assert!(check("from = 'a', to = 'b', within = '1s'").is_err_and(|why| why.contains("unknown field")));
    }
}
