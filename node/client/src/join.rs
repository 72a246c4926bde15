//! Join client: authenticates the cluster, then presents the join token and receives a certificate.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use quorumfence_drivers::input;
use quorumfence_machine::{ClusterId, ControllerId};
use quorumfence_node_pki::identity::{Identity, Peer, PendingIdentity, SignedCertificate};
use quorumfence_node_pki::pin::fetch_authority;
use quorumfence_node_pki::token::JoinToken;
use quorumfence_proto::pb::join_client::JoinClient;
use quorumfence_proto::{CONTROL_MESSAGE_BYTES_MAX, convert, pb};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::client::request_id;
use super::{Exit, Failure};
use crate::dial::connect;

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
    let token = target.token()?;
    let pending = PendingIdentity::generate().map_err(|error| Failure::of(Exit::Failed, &error))?;
    let request = request(&token, &pending, joiner);
    let mut last = Failure::new(Exit::Usage, "no controller was named");
    for address in &target.controller {
        match send_request(address, &token, request.clone(), limit).await {
            Ok(reply) => {
                let identity = complete(&token, pending, &reply, &expected(&reply)?)?;
                return Ok(Admitted { reply, identity });
            }
            Err(failure) if failure.exit == Exit::Unreachable || failure.exit == Exit::TimedOut => last = failure,
            Err(failure) => return Err(failure),
        }
    }
    Err(last)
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

async fn connect_pinned(address: &str, token: &JoinToken, limit: Duration) -> Result<JoinClient<Channel>, Failure> {
    use quorumfence_node_pki::pin::Error as Pin;
    let pinned = fetch_authority(address, token.authority, limit).await.map_err(|error| {
        let exit = match &error {
            Pin::Unreachable { .. } => Exit::Unreachable,
            Pin::TimedOut { .. } => Exit::TimedOut,
            Pin::Handshake { .. } | Pin::WrongAuthority { .. } | Pin::NotAController { .. } => Exit::Failed,
        };
        Failure::of(exit, &error)
    })?;
    let channel = connect(address, pinned.client_tls(), limit).await.map_err(Failure::from)?;
    Ok(JoinClient::new(channel).max_decoding_message_size(CONTROL_MESSAGE_BYTES_MAX))
}

async fn send_request(
    address: &str,
    token: &JoinToken,
    request: pb::JoinRequest,
    limit: Duration,
) -> Result<pb::JoinReply, Failure> {
    let mut client = connect_pinned(address, token, limit).await?;
    match timeout(limit, client.join(request)).await {
        Ok(answer) => Ok(answer.map_err(Failure::from)?.into_inner()),
        Err(_) => Err(Failure::new(
            Exit::TimedOut,
            format!(
                "{address} did not answer in time; the token may be used up by this. Try again with another token if it is refused"
            ),
        )),
    }
}

/// Returns the controllers that a reply names.
pub fn controllers(reply: &pb::JoinReply) -> Vec<quorumfence_node_pki::directory::ControllerAddress> {
    let peers = reply.peers.iter();
    peers
        .map(|peer| quorumfence_node_pki::directory::ControllerAddress {
            id: ControllerId(peer.id),
            address: peer.address.clone(),
        })
        .collect()
}
