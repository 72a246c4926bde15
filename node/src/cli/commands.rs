//! Top-level commands and their dispatch.

mod agent;
mod api_token;
mod arm;
mod audit;
mod authority;
mod bench;
mod bug_report;
mod cert;
mod cluster;
mod cluster_key;
mod completions;
mod config;
mod console;
mod controller;
mod disarm;
mod doctor;
mod event;
mod explain;
mod fence;
mod finding;
mod host;
mod incident;
mod instance;
mod leader;
mod location;
mod manual;
mod member;
mod notify;
mod openstack;
mod operator;
mod policy;
mod rule;
mod segment;
mod settings;
mod site;
mod status;
mod store;
mod token;
mod whatif;

use quorumfence_node_client::Failure;

use super::Globals;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create, inspect, back up, restore or upgrade the cluster.
    #[command(subcommand)]
    Cluster(cluster::Verb),
    /// Run or join a controller.
    #[command(subcommand)]
    Controller(controller::Verb),
    /// Run or join a host's agent.
    #[command(subcommand)]
    Agent(agent::Verb),
    /// Manage join tokens for controllers, agents and operators.
    #[command(subcommand)]
    Token(token::Verb),
    /// Get an operator's certificate and context file.
    #[command(subcommand)]
    Operator(operator::Verb),
    /// List, renew or revoke certificates.
    #[command(subcommand)]
    Cert(cert::Verb),
    /// Show or rotate the cluster's certificate authority (CA).
    #[command(subcommand)]
    Authority(authority::Verb),
    /// Show or replace the key that encrypts passwords, guests' definitions and their TPM state.
    #[command(subcommand)]
    ClusterKey(cluster_key::Verb),
    /// List, add, remove or replace controllers.
    #[command(subcommand)]
    Member(member::Verb),
    /// Move the leadership to another controller.
    #[command(subcommand)]
    Leader(leader::Verb),
    /// Show the cluster's health and current activity.
    Status(status::Args),
    /// Apply, export or import a site file, which describes hosts, devices and policy.
    #[command(subcommand)]
    Site(site::Verb),
    /// Enrol, inspect, drain, fence or power hosts.
    #[command(subcommand)]
    Host(host::Verb),
    /// Test fencing devices, and show or cancel fences.
    #[command(subcommand)]
    Fence(fence::Verb),
    /// Manage segments: groups of hosts with one recovery policy.
    #[command(subcommand)]
    Segment(segment::Verb),
    /// Manage locations: groups of segments that inherit a policy.
    #[command(subcommand)]
    Location(location::Verb),
    /// Inspect, protect, start or stop instances (guests).
    #[command(subcommand)]
    Instance(instance::Verb),
    /// Keep guests apart, together or on certain hosts, and order their starts.
    #[command(subcommand)]
    Rule(rule::Verb),
    /// Show present and past outages, with their guests and times.
    #[command(subcommand)]
    Incident(incident::Verb),
    /// List what stands in the way of a recovery, or accept it.
    #[command(subcommand)]
    Finding(finding::Verb),
    /// Show the cluster's event history.
    #[command(subcommand)]
    Event(event::Verb),
    /// Export the audit trail, and check it for tampering.
    #[command(subcommand)]
    Audit(audit::Verb),
    /// Explain what the cluster decided about a host or an instance.
    #[command(subcommand)]
    Explain(explain::Verb),
    /// Check whether it is safe to let the cluster fence. Changes nothing.
    Doctor(doctor::Args),
    /// Show what would follow if hosts died now. Changes nothing.
    Whatif(whatif::Args),
    /// Enable fencing, or reset the storm limit. Runs the doctor and shows what follows.
    Arm(arm::Args),
    /// Stop fencing: no new fence starts, and fences that are decided are paused.
    Disarm(disarm::Args),
    /// Show or change cluster-wide timings and limits.
    #[command(subcommand)]
    Settings(settings::Verb),
    /// Log in to the web console.
    #[command(subcommand)]
    Console(console::Verb),
    /// Manage tokens for the REST API.
    #[command(subcommand)]
    ApiToken(api_token::Verb),
    /// Send failures and recoveries to webhooks, Slack or mail.
    #[command(subcommand)]
    Notify(notify::Verb),
    /// Set up the controllers' access to an OpenStack cloud.
    #[command(subcommand, name = "openstack")]
    OpenStack(openstack::Verb),
    /// Check and show the configuration of a node.
    #[command(subcommand)]
    Config(config::Verb),
    /// Print what a bug report needs: versions, findings, events, logs and devices, without secrets.
    BugReport(bug_report::Args),
    /// Print a shell completion script.
    Completions(completions::Args),
    /// Write the man pages to a directory.
    Manual(manual::Args),
    /// Inspect, verify or compact a stopped controller's database.
    #[command(subcommand)]
    Store(store::Verb),
    /// Run benchmarks.
    #[command(subcommand)]
    Bench(bench::Verb),
    /// Demonstrate a host failure and the recovery of its guests, on this machine.
    Demo(quorumfence_node_demo::Args),
}

impl Command {
    /// Returns whether the command reports its own progress, in its log or its output.
    pub(super) fn reports_own_progress(&self) -> bool {
        matches!(
            self,
            Self::Controller(controller::Verb::Run(_))
                | Self::Agent(
                    agent::Verb::Run(_)
                        | agent::Verb::StateService
                        | agent::Verb::Feeder { .. }
                        | agent::Verb::CephClient
                )
                | Self::Bench(_)
                | Self::Demo(_)
        )
    }

    /// Carries the command out.
    pub async fn run(self, globals: &Globals) -> Result<(), Failure> {
        match self {
            Self::Cluster(verb) => verb.run(globals).await,
            Self::Controller(verb) => verb.run(globals).await,
            Self::Agent(verb) => verb.run(globals).await,
            Self::Token(verb) => verb.run(globals).await,
            Self::Operator(verb) => verb.run(globals).await,
            Self::Cert(verb) => verb.run(globals).await,
            Self::Authority(verb) => verb.run(globals).await,
            Self::ClusterKey(verb) => verb.run(globals).await,
            Self::Member(verb) => verb.run(globals).await,
            Self::Leader(verb) => verb.run(globals).await,
            Self::Status(args) => status::run(args, globals).await,
            Self::Site(verb) => verb.run(globals).await,
            Self::Host(verb) => verb.run(globals).await,
            Self::Fence(verb) => verb.run(globals).await,
            Self::Segment(verb) => verb.run(globals).await,
            Self::Location(verb) => verb.run(globals).await,
            Self::Instance(verb) => verb.run(globals).await,
            Self::Incident(verb) => verb.run(globals).await,
            Self::Finding(verb) => verb.run(globals).await,
            Self::Rule(verb) => verb.run(globals).await,
            Self::Event(verb) => verb.run(globals).await,
            Self::Audit(verb) => verb.run(globals).await,
            Self::Explain(verb) => verb.run(globals).await,
            Self::Doctor(args) => doctor::run(args, globals).await,
            Self::Whatif(args) => whatif::run(args, globals).await,
            Self::Console(verb) => verb.run(globals).await,
            Self::ApiToken(verb) => verb.run(globals).await,
            Self::Notify(verb) => verb.run(globals).await,
            Self::Arm(args) => arm::run(args, globals).await,
            Self::Disarm(args) => disarm::run(args, globals).await,
            Self::Settings(verb) => verb.run(globals).await,
            Self::OpenStack(verb) => verb.run(globals).await,
            Self::Config(verb) => verb.run(globals),
            Self::BugReport(args) => bug_report::run(&args, globals).await,
            Self::Completions(args) => completions::run(&args),
            Self::Manual(args) => manual::run(&args),
            Self::Store(verb) => verb.run(globals),
            Self::Bench(verb) => verb.run(globals).await,
            Self::Demo(args) => quorumfence_node_demo::run(args, globals.output).await,
        }
    }
}
