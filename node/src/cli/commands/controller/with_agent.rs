//! `--with-agent` and `--console` of `cluster init` and `controller join`: one command sets a whole hypervisor up.
//! `--witness` takes the same steps, except those of the agent.
//!
//! | step | is skipped if |
//! | --- | --- |
//! | The command creates or joins the controller, and starts it. | its directory is complete |
//! | The agent joins, and is started. | its directory is complete |
//! | The command waits for the agent's first report. | the cluster has one |
//! | Root joins as the operator `HOST.controller-N`. | root has a context of this cluster |
//! | The controller gets its vote. | it has one |
//!
//! Each step is one that an operator can take by hand, so the same command goes on after an interruption. The vote
//! comes last: a machine that fails earlier has not changed the quorum.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorumfence_machine::address::{split_endpoint, with_brackets};
use quorumfence_machine::{ClusterId, ControllerId, HostId, LogIndex, Millis, Role};
use quorumfence_node_client::client::Client;
use quorumfence_node_client::join::{Target, controllers, join};
use quorumfence_node_client::operation::access::{CreateJoinToken, Revoke};
use quorumfence_node_client::operation::member::MemberOperation;
use quorumfence_node_client::operation::{self, RequestIds, read};
use quorumfence_node_client::view::certificate::holder;
use quorumfence_node_client::view::required_field;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::directory::{AgentDirectory, ControllerDescription, ControllerDirectory};
use quorumfence_node_pki::file::{self, Readers};
use quorumfence_node_pki::identity::Peer;
use quorumfence_node_pki::operator::{Context, controller_of_operator, operator_of_machine};
use quorumfence_node_server::config;
use quorumfence_proto::pb;
use tokio::time::{Instant, sleep};

use super::super::agent::join as agent;
use super::super::member::vote;
use crate::cli::service::{self, EnableArgs};
use crate::cli::{Globals, paths};

const CONSOLE_PORT: u16 = 7422;

/// The tokens of the later steps are used at once.
const TOKEN_LIFE: Millis = Millis(300_000);

/// Time for this machine to connect to itself.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// An agent reports within a second or two. This leaves it time for a slow libvirt and for several connection attempts.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// Pause while the agent has not reported, or another machine is changing the members.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// The options that `cluster init` and `controller join` share.
#[derive(Debug, clap::Args)]
pub(in crate::cli::commands) struct HostArgs {
    /// Set this whole hypervisor up: start the controller, let it vote, join and start the agent, and give root a
    /// command line. It needs the package. After an interruption, repeat the command.
    #[arg(long, conflicts_with_all = ["data_dir", "config"])]
    pub(in crate::cli::commands) with_agent: bool,
    /// With --with-agent: this host's name in the cluster [default: the machine's name].
    #[arg(long, value_name = "NAME", requires = "with_agent")]
    host: Option<HostId>,
    /// Serve the web console on port 7422, with a certificate of the cluster's CA.
    #[arg(long)]
    console: bool,
}

impl HostArgs {
    /// Returns the console's address, on the interface that the controller listens on.
    pub(in crate::cli::commands) fn console_listen(&self, listen: &str) -> Option<String> {
        let (host, _port) = split_endpoint(listen)?;
        self.console.then(|| format!("{}:{CONSOLE_PORT}", with_brackets(host)))
    }

    /// Checks what can be checked before anything is written or a token is spent. `cluster` is `None` for a new one.
    pub(in crate::cli::commands) fn check(
        &self,
        cluster: Option<ClusterId>,
        globals: &Globals,
    ) -> Result<HostId, Failure> {
        for unit in [service::CONTROLLER, service::AGENT] {
            service::require(unit, if self.with_agent { "--with-agent" } else { "--witness" })?;
        }
        let context = globals.context_path()?;
        if context.exists() && Some(Context::load(&context).map_err(failed)?.cluster) != cluster {
            return Err(start_afresh(&format!("{} belongs to another cluster", context.display()), globals));
        }
        let directory = Path::new(paths::AGENT_DIRECTORY);
        if !agent::has_joined(directory, Path::new(paths::AGENT_CONFIG)) {
            return self.host.clone().map_or_else(agent::machine_name, Ok);
        }
        let known = AgentDirectory::open(directory).and_then(|directory| directory.description()).map_err(failed)?;
        if Some(known.cluster) != cluster {
            return Err(start_afresh("this machine's agent belongs to another cluster", globals));
        }
        if self.host.as_ref().is_some_and(|host| *host != known.host) {
            let message =
                format!("this machine has joined as host {}, so nothing was done; leave --host out", known.host);
            return Err(Failure::new(Exit::Conflict, message));
        }
        Ok(known.host)
    }

    /// Refuses to go on with a controller that an earlier command has set up differently.
    pub(in crate::cli::commands) fn check_repetition(&self, advertise: &str) -> Result<(), Failure> {
        let file = paths::CONTROLLER_CONFIG;
        let known = config::Controller::load(Path::new(file)).map_err(failed)?;
        let difference = if known.advertise != advertise {
            format!("advertises {}, not {advertise}", known.advertise)
        } else if self.console && known.console_listen.is_none() {
            "has no console_listen".into()
        } else {
            return Ok(());
        };
        let message = format!(
            "this machine has a controller already, and it {difference}; repeat the first command, or correct {file}"
        );
        Err(Failure::new(Exit::Conflict, message))
    }
}

fn failed(error: impl std::error::Error + 'static) -> Failure {
    Failure::of(Exit::Failed, &error)
}

/// Refuses a machine that has the files of an earlier membership, and says how to give that up.
pub(in crate::cli::commands) fn start_afresh(why: &str, globals: &Globals) -> Failure {
    let context = globals.context_path().unwrap_or_default();
    let places = [Path::new(paths::CONTROLLER_DIRECTORY), Path::new(paths::AGENT_DIRECTORY), &context];
    let places = Vec::from_iter(places.iter().filter(|place| place.exists()).map(|place| place.display().to_string()));
    let message = format!(
        "{why}. If this machine is to start afresh, run 'systemctl stop {} {}', move these away, and repeat this \
         command: {}",
        service::CONTROLLER,
        service::AGENT,
        places.join(" ")
    );
    Failure::new(Exit::Conflict, message)
}

/// Checks that the controller's port is free, and that its advertised address leads there.
pub(in crate::cli::commands) fn check_address(config: &config::Controller) -> Result<(), Failure> {
    let config::Controller { listen, advertise, .. } = config;
    let addresses: Vec<SocketAddr> = advertise.to_socket_addrs().into_iter().flatten().collect();
    // A name is not judged: Debian resolves a machine's own name to loopback, and other machines do not.
    if advertise.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback()) {
        let message = format!(
            "other hosts cannot reach {advertise}, so nothing was done; give --advertise this machine's address in \
             their network"
        );
        return Err(Failure::new(Exit::Usage, message));
    }
    let listener = TcpListener::bind(listen).map_err(|error| {
        let message = format!(
            "cannot listen at {listen}, so nothing was done; if an earlier controller still runs, stop {}, or else \
             give --listen",
            service::CONTROLLER
        );
        Failure::new(Exit::Usage, message).because(Some(&error))
    })?;
    listener.set_nonblocking(true).map_err(failed)?;
    for address in addresses {
        if let Ok(_connection) = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
            && listener.accept().is_ok()
        {
            return Ok(());
        }
    }
    let message = format!(
        "{advertise} does not lead to {listen} on this machine, so nothing was done; give --advertise an address of \
         this machine, as 'ip address' shows them"
    );
    Err(Failure::new(Exit::Usage, message))
}

/// Takes the steps after the controller's directory is complete. `known` are controllers that are members already.
pub(in crate::cli::commands) async fn set_up(
    host: &HostId,
    with_agent: bool,
    known: BTreeMap<ControllerId, String>,
    globals: &Globals,
) -> Result<(), Failure> {
    take_steps(host, with_agent, known, globals).await.map_err(|mut failure| {
        failure.causes.push("the steps before this one are kept; correct the cause, and repeat this command".into());
        failure
    })
}

async fn take_steps(
    host: &HostId,
    with_agent: bool,
    known: BTreeMap<ControllerId, String>,
    globals: &Globals,
) -> Result<(), Failure> {
    let directory = ControllerDirectory::open(Path::new(paths::CONTROLLER_DIRECTORY)).map_err(failed)?;
    let description = directory.description().map_err(failed)?;
    EnableArgs::WANTED.start(service::CONTROLLER)?;
    let installer = installer(&directory, &description, known)?;
    let mut client = Client::new(installer.clone(), PathBuf::new(), globals.timeout);
    let controller = description.controller;
    let members = read::members(&mut client, false).await?;
    let own = members.iter().find(|member| member.peer.as_ref().is_some_and(|peer| peer.id == controller.0));
    let Some(own) = own else {
        return Err(start_afresh(&format!("this machine's {controller} was removed from the cluster"), globals));
    };
    // The agent comes first, because the cluster may refuse the host's name, and the operator is named after it.
    if with_agent {
        if !agent::has_joined(Path::new(paths::AGENT_DIRECTORY), Path::new(paths::AGENT_CONFIG)) {
            // An agent whose directory was moved away goes on with its old identity.
            service::stop(service::AGENT)?;
            join_as_agent(host, &client, installer.controllers.values().cloned().collect(), globals).await?;
        }
        EnableArgs::WANTED.start(service::AGENT)?;
        wait_for_first_report(host, &mut client).await?;
    }
    if !has_context(controller, globals)? {
        join_as_operator(operator_of_machine(host, controller), &client, installer, globals).await?;
    }
    give_vote(client, controller, own).await
}

/// An agent tells systemd that it is ready before it has reached a controller or its hypervisor.
async fn wait_for_first_report(host: &HostId, client: &mut Client) -> Result<(), Failure> {
    let deadline = Instant::now() + FIRST_REPORT_TIMEOUT;
    while Instant::now() < deadline {
        if read::hosts(client).await?.iter().any(|known| known.id == *host && known.agent.is_some()) {
            return Ok(());
        }
        sleep(RETRY_INTERVAL).await;
    }
    let message = format!(
        "the agent of {host} runs, but has not reported to the cluster; 'journalctl -u {}' says why",
        service::AGENT
    );
    Err(Failure::new(Exit::TimedOut, message))
}

/// Returns an identity for these steps, which is never stored. A controller has the CA's key, and so can issue one.
fn installer(
    directory: &ControllerDirectory,
    description: &ControllerDescription,
    known: BTreeMap<ControllerId, String>,
) -> Result<Context, Failure> {
    let ControllerDescription { cluster, cluster_name, controller } = description.clone();
    let name = Peer::Operator(format!("set-up-of-{controller}"));
    let identity = directory.authority().map_err(failed)?.issue(&name, SystemTime::now(), LogIndex(0));
    Ok(Context { cluster_name, cluster, identity: identity.map_err(failed)?, controllers: known })
}

/// Returns whether root has a context that lasts. That of an earlier controller on this machine has ended with it.
fn has_context(controller: ControllerId, globals: &Globals) -> Result<bool, Failure> {
    let path = globals.context_path()?;
    if !path.exists() {
        return Ok(false);
    }
    let context = Context::load(&path).map_err(failed)?;
    Ok(controller_of_operator(context.identity.peer()).is_none_or(|named| named == controller))
}

fn context(client: &Client) -> operation::Context {
    operation::Context::new(client.clone(), "", RequestIds::Fresh)
}

async fn token(client: &Client, role: Role) -> Result<String, Failure> {
    let (_, created) = CreateJoinToken { role, ttl: TOKEN_LIFE, uses: 1 }.run(&mut context(client)).await?;
    Ok(required_field(created)?.token)
}

/// The lasting identity joins with a token, because only then does the log know it, and can `member remove` revoke it.
async fn join_as_operator(name: String, client: &Client, installer: Context, globals: &Globals) -> Result<(), Failure> {
    let addresses = Vec::from_iter(installer.controllers.values().cloned());
    let operator = Peer::Operator(name.clone());
    // An interrupted attempt may have joined under this name, and lost its key.
    let mut reader = client.clone();
    let listed = quorumfence_node_client::rpc!(reader.read, certificate_list, pb::ReadRequest { local: false })?;
    if listed.certificates.iter().any(|row| holder(row).is_ok_and(|holder| holder == operator)) {
        Revoke::Certificates(operator.clone()).run(&mut context(client)).await?;
    }
    let target = Target::new(token(client, Role::Operator).await?, addresses);
    let joiner = pb::Joiner { kind: Some(pb::joiner::Kind::Operator(name)) };
    let admitted = join(&target, joiner, |_| Ok(operator.clone()), globals.timeout).await?;
    let controllers = controllers(&admitted.reply).into_iter().map(|known| (known.id, known.address)).collect();
    let lasting = Context { identity: admitted.identity, controllers, ..installer };
    let path = globals.context_path()?;
    if path.exists() { lasting.replace(&path) } else { lasting.create(&path) }.map_err(failed)
}

/// The token is kept until the agent has joined, because a repeated join must show the same one.
async fn join_as_agent(
    host: &HostId,
    client: &Client,
    addresses: Vec<String>,
    globals: &Globals,
) -> Result<(), Failure> {
    let data_dir = Path::new(paths::AGENT_DIRECTORY);
    let config = Path::new(paths::AGENT_CONFIG);
    let kept = globals.context_path()?.with_added_extension("agent-token");
    if let Some(folder) = kept.parent() {
        file::create_directory(folder).map_err(failed)?;
    }
    let join = async |token| {
        let target = Target::new(token, addresses.clone());
        agent::join_into(data_dir, config, &target, host.clone(), agent::HYPERVISOR.into(), globals).await
    };
    let mut joined = None;
    if let Ok(token) = file::read_private(&kept) {
        joined = join(token).await.ok();
    }
    if joined.is_none() {
        let token = token(client, Role::Agent).await?;
        file::replace(&kept, token.as_bytes(), Readers::Owner).map_err(failed)?;
        join(token).await?;
    }
    std::fs::remove_file(&kept).map_err(failed)
}

async fn give_vote(client: Client, controller: ControllerId, own: &pb::Member) -> Result<(), Failure> {
    if own.role() == pb::MemberRole::Voter {
        return Ok(());
    }
    let deadline = Instant::now() + client.limit();
    loop {
        match MemberOperation::Add.run(&mut context(&client), controller).await {
            Err(failure) if failure.exit == Exit::Conflict && Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
            added => break drop(added?),
        }
    }
    let promoted = vote::give(&mut context(&client), controller, MemberOperation::Promote, true).await;
    promoted.map(drop).map_err(|mut failure| {
        if let Some(peer) = &own.peer {
            failure
                .causes
                .push(format!("the other controllers must reach {}; check this machine's firewall", peer.address));
        }
        failure
    })
}
