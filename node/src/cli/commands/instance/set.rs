//! `quorumfence instance set`

use std::collections::BTreeSet;

use clap::ArgGroup;
use quorumfence_machine::{Added, GuestAction, PRIORITY_MAX, RESTARTS_MAX, StateKind, TagChange};
use quorumfence_node_client::Failure;

use super::Guest;
use super::request::Request;
use crate::cli::Globals;

/// Arguments of `instance set`.
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub struct Args {
    /// Whether it is recovered on another host when its host dies: on or off.
    #[arg(long, group = "change", value_name = "SWITCH", value_parser = switch)]
    protection: Option<bool>,
    /// Its recovery priority, from 0 to 1000; higher starts first.
    #[arg(long, group = "change", value_parser = clap::value_parser!(u16).range(0..=i64::from(PRIORITY_MAX)))]
    priority: Option<u16>,
    /// The host-local state that a recovery may leave behind: a list of tpm, nvram, media, device and disk, or none.
    #[arg(long, group = "change", value_name = "KINDS", value_parser = StateKind::parse_list)]
    may_lose: Option<BTreeSet<StateKind>>,
    /// Whether it starts when its host boots: on or off.
    #[arg(long, group = "change", value_name = "SWITCH", value_parser = switch)]
    autostart: Option<bool>,
    /// How often it is restarted in place within an hour before it is moved; overrides the setting of that name. With
    /// 'default' that setting applies again.
    #[arg(long, group = "change", value_name = "COUNT", value_parser = restart_limit)]
    max_restart_attempts: Option<RestartLimit>,
    /// Whether it is checked through its QEMU guest agent, and restarted when it hangs: on or off.
    #[arg(long, group = "change", value_name = "SWITCH", value_parser = switch)]
    heartbeat: Option<bool>,
    /// Whether the cluster keeps a sealed copy of its TPM state and UEFI variables, with which it can start on other
    /// hosts: on or off.
    #[arg(long, group = "change", value_name = "SWITCH", value_parser = switch)]
    copy_state: Option<bool>,
    #[command(flatten)]
    request: Request,
    /// Further guests, at most 1000.
    #[arg(value_name = "INSTANCE", num_args = ..=1000)]
    others: Vec<Guest>,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let change = TagChange {
        enabled: args.protection,
        priority: args.priority,
        may_lose: args.may_lose,
        autostart: args.autostart,
        max_restarts: args.max_restart_attempts.and_then(|limit| limit.0),
        unset_max_restarts: Added(args.max_restart_attempts.is_some_and(|limit| limit.0.is_none())),
        heartbeat: args.heartbeat,
        copy_state: Added(args.copy_state),
    };
    if args.others.is_empty() {
        args.request.send(globals, GuestAction::Tag(change)).await
    } else {
        args.request.send_for_all(args.others, globals, GuestAction::Tag(change)).await
    }
}

/// A guest's own limit of restarts, or none.
#[derive(Debug, Clone, Copy)]
struct RestartLimit(Option<u32>);

fn restart_limit(word: &str) -> Result<RestartLimit, String> {
    if word.eq_ignore_ascii_case("default") {
        return Ok(RestartLimit(None));
    }
    let most = word.parse().ok().filter(|most| *most <= RESTARTS_MAX);
    most.map(Some).map(RestartLimit).ok_or_else(|| format!("give a number from 0 to {RESTARTS_MAX}, or default"))
}

fn switch(word: &str) -> Result<bool, &'static str> {
    match word.to_ascii_lowercase().as_str() {
        "on" | "true" | "yes" | "1" => Ok(true),
        "off" | "false" | "no" | "0" => Ok(false),
        _ => Err("give on or off"),
    }
}
