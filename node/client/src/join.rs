//! Join client: authenticates the cluster, then presents the join token and receives a certificate.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use prost::Message;
use quorumfence_drivers::input;
use quorumfence_machine::{ClusterId, ControllerId};
use quorumfence_node_pki::directory;
use quorumfence_node_pki::directory::unfinished::UnfinishedJoin;
use quorumfence_node_pki::identity::{Identity, Peer, PendingIdentity, SignedCertificate};
use quorumfence_node_pki::pin::{Pinned, fetch_authority};
use quorumfence_node_pki::token::JoinToken;
use quorumfence_proto::pb::join_client::JoinClient;
use quorumfence_proto::status::{self, Detail};
use quorumfence_proto::{CONTROL_MESSAGE_BYTES_MAX, convert, pb};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::client::request_id;
use super::{Exit, Failure};
use crate::dial::{connect, is_outside_its_dates};

/// A token has about 120 bytes.
const TOKEN_FILE_BYTES_MAX: u64 = 1024;

/// Options shared by all join commands.
#[derive(clap::Args)]
pub struct Target {
    /// The join token that 'quorumfence token create' printed.
    #[arg(long, env = "QUORUMFENCE_JOIN_TOKEN", hide_env_values = true, required_unless_present = "token_file")]
    token: Option<String>,
    /// A file with the join token, or - for standard input. Other users of this machine can read an argument.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// A controller of the cluster; may be given more than once.
    #[arg(long, value_name = "HOST:PORT", required = true)]
    controller: Vec<String>,
    /// Standard input can be read only once.
    #[arg(skip)]
    read: OnceLock<String>,
}

impl Target {
    /// Returns the target of a join that another command makes on its way.
    pub fn new(token: String, controllers: Vec<String>) -> Self {
        Self { token: Some(token), token_file: None, controller: controllers, read: OnceLock::new() }
    }

    /// Returns the controllers' addresses.
    pub fn controllers(&self) -> &[String] {
        &self.controller
    }

    fn token(&self) -> Result<JoinToken, Failure> {
        let text = match (&self.token_file, self.read.get()) {
            (None, _) => self.token.as_deref().unwrap_or_default(),
            (Some(_), Some(text)) => text,
            (Some(file), None) => {
                let text = input::argument_text(file, TOKEN_FILE_BYTES_MAX).map_err(|error| {
                    Failure::new(Exit::Usage, "cannot read the file that --token-file names").because(Some(&error))
                })?;
                self.read.get_or_init(|| text)
            }
        };
        text.parse().map_err(|error| Failure::of(Exit::Usage, &error))
    }
}

impl fmt::Debug for Target {
    /// Omits the join token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Target").field("controller", &self.controller).finish_non_exhaustive()
    }
}

/// The result of a successful join.
pub struct Admitted {
    pub reply: pb::JoinReply,
    pub identity: Identity,
}

impl fmt::Debug for Admitted {
    /// Omits both fields, which may hold private keys.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admitted").finish_non_exhaustive()
    }
}

/// Joins through the first controller that answers. A retry with the same key is idempotent.
pub async fn join(
    target: &Target,
    joiner: pb::Joiner,
    expected: impl Fn(&pb::JoinReply) -> Result<Peer, Failure>,
    limit: Duration,
) -> Result<Admitted, Failure> {
    join_keeping_request(target, joiner, expected, limit, None).await
}

/// Like [`join`], and keeps the request in a directory, so that the same command can be repeated after an interruption.
/// The caller ends with [`directory::unfinished::finish`] once it has stored the result.
pub async fn join_repeatably(
    target: &Target,
    joiner: pb::Joiner,
    expected: impl Fn(&pb::JoinReply) -> Result<Peer, Failure>,
    limit: Duration,
    directory: &Path,
) -> Result<Admitted, Failure> {
    let is_new = !directory.exists();
    let arguments = [target.token()?.expose().into_bytes(), joiner.encode_to_vec()].concat();
    let kept = UnfinishedJoin::new(directory, &arguments);
    let joined = join_keeping_request(target, joiner, expected, limit, Some(&kept)).await;
    if joined.is_err() && is_new {
        // This fails, as it should, while the directory has a request.
        drop(std::fs::remove_dir(directory));
    }
    joined
}

async fn join_keeping_request(
    target: &Target,
    joiner: pb::Joiner,
    expected: impl Fn(&pb::JoinReply) -> Result<Peer, Failure>,
    limit: Duration,
    kept: Option<&UnfinishedJoin>,
) -> Result<Admitted, Failure> {
    let failed = |error: directory::Error| Failure::of(Exit::Failed, &error);
    let token = target.token()?;
    let earlier = match kept {
        Some(kept) => kept.load().map_err(failed)?,
        None => None,
    };
    let (id, pending) = match earlier {
        Some(earlier) => earlier,
        None => (request_id(), PendingIdentity::generate().map_err(|error| Failure::of(Exit::Failed, &error))?),
    };
    let request = pb::JoinRequest { request: id.0.to_vec(), ..request(&token, &pending, joiner) };
    let mut last = Failure::new(Exit::Usage, "no controller was named");
    for address in &target.controller {
        let mut client = match connect_pinned(address, &token, limit).await {
            Ok(client) => client,
            Err(failure) if failure.exit == Exit::Unreachable || failure.exit == Exit::TimedOut => {
                last = failure;
                continue;
            }
            Err(failure) => return Err(failure),
        };
        if let Some(kept) = kept {
            kept.save(id, &pending).map_err(failed)?;
        }
        match timeout(limit, client.join(request.clone())).await {
            Ok(Ok(reply)) => {
                let reply = reply.into_inner();
                let identity = complete(&token, pending, &reply, &expected(&reply)?)?;
                return Ok(Admitted { reply, identity });
            }
            Ok(Err(status)) if is_refusal(&status) => {
                if let Some(kept) = kept {
                    kept.abandon().map_err(failed)?;
                }
                return Err(status.into());
            }
            Ok(Err(status)) => last = status.into(),
            Err(_) if kept.is_some() => {
                last = Failure::new(Exit::TimedOut, format!("{address} did not answer in time; repeat this command"));
            }
            Err(_) => {
                let advice = "the token may be used up by this. Try again with another token if it is refused";
                last = Failure::new(Exit::TimedOut, format!("{address} did not answer in time; {advice}"));
            }
        }
    }
    Err(last)
}

/// Returns whether the cluster has certainly not let the joiner in.
fn is_refusal(status: &Status) -> bool {
    let is_rejected = matches!(status::detail(status), Some(Detail::Rejected(_)));
    is_rejected || matches!(status.code(), Code::InvalidArgument | Code::PermissionDenied)
}

/// Builds the join request for this token.
pub fn request(token: &JoinToken, pending: &PendingIdentity, joiner: pb::Joiner) -> pb::JoinRequest {
    pb::JoinRequest {
        request: request_id().0.to_vec(),
        token: token.id.to_string(),
        secret: token.expose_secret().into(),
        csr_pem: pending.request_pem().into(),
        joiner: Some(joiner),
    }
}

/// Accepts the issued certificate if it names the expected peer.
pub fn complete(
    token: &JoinToken,
    pending: PendingIdentity,
    reply: &pb::JoinReply,
    expected: &Peer,
) -> Result<Identity, Failure> {
    let signed = SignedCertificate {
        certificate_pem: &reply.certificate_pem,
        authority_pem: &reply.ca_pem,
        pinned: token.authority,
    };
    let identity = pending.complete(&signed, expected, SystemTime::now());
    identity.map_err(|error| Failure::of(Exit::Failed, &error))
}

/// Returns the cluster that a join token belongs to, without consuming the token.
pub async fn cluster_of(target: &Target, limit: Duration) -> Result<ClusterId, Failure> {
    let token = target.token()?;
    let mut last = Failure::new(Exit::Usage, "no controller was named");
    for address in &target.controller {
        let asked = async {
            let answer =
                timeout(limit, connect_pinned(address, &token, limit).await?.authority(pb::AuthorityRequest {})).await;
            let late = |_| Failure::new(Exit::TimedOut, format!("{address} did not answer in time; no token was used"));
            let cluster = convert::uuid(answer.map_err(late)??.into_inner().cluster, "cluster");
            cluster.map(ClusterId).map_err(|error| Failure::of(Exit::Failed, &error))
        };
        match asked.await {
            Err(failure) if failure.exit == Exit::Unreachable || failure.exit == Exit::TimedOut => last = failure,
            answer => return answer,
        }
    }
    Err(last)
}

async fn pin(address: &str, token: &JoinToken, limit: Duration) -> Result<Pinned, Failure> {
    use quorumfence_node_pki::pin::Error as Pin;
    fetch_authority(address, token.authority, limit).await.map_err(|error| {
        let exit = match &error {
            Pin::Unreachable { .. } => Exit::Unreachable,
            Pin::TimedOut { .. } => Exit::TimedOut,
            Pin::Handshake { .. } | Pin::WrongAuthority { .. } | Pin::NotAController { .. } => Exit::Failed,
        };
        Failure::of(exit, &error)
    })
}

async fn connect_pinned(address: &str, token: &JoinToken, limit: Duration) -> Result<JoinClient<Channel>, Failure> {
    let tls = pin(address, token, limit).await?.client_tls();
    let channel = connect(address, tls, limit).await.map_err(|status| {
        if !is_outside_its_dates(&status) {
            return status.into();
        }
        let message = format!(
            "by this machine's clock the certificate of {address} is not valid, so no token was used; compare 'date -u' \
             on both machines, and set the clock that is wrong"
        );
        Failure::new(Exit::Failed, message).because(std::error::Error::source(&status))
    })?;
    Ok(JoinClient::new(channel).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX))
}

/// Returns the controllers that answer at the target's addresses. It does not use the token up.
pub async fn find_controllers(target: &Target, limit: Duration) -> Result<BTreeMap<ControllerId, String>, Failure> {
    let token = target.token()?;
    let mut found = BTreeMap::new();
    let mut last = Failure::new(Exit::Usage, "no controller was named");
    for address in &target.controller {
        match pin(address, &token, limit).await {
            Ok(pinned) => drop(found.insert(pinned.controller, address.clone())),
            Err(failure) => last = failure,
        }
    }
    if found.is_empty() { Err(last) } else { Ok(found) }
}

/// Returns the controllers that a reply names.
pub fn controllers(reply: &pb::JoinReply) -> Vec<directory::ControllerAddress> {
    let peers = reply.peers.iter();
    peers
        .map(|peer| directory::ControllerAddress { id: ControllerId(peer.id), address: peer.address.clone() })
        .collect()
}
