//! The table of known fence agents, read from `agents.txt`.

use std::collections::BTreeMap;

use super::AGENT_OPTION;

const TABLE: &str = include_str!("agents.txt");

/// One agent.
pub(super) struct Row {
    pub(super) switches_power: bool,
    off_is_sure: bool,
    switches_machines: bool,
    /// Continues a sentence that begins with its name.
    pub(super) why: String,
}

pub(super) fn find(name: &str) -> Option<Row> {
    let mut words = TABLE.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?.split_whitespace();
    let off = words.next()?;
    Some(Row {
        switches_power: off != "no-power",
        off_is_sure: off == "sure",
        switches_machines: words.next()? == "machine",
        why: Vec::from_iter(words).join(" "),
    })
}

/// Returns whether an agent may say Off when it does not know. One that is not in the table may.
pub fn off_can_mean_unknown(name: &str) -> bool {
    find(name).is_none_or(|row| !row.off_is_sure)
}

/// Returns whether a device with these options is a power outlet, of which a host may have several.
pub fn is_outlet(options: &BTreeMap<String, String>) -> bool {
    let row = options.get(AGENT_OPTION).and_then(|name| find(name));
    options.contains_key("plug") && row.is_none_or(|row| !row.switches_machines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_uses_the_known_words() {
        for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
            let words = Vec::from_iter(line.split_whitespace());
            assert!(matches!(words[1..3], ["no-power", "-"] | ["sure" | "doubtful", "outlet" | "machine"]), "{line}");
        }
    }

    #[test]
    fn a_plug_is_an_outlet_unless_the_agent_switches_machines() {
        let outlets = ["fence_apc", "fence_own", "fence_virsh"]
            .map(|name| is_outlet(&[("agent".into(), name.into()), ("plug".into(), "3".into())].into()));
        assert_eq!(outlets, [true, true, false]);
    }
}
