//! `quorumfence notify`

use std::path::PathBuf;

use quorumfence_drivers::input;
use quorumfence_machine::{IntegrationId, Millis};
use quorumfence_node_client::operation::access::{Revoke, SetNotifyTarget, heartbeat_interval};
use quorumfence_node_client::operation::{Context, RequestIds, read};
use quorumfence_node_client::output::{self, Printed};
use quorumfence_node_client::view::fetch::Fetch;
use quorumfence_node_client::view::integration::NotifyTargetView;
use quorumfence_node_client::{Exit, Failure, duration};
use quorumfence_proto::pb;
use serde::Serialize;

use super::api_token::RemoveArgs;
use crate::cli::{Globals, ReasonArgs, TableArgs};

/// Size limit of each file that is read.
const FILE_BYTES_MAX: u64 = 12 * 1024;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// Add a notification target, or replace the one of that name.
    Set(SetArgs),
    /// List the targets, and what they have not got yet.
    List(TableArgs),
    /// Send a test message from every controller, since any may become the leader.
    Test {
        /// The target.
        name: IntegrationId,
    },
    /// Remove a target.
    Remove(RemoveArgs),
}

/// Arguments of `notify set`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("address").required(true))]
#[command(
    after_help = "Topics: incident.began, incident.ended, host.down, host.fenced, host.up, instance.evacuated, instance.restarted, instance.parked, \
    instance.double_run, person.needed (which includes person.resolved), cluster.disarmed, cluster.armed, ha.off, ha.on and \
    quorum.regained.\n\n\
    Examples:\n  quorumfence notify set pager --protocol webhook --url https://pager.example.org/hook --secret-file signing.key\n  \
    quorumfence notify set chat --protocol slack --url-file slack.url\n  \
    quorumfence notify set watchdog --protocol heartbeat --url-file ping.url --every 1m\n  \
    quorumfence notify set ops --protocol mail --url smtp+starttls://mail.example.org --from ha@example.org --to ops@example.org"
)]
pub struct SetArgs {
    /// The target's name.
    name: IntegrationId,
    /// How messages are sent.
    #[arg(long, value_enum)]
    protocol: Protocol,
    /// Where they go: https:// or http://; for mail smtp+starttls://, smtps:// or smtp://.
    #[arg(long, group = "address")]
    url: Option<String>,
    /// A file with the URL, where that is a secret; - is standard input.
    #[arg(long, group = "address", value_name = "FILE")]
    url_file: Option<PathBuf>,
    /// A file with a webhook's signing key or the SMTP password; - is standard input.
    #[arg(long, value_name = "FILE", required_if_eq("protocol", "webhook"))]
    secret_file: Option<PathBuf>,
    /// The SMTP user.
    #[arg(long, requires = "secret_file")]
    user: Option<String>,
    /// The sender of the mail.
    #[arg(long, value_name = "ADDRESS", required_if_eq("protocol", "mail"))]
    from: Option<String>,
    /// A recipient of the mail; may be repeated.
    #[arg(long, value_name = "ADDRESS", required_if_eq("protocol", "mail"))]
    to: Vec<String>,
    /// CA certificates (PEM) to trust beside the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Send only these topics [default: all].
    #[arg(long, value_delimiter = ',')]
    topic: Vec<String>,
    /// For a heartbeat: the time between two calls [default: 1m].
    #[arg(long, value_name = "TIME", value_parser = duration::millis)]
    every: Option<Millis>,
    /// The time between reminders of an incident that waits for a person, or 0 for none [default: 1h].
    #[arg(long, value_name = "TIME", value_parser = duration::millis_or_zero)]
    repeat: Option<Millis>,
    #[command(flatten)]
    why: ReasonArgs,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Protocol {
    /// Signed CloudEvents.
    Webhook,
    /// An incoming webhook of Slack or a compatible service.
    Slack,
    /// A workflow of Microsoft Teams.
    Teams,
    /// An incoming webhook of Google Chat.
    GoogleChat,
    /// SMTP.
    Mail,
    /// A regular call to a dead man's switch, for as long as the cluster has a quorum.
    Heartbeat,
}

#[derive(Serialize)]
struct Tested {
    controller: u64,
    /// Null if the target accepted the message.
    failure: Option<String>,
}

impl Printed for Tested {
    const KIND: &'static str = "NotifyTest";
}

impl Verb {
    pub(super) async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Set(args) => set(args, globals).await,
            Self::List(display) => display.print_all::<NotifyTargetView>(globals, false).await,
            Self::Test { name } => send_test(&name, globals).await,
            Self::Remove(args) => args.run(globals, Revoke::NotifyTarget).await,
        }
    }
}

fn read(file: Option<&PathBuf>) -> Result<String, Failure> {
    let Some(file) = file else { return Ok(String::new()) };
    let text = input::argument_text(file, FILE_BYTES_MAX)
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}", file.display())).because(Some(&error)))?;
    Ok(text.trim_end_matches(['\r', '\n']).into())
}

async fn set(args: SetArgs, globals: &Globals) -> Result<(), Failure> {
    let kind = match args.protocol {
        Protocol::Webhook | Protocol::Heartbeat => pb::TargetKind::Webhook,
        Protocol::Slack => pb::TargetKind::Slack,
        Protocol::Teams => pb::TargetKind::Teams,
        Protocol::GoogleChat => pb::TargetKind::GoogleChat,
        Protocol::Mail => pb::TargetKind::Mail,
    };
    let target = pb::ClearTarget {
        kind: kind.into(),
        url: args.url.map_or_else(|| read(args.url_file.as_ref()), Ok)?,
        secret: read(args.secret_file.as_ref())?,
        user: args.user.unwrap_or_default(),
        from: args.from.unwrap_or_default(),
        to: args.to,
        ca_pem: read(args.ca_file.as_ref())?,
        repeat_ms: args.repeat.map(|interval| interval.0),
        heartbeat_ms: heartbeat_interval(matches!(args.protocol, Protocol::Heartbeat), args.every)?,
    };
    let request =
        pb::NotifySetRequest { mutation: None, id: args.name.to_string(), target: Some(target), topics: args.topic };
    let mut context = Context::new(globals.client()?, args.why.as_str(), RequestIds::Fresh);
    let outcome = SetNotifyTarget(request).run(&mut context).await?;
    outcome.and(format!("'quorumfence notify test {}' tries it", args.name)).print(globals.output)
}

async fn send_test(name: &IntegrationId, globals: &Globals) -> Result<(), Failure> {
    let mut client = globals.client()?;
    let target =
        NotifyTargetView::fetch(&mut client, false).await?.into_iter().find(|target| target.name == name.as_str());
    let target =
        target.ok_or_else(|| Failure::new(Exit::NotFound, format!("there is no notification target {name}")))?;
    if let Some(trouble) = target.trouble() {
        output::remark(globals.output, &format!("so far, {name}: {trouble}\n"))?;
    }
    let members = read::members(&mut client, false).await?;
    let members = members.iter().filter(|member| member.role() != pb::MemberRole::Outside);
    let request = &pb::IntegrationRequest { mutation: None, id: name.to_string() };
    // Inside a success, a refusal keeps the controller's own words.
    let send =
        |mut stub: quorumfence_node_client::client::Stub| async move { Ok(stub.notify_test(request.clone()).await) };
    let answers = client.among(members.filter_map(|member| member.peer.as_ref())).each(send).await;
    let results = Vec::from_iter(answers.into_iter().map(|(id, answer)| {
        let failure = answer.and_then(|answer| Ok(answer?)).err().map(|failure| failure.message);
        Tested { controller: id.0, failure }
    }));
    let line =
        |one: &Tested| format!("controller-{}: {}\n", one.controller, one.failure.as_deref().unwrap_or("accepted"));
    output::print(globals.output, &results, |results| results.iter().map(line).collect())?;
    if results.iter().any(|one| one.failure.is_some()) {
        return Err(Failure::new(Exit::Failed, format!("not every controller can notify {name}")));
    }
    Ok(())
}
