//! The verbs. One file each: its arguments with their help, then one function.

mod agent;
mod arm;
mod audit;
mod authority;
mod bench;
mod cert;
mod cluster;
mod completions;
mod config;
mod controller;
mod disarm;
mod doctor;
mod event;
mod explain;
mod fence;
mod host;
mod instance;
mod leader;
mod location;
mod manual;
mod member;
mod openstack;
mod operator;
mod policy;
mod segment;
mod settings;
mod status;
mod store;
mod token;

use quorumfence_node_client::Failure;

use super::Globals;

/// What to do.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Found a cluster, see how its controllers are, and back it up.
    #[command(subcommand)]
    Cluster(cluster::Verb),
    /// Run or join a controller.
    #[command(subcommand)]
    Controller(controller::Verb),
    /// Run or join a host's agent.
    #[command(subcommand)]
    Agent(agent::Verb),
    /// Admit controllers, agents and people.
    #[command(subcommand)]
    Token(token::Verb),
    /// Join as a person.
    #[command(subcommand)]
    Operator(operator::Verb),
    /// See and end the certificates that members have.
    #[command(subcommand)]
    Cert(cert::Verb),
    /// See and replace the authority that signs all certificates.
    #[command(subcommand)]
    Authority(authority::Verb),
    /// See and change the controllers that decide.
    #[command(subcommand)]
    Member(member::Verb),
    /// Change who leads the controllers.
    #[command(subcommand)]
    Leader(leader::Verb),
    /// Show whether the cluster is well and what it is doing.
    Status(status::Args),
    /// See and change hosts.
    #[command(subcommand)]
    Host(host::Verb),
    /// Test fencing devices, and see or cancel fences.
    #[command(subcommand)]
    Fence(fence::Verb),
    /// See and change segments: groups of hosts with one recovery policy.
    #[command(subcommand)]
    Segment(segment::Verb),
    /// See and change locations: groups of segments that inherit a policy.
    #[command(subcommand)]
    Location(location::Verb),
    /// See instances and where they belong.
    #[command(subcommand)]
    Instance(instance::Verb),
    /// See what happened.
    #[command(subcommand)]
    Event(event::Verb),
    /// Keep the history outside of the cluster, and prove that nobody changed it.
    #[command(subcommand)]
    Audit(audit::Verb),
    /// Tell why something is, or is not, done.
    #[command(subcommand)]
    Explain(explain::Verb),
    /// Tell whether it is safe to let the cluster fence. Switches nothing.
    Doctor(doctor::Args),
    /// Let the cluster fence. Consults the doctor first, and shows what arming sets off.
    Arm(arm::Args),
    /// Stop fencing: no new fence starts, and fences that are decided are paused.
    Disarm(disarm::Args),
    /// See and change the cluster's policy.
    #[command(subcommand)]
    Settings(settings::Verb),
    /// Let controllers in at an OpenStack cloud.
    #[command(subcommand, name = "openstack")]
    OpenStack(openstack::Verb),
    /// Check and show the configuration of a node.
    #[command(subcommand)]
    Config(config::Verb),
    /// Print what lets a shell complete commands.
    Completions(completions::Args),
    /// Write the manual's pages.
    Manual(manual::Args),
    /// Read a stopped controller's store.
    #[command(subcommand)]
    Store(store::Verb),
    /// Measure how fast a cluster is on its machines.
    #[command(subcommand)]
    Bench(bench::Verb),
    /// Show a host's death and its guests' recovery, on this machine.
    Demo(quorumfence_node_demo::Args),
}

impl Command {
    /// Returns whether it tells by itself what goes on: in its log, or with lines of its own.
    pub(super) fn tells_its_progress(&self) -> bool {
        matches!(
            self,
            Self::Controller(controller::Verb::Run(_))
                | Self::Agent(agent::Verb::Run(_))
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
            Self::Member(verb) => verb.run(globals).await,
            Self::Leader(verb) => verb.run(globals).await,
            Self::Status(args) => status::run(args, globals).await,
            Self::Host(verb) => verb.run(globals).await,
            Self::Fence(verb) => verb.run(globals).await,
            Self::Segment(verb) => verb.run(globals).await,
            Self::Location(verb) => verb.run(globals).await,
            Self::Instance(verb) => verb.run(globals).await,
            Self::Event(verb) => verb.run(globals).await,
            Self::Audit(verb) => verb.run(globals).await,
            Self::Explain(verb) => verb.run(globals).await,
            Self::Doctor(args) => doctor::run(args, globals).await,
            Self::Arm(args) => arm::run(args, globals).await,
            Self::Disarm(args) => disarm::run(args, globals).await,
            Self::Settings(verb) => verb.run(globals).await,
            Self::OpenStack(verb) => verb.run(globals).await,
            Self::Config(verb) => verb.run(globals),
            Self::Completions(args) => completions::run(&args),
            Self::Manual(args) => manual::run(&args),
            Self::Store(verb) => verb.run(globals),
            Self::Bench(verb) => verb.run(globals).await,
            Self::Demo(args) => quorumfence_node_demo::run(args, globals.output).await,
        }
    }
}
