//! Load generators that act as hostile or broken clients of the test cluster.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::{connect, connect_agent};
use quorumfence_node_pki::authority::Fingerprint;
use quorumfence_node_pki::identity::{Identity, Peer};
use quorumfence_node_pki::pin::fetch_authority;
use quorumfence_node_server::agent_protocol::codec::Frames;
use quorumfence_proto::{CONTROL_MESSAGE_BYTES_MAX, pb};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;

use super::raw;

/// Attackers of one kind; a third of them for each controller.
const ATTACKERS: usize = 48;

/// Connections that one attacker holds open.
const HELD: usize = 64;

/// Requests that one attacker has under way.
const AT_ONCE: usize = 32;

/// More than any service takes but that of the controllers.
const HUGE: usize = 5 << 20;

/// Attempts after which an attack exceeds a controller's limits.
const SATURATION_ATTEMPTS: u64 = 2000;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Time for one connection.
const LIMIT: Duration = Duration::from_secs(10);

/// The test cluster's addresses, and the credentials that the attacker holds.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) controllers: Vec<(ControllerId, String)>,
    pub(crate) monitoring: Vec<String>,
    pub(crate) authority: Fingerprint,
    pub(crate) operator: Identity,
    pub(crate) agent: Identity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attack {
    /// Handshakes that begin and never end, from eight addresses.
    HalfOpenHandshakes,
    /// Connections without a certificate that are alive and say nothing, from the address of the members.
    IdleStrangers,
    /// Requests without a certificate: joins with wrong tokens, and methods that need authentication.
    StrangersRequests,
    /// Messages far beyond every limit, with and without a certificate.
    HugeMessages,
    /// Random messages, with an operator's certificate.
    Garbage,
    /// An operator's script that asks the quorum without end.
    OperatorsRequests,
    /// An agent that sends without pause.
    TalkativeAgent,
    /// An agent whose frames are random, too long, or of maximum length and never finished.
    GarbledLines,
    /// Requests and idle connections on the monitoring port.
    Monitoring,
}

impl Attack {
    pub(crate) const ALL: [Self; 9] = [
        Self::HalfOpenHandshakes,
        Self::IdleStrangers,
        Self::StrangersRequests,
        Self::HugeMessages,
        Self::Garbage,
        Self::OperatorsRequests,
        Self::TalkativeAgent,
        Self::GarbledLines,
        Self::Monitoring,
    ];

    /// `QUORUMFENCE_BLOWS` asks for more of what is one small request. Millions of the others would be terabytes, or hours at an
    /// agent's pace.
    fn attempts_wanted(self) -> u64 {
        let is_request = matches!(self, Self::StrangersRequests | Self::Garbage | Self::OperatorsRequests);
        match std::env::var("QUORUMFENCE_BLOWS") {
            Ok(attempts) if is_request => {
                SATURATION_ATTEMPTS.max(attempts.parse().expect("QUORUMFENCE_BLOWS is a number"))
            }
            Ok(_) | Err(_) => SATURATION_ATTEMPTS,
        }
    }
}

/// An attack that runs until it is stopped.
pub(crate) struct RunningAttack {
    attack: Attack,
    attempts: Arc<AtomicU64>,
    runtime: Runtime,
}

impl RunningAttack {
    pub(crate) fn launch(attack: Attack, target: &Target) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .on_thread_start(|| assert!(rustix::process::nice(15).is_ok(), "everybody may be more polite"))
            .build();
        let siege = Self { attack, attempts: Arc::default(), runtime: runtime.expect("a runtime") };
        for number in 0..ATTACKERS {
            let (id, address) = target.controllers[number % target.controllers.len()].clone();
            let monitoring = target.monitoring[number % target.monitoring.len()].clone();
            let (target, attempts) = (target.clone(), Arc::clone(&siege.attempts));
            let attacker = Attacker { number, id, address, monitoring, target, attempts };
            siege.runtime.spawn(attacker.strike(attack));
        }
        siege
    }

    pub(crate) fn attempts(&self) -> u64 {
        self.attempts.load(Ordering::Relaxed)
    }

    pub(crate) fn wait_until_saturated(&self) {
        for stretch in 1..=self.attack.attempts_wanted().div_ceil(SATURATION_ATTEMPTS) {
            self.wait_for(stretch * SATURATION_ATTEMPTS);
        }
    }

    fn wait_for(&self, attempts: u64) {
        let began = Instant::now();
        while self.attempts() < attempts {
            assert!(began.elapsed() < TIMEOUT, "{:?} came to {} blows only", self.attack, self.attempts());
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }

    pub(crate) fn finish(self) {
        self.runtime.shutdown_timeout(LIMIT);
    }
}

struct Attacker {
    number: usize,
    id: ControllerId,
    address: String,
    monitoring: String,
    target: Target,
    attempts: Arc<AtomicU64>,
}

impl Attacker {
    async fn strike(self, attack: Attack) {
        match attack {
            Attack::HalfOpenHandshakes => self.half_open_handshakes().await,
            Attack::IdleStrangers => self.idle_connections().await,
            Attack::StrangersRequests => {
                self.ask(ClientIdentity::Strangers, &UNAUTHENTICATED_METHODS, AT_ONCE, |_| wrong_token()).await;
            }
            Attack::HugeMessages => {
                let client_identity =
                    if self.number.is_multiple_of(2) { ClientIdentity::Strangers } else { ClientIdentity::Operators };
                self.ask(client_identity, &METHODS, 2, |_| vec![0xff; HUGE]).await;
            }
            Attack::Garbage => self.ask(ClientIdentity::Operators, &METHODS, AT_ONCE, garbage).await,
            Attack::OperatorsRequests => self.ask(ClientIdentity::Operators, &[STATUS], AT_ONCE, |_| Vec::new()).await,
            Attack::TalkativeAgent => self.talk().await,
            Attack::GarbledLines => self.garble().await,
            Attack::Monitoring => self.ask_monitoring().await,
        }
    }

    fn strikes(&self) -> u64 {
        self.attempts.fetch_add(1, Ordering::Relaxed)
    }

    async fn half_open_handshakes(&self) {
        let mut held = VecDeque::new();
        loop {
            let Ok(mut stream) = self.call_from_elsewhere().await else {
                tokio::time::sleep(Duration::from_millis(5)).await;
                continue;
            };
            // A record that announces 512 bytes, and a ClientHello that announces more than come.
            drop(stream.write_all(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).await);
            held.push_back(stream);
            if held.len() > HELD {
                held.pop_front();
            }
            self.strikes();
        }
    }

    /// Loopback has many addresses, and each has ports of its own.
    async fn call_from_elsewhere(&self) -> std::io::Result<TcpStream> {
        let from = Ipv4Addr::new(127, 0, 66, u8::try_from(self.number % 8).unwrap_or(0) + 1);
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from((from, 0)))?;
        socket.connect(self.address.parse().map_err(std::io::Error::other)?).await
    }

    async fn idle_connections(&self) {
        let mut held = VecDeque::new();
        loop {
            if let Some(channel) = self.channel(ClientIdentity::Strangers).await {
                held.push_back(channel);
                self.strikes();
            }
            if held.len() > HELD {
                held.pop_front();
            }
        }
    }

    /// Asks without a pause, over a new connection whenever the old one is cut.
    async fn ask(
        &self,
        client_identity: ClientIdentity,
        methods: &[&'static str],
        at_once: usize,
        message: impl Fn(u64) -> Vec<u8>,
    ) {
        loop {
            let Some(channel) = self.channel(client_identity).await else { continue };
            for _ in 0..50 {
                let attempts = (0..at_once).map(|_| {
                    let blow = self.strikes();
                    let method = methods[usize::try_from(blow).unwrap_or(0) % methods.len()];
                    raw::call(&channel, method, message(blow))
                });
                drop(join_all(attempts).await);
            }
        }
    }

    async fn channel(&self, client_identity: ClientIdentity) -> Option<Channel> {
        let controller = Peer::Controller(self.id);
        let tls = match client_identity {
            ClientIdentity::Strangers => {
                fetch_authority(&self.address, self.target.authority, LIMIT).await.ok()?.client_tls()
            }
            ClientIdentity::Operators => self.target.operator.client_tls(&controller),
        };
        connect(&self.address, tls, LIMIT).await.ok()
    }

    async fn talk(&self) {
        let controller = quorumfence_raft::Peer { id: self.id, address: self.address.clone() };
        loop {
            let Ok(line) = connect_agent(&self.target.agent, &controller, LIMIT).await else { continue };
            let (answers, words) = tokio::io::split(line);
            let (mut answers, mut words) = (Frames::new(answers), Frames::new(words));
            tokio::select! {
                () = async { while words.send(self.next_message()).await.is_ok() {} } => {}
                () = async { while answers.receive::<pb::ControllerFrame>().await.is_ok() {} } => {}
            }
        }
    }

    async fn garble(&self) {
        let controller = quorumfence_raft::Peer { id: self.id, address: self.address.clone() };
        let mut held = VecDeque::new();
        loop {
            let Ok(mut line) = connect_agent(&self.target.agent, &controller, LIMIT).await else { continue };
            let blow = self.strikes();
            let (announced, bytes) = match blow % 16 {
                0 => (CONTROL_MESSAGE_BYTES_MAX, vec![0xff; CONTROL_MESSAGE_BYTES_MAX - 1]),
                1..8 => (HUGE, garbage(blow)),
                _ => (garbage(blow).len(), garbage(blow)),
            };
            let frame = [&u32::try_from(announced).unwrap_or(u32::MAX).to_be_bytes(), bytes.as_slice()].concat();
            if line.write_all(&frame).await.is_ok() && line.flush().await.is_ok() {
                held.push_front(line);
                held.truncate(2);
            }
        }
    }

    /// A heartbeat or, one time in four, a linearizable read.
    fn next_message(&self) -> pb::AgentFrame {
        let sequence = self.strikes();
        let kind = if sequence % 4 == 3 {
            pb::agent_frame::Kind::Question(pb::HolderQuestion { instance: vec![7; 16], number: sequence })
        } else {
            let beat = pb::Heartbeat { sequence, boot: vec![7; 16], laboratory: Some(true), ..Default::default() };
            pb::agent_frame::Kind::Message(pb::AgentMessage { kind: Some(pb::agent_message::Kind::Heartbeat(beat)) })
        };
        pb::AgentFrame { kind: Some(kind) }
    }

    /// One in four says nothing.
    async fn ask_monitoring(&self) {
        let mut silent = VecDeque::new();
        loop {
            let Ok(mut stream) = TcpStream::connect(&self.monitoring).await else {
                tokio::time::sleep(Duration::from_millis(5)).await;
                continue;
            };
            let blow = self.strikes();
            let question = match blow % 4 {
                0 => "/readyz",
                1 => "/metrics",
                2 => "/livez?verbose",
                _ => {
                    silent.push_back(stream);
                    silent.truncate(HELD);
                    continue;
                }
            };
            let asked = stream.write_all(format!("GET {question} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).await;
            if asked.is_ok() {
                drop(stream.read_to_end(&mut Vec::new()).await);
            }
        }
    }
}

/// Whose certificate is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientIdentity {
    Strangers,
    Operators,
}

const STATUS: &str = "/fencing.v1.Cluster/Status";

const UNAUTHENTICATED_METHODS: [&str; 4] =
    ["/fencing.v1.Join/Join", "/fencing.v1.Join/Authority", STATUS, "/fencing.v1.Raft/AppendEntries"];

const METHODS: [&str; 9] = [
    "/fencing.v1.Join/Join",
    "/fencing.v1.Cluster/HostEnrol",
    "/fencing.v1.Cluster/SettingsSet",
    "/fencing.v1.Cluster/Explain",
    "/fencing.v1.Cluster/SegmentCreate",
    "/fencing.v1.Raft/AppendEntries",
    "/fencing.v1.Raft/Replicate",
    "/fencing.v1.Raft/Vote",
    "/fencing.v1.Renewal/Renew",
];

/// A join that is well made, with a token that nobody created.
fn wrong_token() -> Vec<u8> {
    let request = pb::JoinRequest {
        request: vec![1; 16],
        token: "00000000".into(),
        secret: "guess".into(),
        csr_pem: "none".into(),
        joiner: Some(pb::Joiner { kind: Some(pb::joiner::Kind::Agent("stranger".into())) }),
    };
    prost::Message::encode_to_vec(&request)
}

/// Bytes without meaning, a kilobyte at most.
fn garbage(seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_be_bytes()[0]
    };
    let length = usize::from(next()) * 4;
    (0..length).map(|_| next()).collect()
}
