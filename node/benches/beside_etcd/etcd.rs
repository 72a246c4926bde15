//! A three-member etcd cluster on loopback, with a minimal client.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prost::Message;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_demo::bench::load::{Operation, Target};
use tempfile::TempDir;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use crate::Group;

const MEMBERS: usize = 3;

const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";

/// As many bytes as our command has.
const VALUE: [u8; 64] = [7; 64];

/// The number of idempotency records that our cluster keeps; etcd's keys rotate in the same way.
const KEYS: u64 = 4096;

#[derive(Clone, PartialEq, Message)]
struct Put {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Range {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Empty {}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// How clients and members talk to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Wire {
    /// In clear, as etcd does by default.
    Clear,
    /// Over mutual TLS, as ours always do.
    Tls,
}

/// The members. Dropping it ends them and removes their files.
pub(crate) struct Etcd {
    program: PathBuf,
    members: Vec<Option<Child>>,
    /// For clients and for peers, by member.
    ports: Vec<[u16; 2]>,
    tls: Option<ClientTlsConfig>,
    directory: TempDir,
}

/// A client of the members.
#[derive(Debug, Clone)]
pub(crate) struct EtcdClient {
    /// The leader's first.
    ports: Arc<[u16]>,
    tls: Option<ClientTlsConfig>,
    next: Arc<AtomicU64>,
}

impl Etcd {
    /// Starts three members with their files beside those of our controllers, and waits until they have a leader.
    pub(crate) async fn start(program: &Path, wire: Wire) -> Result<Self, Failure> {
        let unusable = |error: std::io::Error| Failure::of(Exit::Failed, &error);
        let directory = tempfile::tempdir().map_err(unusable)?;
        let held: Vec<TcpListener> =
            (0..2 * MEMBERS).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>().map_err(unusable)?;
        let ports: Vec<u16> = held
            .iter()
            .map(|port| port.local_addr().map(|at| at.port()))
            .collect::<Result<_, _>>()
            .map_err(unusable)?;
        drop(held);
        let ports = ports.chunks_exact(2).map(|pair| [pair[0], pair[1]]).collect();
        let tls = (wire == Wire::Tls).then(|| certify(directory.path())).transpose().map_err(unusable)?;
        let mut etcd = Self { program: program.into(), members: Vec::new(), ports, tls, directory };
        for member in 0..MEMBERS {
            let process = etcd.launch(member)?;
            etcd.members.push(Some(process));
        }
        etcd.wait_for_leader().await?;
        Ok(etcd)
    }

    fn launch(&self, member: usize) -> Result<Child, Failure> {
        let url = |port: u16| url(port, self.tls.as_ref());
        let files = ["--", "--peer-"].map(|side| {
            let files =
                format!("{side}cert-file={CERTIFICATE} {side}trusted-ca-file={CERTIFICATE} {side}key-file={KEY}");
            format!("{files} {side}client-cert-auth")
        });
        let [client, peer] = self.ports[member].map(url);
        let cluster: Vec<String> =
            self.ports.iter().enumerate().map(|(member, ports)| format!("m{member}={}", url(ports[1]))).collect();
        let started = Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .arg(&self.program)
            .args(["--name", &format!("m{member}"), "--log-level", "error"])
            .arg("--data-dir")
            .arg(self.directory.path().join(format!("m{member}")))
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &cluster.join(",")])
            .args(files.iter().filter(|_| self.tls.is_some()).flat_map(|flags| flags.split(' ')))
            .current_dir(self.directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        started.map_err(|error| Failure::new(Exit::Failed, "etcd cannot be started").because(Some(&error)))
    }

    /// Returns the leader, if all members agree on it.
    async fn leader(&self) -> Option<usize> {
        let mut statuses = Vec::new();
        for [port, _] in &self.ports {
            let channel = dial(*port, self.tls.as_ref()).await.ok()?;
            let status: StatusResponse = call(&channel, "/etcdserverpb.Maintenance/Status", Empty {}).await.ok()?;
            statuses.push((status.header?.member, status.leader));
        }
        let leader = statuses.first()?.1;
        let all_agree = statuses.iter().all(|(_, named)| *named == leader);
        statuses.iter().position(|(member, _)| all_agree && *member == leader)
    }
}

impl Group for Etcd {
    type Target = EtcdClient;

    async fn wait_for_leader(&self) -> Result<(EtcdClient, usize), Failure> {
        for _ in 0..300 {
            if let Some(leader) = self.leader().await {
                let members = (0..MEMBERS).map(|number| self.ports[(leader + number) % MEMBERS][0]);
                let keys =
                    EtcdClient { ports: members.collect(), tls: self.tls.clone(), next: Arc::new(AtomicU64::new(0)) };
                return Ok((keys, leader));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(Failure::new(Exit::TimedOut, "etcd has no leader"))
    }

    fn processes(&self) -> Vec<u32> {
        self.members.iter().flatten().map(Child::id).collect()
    }

    fn kill(&mut self, member: usize) {
        if let Some(mut process) = self.members[member].take() {
            process.kill().and_then(|()| process.wait()).expect("it was started here");
        }
    }

    async fn restart(&mut self, member: usize) -> Result<(), Failure> {
        self.members[member] = Some(self.launch(member)?);
        self.wait_for_leader().await.map(drop)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        (0..self.members.len()).for_each(|member| self.kill(member));
    }
}

impl Target for EtcdClient {
    type Connection = Channel;

    async fn connect(&self, member: usize) -> Result<Channel, Status> {
        dial(self.ports[member % MEMBERS], self.tls.as_ref()).await
    }

    async fn send(&self, connection: &mut Channel, asked: Operation) -> Result<(), Status> {
        let number = self.next.fetch_add(1, Ordering::Relaxed) % KEYS;
        let key = number.to_be_bytes().to_vec();
        let Empty {} = match asked {
            Operation::Commit => call(connection, "/etcdserverpb.KV/Put", Put { key, value: VALUE.into() }).await?,
            Operation::Read => call(connection, "/etcdserverpb.KV/Range", Range { key }).await?,
        };
        Ok(())
    }
}

/// Writes one certificate that all parties present and trust, and returns the client's configuration.
fn certify(directory: &Path) -> std::io::Result<ClientTlsConfig> {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).map_err(std::io::Error::other)?;
    let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
    std::fs::write(directory.join(CERTIFICATE), &certificate)?;
    std::fs::write(directory.join(KEY), &key)?;
    let trusted = Certificate::from_pem(&certificate);
    Ok(ClientTlsConfig::new().ca_certificate(trusted).identity(Identity::from_pem(certificate, key)))
}

fn url(port: u16, tls: Option<&ClientTlsConfig>) -> String {
    format!("{}://127.0.0.1:{port}", if tls.is_some() { "https" } else { "http" })
}

async fn dial(port: u16, tls: Option<&ClientTlsConfig>) -> Result<Channel, Status> {
    let mut endpoint = Endpoint::from_shared(url(port, tls));
    if let Some(tls) = tls {
        endpoint = endpoint.and_then(|endpoint| endpoint.tls_config(tls.clone()));
    }
    let endpoint = endpoint.map_err(|error| Status::internal(error.to_string()))?;
    endpoint.connect().await.map_err(|error| Status::unavailable(error.to_string()))
}

async fn call<Q, A>(channel: &Channel, method: &'static str, request: Q) -> Result<A, Status>
where
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = ProstCodec::<Q, A>::default();
    client.unary(Request::new(request), PathAndQuery::from_static(method), codec).await.map(tonic::Response::into_inner)
}
