//! Operators' commands about where guests run, with their words in scripts.

use std::fmt;

use quorumfence_machine::{HostId, HostLabel, LabelText, Millis, RuleId};

use super::{Time, duration};

/// A command about where guests run. Guests have the names of the script.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlacementDeed {
    /// `rule set`.
    Rule { id: RuleId, guests: Vec<String>, wish: Wish, is_hard: bool },
    /// `host label`, for a host that has no other label.
    Label(HostId, HostLabel),
    /// `host drain`.
    Drain(HostId),
    /// `host restore`.
    Restore(HostId),
    /// `segment set --restore-after`.
    RestoreAfter(Millis),
    /// `segment set --failure-domain`.
    FailureDomain(LabelText),
    /// `segment set --migrate-at-reboot`.
    MigrateAtReboot(Millis),
    /// `segment recovery --release-file-locks true`.
    ReleaseFileLocks,
}

/// What a rule asks for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wish {
    /// Different hosts, or hosts that differ in this label.
    Apart(Option<LabelText>),
    /// One host.
    Together,
    /// A start after that of another guest.
    After { awaited: String, needs_agent: bool, delay: Millis, timeout: Millis },
}

impl PlacementDeed {
    pub(super) fn read(words: &[&str]) -> Option<Self> {
        match words {
            [strength @ ("rule" | "hard-rule"), id, guests, wish @ ..] => Some(Self::Rule {
                id: id.parse().ok()?,
                guests: guests.split(',').map(String::from).collect(),
                wish: Wish::read(wish)?,
                is_hard: *strength == "hard-rule",
            }),
            ["label", host, label] => Some(Self::Label(host.parse().ok()?, label.parse().ok()?)),
            ["drain", host] => host.parse().ok().map(Self::Drain),
            ["restore", host] => host.parse().ok().map(Self::Restore),
            ["segment", "restores-after", time] => duration(time).map(Self::RestoreAfter),
            ["segment", "failure-domain", key] => key.parse().ok().map(Self::FailureDomain),
            ["segment", "migrates-at-reboot", time] => duration(time).map(Self::MigrateAtReboot),
            ["segment", "releases-file-locks"] => Some(Self::ReleaseFileLocks),
            _ => None,
        }
    }
}

impl Wish {
    fn read(words: &[&str]) -> Option<Self> {
        match words {
            ["apart"] => Some(Self::Apart(None)),
            ["apart", "by", key] => Some(Self::Apart(Some(key.parse().ok()?))),
            ["together"] => Some(Self::Together),
            ["after", awaited, state @ ("runs" | "answers"), "delay", delay, "timeout", timeout] => Some(Self::After {
                awaited: (*awaited).into(),
                needs_agent: *state == "answers",
                delay: duration(delay)?,
                timeout: duration(timeout)?,
            }),
            _ => None,
        }
    }
}

impl fmt::Display for PlacementDeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule { id, guests, wish, is_hard } => {
                let strength = if *is_hard { "hard-rule" } else { "rule" };
                write!(f, "{strength} {id} {} {wish}", guests.join(","))
            }
            Self::Label(host, label) => write!(f, "label {host} {label}"),
            Self::Drain(host) => write!(f, "drain {host}"),
            Self::Restore(host) => write!(f, "restore {host}"),
            Self::RestoreAfter(time) => write!(f, "segment restores-after {}", Time(*time)),
            Self::FailureDomain(key) => write!(f, "segment failure-domain {key}"),
            Self::MigrateAtReboot(time) => write!(f, "segment migrates-at-reboot {}", Time(*time)),
            Self::ReleaseFileLocks => f.write_str("segment releases-file-locks"),
        }
    }
}

impl fmt::Display for Wish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Apart(None) => f.write_str("apart"),
            Self::Apart(Some(key)) => write!(f, "apart by {key}"),
            Self::Together => f.write_str("together"),
            Self::After { awaited, needs_agent, delay, timeout } => {
                let state = if *needs_agent { "answers" } else { "runs" };
                write!(f, "after {awaited} {state} delay {} timeout {}", Time(*delay), Time(*timeout))
            }
        }
    }
}
