//! Per-peer connection, stream and message size limits, tested at their boundaries.

use std::sync::Arc;
use std::time::SystemTime;

use futures_util::StreamExt;
use futures_util::stream::{self, FuturesUnordered};
use prost::Message;
use quorumfence_machine::{ControllerId, LogIndex};
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::directory::{AgentDirectory, ControllerDirectory};
use quorumfence_node_pki::identity::{Identity, Peer};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_pki::pin::fetch_authority;
use quorumfence_node_pki::token::JoinToken;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use super::enrolling::join_host;
use super::lab::Lab;
use super::service::TIMEOUT;

const CHECK: &str = "/grpc.health.v1.Health/Check";

/// Requests over one connection at once.
const STREAMS_MAX: u32 = 256;

/// A running controller, and a caller of each role.
struct Callers {
    lab: Lab,
    address: String,
    token: JoinToken,
    agent: Identity,
    controller: Identity,
    operator: Identity,
}

impl Callers {
    fn gather() -> Self {
        quorumfence_node_pki::install_crypto();
        let (lab, address) = Lab::with_one_controller();
        let token = join_host(&lab, &address).trim().parse().expect("a token");
        let agent = AgentDirectory::open(&lab.path("a1")).and_then(|directory| directory.identity());
        let controller = ControllerDirectory::open(&lab.path("c1")).and_then(|directory| directory.identity());
        let operator = Context::load(&lab.path("operator.toml")).expect("it was written").identity;
        let (agent, controller) = (agent.expect("it has joined"), controller.expect("it was founded"));
        Self { lab, address, token, agent, controller, operator }
    }

    async fn connect(&self, caller: &Identity) -> Channel {
        let tls = caller.client_tls(&Peer::Controller(ControllerId(1)));
        connect(&self.address, tls, TIMEOUT).await.expect("it listens")
    }
}

#[tokio::test]
async fn a_connection_beyond_a_members_limit_ends_its_oldest_and_nobody_elses() {
    let callers = Callers::gather();
    // The running controller calls itself to find copies, which takes one of its connections. So another one calls here.
    let authority = ControllerDirectory::open(&callers.lab.path("c1")).and_then(|directory| directory.authority());
    let other = Peer::Controller(ControllerId(2));
    let other = authority.expect("it was founded").issue(&other, SystemTime::now(), LogIndex(1)).expect("it can sign");
    let mut talks = Vec::new();
    for (caller, limit) in [(&callers.agent, 24), (&other, 64), (&callers.operator, 512)] {
        let mut oldest = OpenStream::over(callers.connect(caller).await).await;
        for _ in 1..limit {
            talks.push(OpenStream::over(callers.connect(caller).await).await);
        }
        assert!(oldest.is_open().await, "{} may have {limit}", caller.peer());
        talks.push(OpenStream::over(callers.connect(caller).await).await);
        assert!(!oldest.is_open().await, "{} may have no more than {limit}", caller.peer());
    }
    for (number, talk) in talks.iter_mut().enumerate() {
        assert!(talk.is_open().await, "connection {number} was not the oldest of its member");
    }
}

/// A stream that ends with its connection. The channel itself would reconnect silently.
struct OpenStream {
    questions: mpsc::Sender<ServerReflectionRequest>,
    answers: Streaming<ServerReflectionResponse>,
    _client: ServerReflectionClient<Channel>,
}

impl OpenStream {
    async fn over(channel: Channel) -> Self {
        let ((questions, asked), mut client) = (mpsc::channel(1), ServerReflectionClient::new(channel));
        let answers = client.server_reflection_info(ReceiverStream::new(asked)).await.expect("a member may ask");
        Self { questions, answers: answers.into_inner(), _client: client }
    }

    async fn is_open(&mut self) -> bool {
        let message_request = Some(MessageRequest::ListServices(String::new()));
        if self.questions.send(ServerReflectionRequest { host: String::new(), message_request }).await.is_err() {
            return false;
        }
        matches!(timeout(TIMEOUT, self.answers.message()).await.expect("it answers or hangs up"), Ok(Some(_)))
    }
}

#[tokio::test]
async fn a_request_beyond_a_members_turns_is_refused_over_whichever_connection_it_comes() {
    let callers = Callers::gather();
    let Callers { agent, controller, operator, .. } = &callers;
    for (caller, turns, other) in [(agent, 32, operator), (operator, 512, agent), (controller, 8192, agent)] {
        let mut channels = Vec::new();
        for _ in 0..turns / STREAMS_MAX + 2 {
            channels.push(callers.connect(caller).await);
        }
        let (release, released) = watch::channel(false);
        let held = (0..=turns).zip(channels.iter().cycle()).map(|(_, channel)| check_when(channel, released.clone()));
        let mut held: FuturesUnordered<_> = held.collect();
        let first = timeout(TIMEOUT, held.next()).await.expect("one is too many").expect("some were sent");
        let refused = first.expect_err("none has its message yet");
        let why = format!(
            "{} has too many requests in flight, so this one was not processed; wait for a response first",
            caller.peer()
        );
        assert_eq!((refused.code(), refused.message()), (Code::ResourceExhausted, why.as_str()));
        call(&callers.connect(other).await, CHECK, ()).await.expect("the turns of others are their own");

        release.send_replace(true);
        while let Some(answer) = timeout(TIMEOUT, held.next()).await.expect("it answers") {
            answer.expect("it had a turn");
        }
        call(&channels[0], CHECK, ()).await.expect("an answer gives its turn back");
    }
}

/// Begins a request at once, and sends its message when it is `released`.
async fn check_when(channel: &Channel, mut released: watch::Receiver<bool>) -> Result<(), Status> {
    let message = stream::once(async move { drop(released.wait_for(|released| *released).await) });
    let (mut client, path) = (Grpc::new(channel.clone()), PathAndQuery::from_static(CHECK));
    client.ready().await.expect("a connection");
    client.client_streaming(Request::new(message), path, ProstCodec::<(), ()>::default()).await.map(drop)
}

async fn call<M: Message + 'static>(channel: &Channel, method: &'static str, message: M) -> Result<(), Status> {
    let (mut client, path) = (Grpc::new(channel.clone()), PathAndQuery::from_static(method));
    client.ready().await.expect("a connection");
    client.unary(Request::new(message), path, ProstCodec::<M, ()>::default()).await.map(drop)
}

#[tokio::test]
async fn a_message_one_byte_beyond_its_services_limit_is_refused() {
    let callers = Callers::gather();
    let pinned = fetch_authority(&callers.address, callers.token.authority, TIMEOUT).await.expect("a controller");
    let stranger = connect(&callers.address, pinned.client_tls(), TIMEOUT).await.expect("it listens");
    let operator = callers.connect(&callers.operator).await;
    let controller = callers.connect(&callers.controller).await;
    for (channel, method, limit, once_read) in [
        (&stranger, "/fencing.v1.Join/Authority", 32 << 10, Ok(())),
        (&stranger, "/fencing.v1.Join/Join", 32 << 10, Err(Code::InvalidArgument)),
        (&operator, "/fencing.v1.Cluster/Status", 4 << 20, Ok(())),
        (&controller, "/fencing.v1.Raft/Speaks", 16 << 20, Ok(())),
    ] {
        let send = async |bytes| call(channel, method, Padded::to(bytes)).await.map_err(|status| status.code());
        assert_eq!([send(limit + 1).await, send(limit).await], [Err(Code::OutOfRange), once_read], "{method}");
    }
    callers.lab.must(&["status"]);
}

/// An empty message of any type, padded with an unknown field.
#[derive(Clone, PartialEq, Message)]
struct Padded {
    #[prost(bytes = "vec", tag = "1000")]
    padding: Vec<u8>,
}

impl Padded {
    fn to(bytes: usize) -> Self {
        let mut message = Self { padding: vec![0; bytes] };
        message.padding.truncate(2 * bytes - message.encoded_len());
        assert_eq!(message.encoded_len(), bytes);
        message
    }
}

/// HTTP/2 by hand (RFC 9113): a library would keep to the limit by itself, whether or not the controller insists.
#[tokio::test]
async fn a_stream_beyond_a_connections_limit_is_refused_to_whoever_does_not_wait() {
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const END_HEADERS: u8 = 4;
    const REFUSED_STREAM: u32 = 7;
    let callers = Callers::gather();
    let mut headers = Vec::new();
    for (name, value) in [(":method", "POST"), (":scheme", "https"), (":authority", "c1"), (":path", CHECK)] {
        headers.push(0);
        for text in [name, value] {
            headers.push(u8::try_from(text.len()).expect("it is short"));
            headers.extend(text.as_bytes());
        }
    }
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let length = u32::try_from(payload.len()).expect("it is short").to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    };
    let mut said = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".as_slice(), &frame(SETTINGS, 0, 0, &[])].concat();
    // A caller's streams have the odd numbers. None gets its message, so none is answered.
    let one_too_many = 2 * STREAMS_MAX + 1;
    said.extend((1..=one_too_many).step_by(2).flat_map(|stream| frame(HEADERS, END_HEADERS, stream, &headers)));
    let mut connection = http2_handshake(&callers.operator, &callers.address).await;
    connection.write_all(&said).await.and(connection.flush().await).expect("it reads");

    let first_end = async {
        loop {
            let [a, b, c, kind] = connection.read_u32().await.expect("a stream is refused").to_be_bytes();
            connection.read_u8().await.expect("flags");
            let stream = connection.read_u32().await.expect("a stream");
            let mut payload = vec![0; usize::try_from(u32::from_be_bytes([0, a, b, c])).expect("it is short")];
            connection.read_exact(&mut payload).await.expect("a whole frame");
            if stream != 0 {
                return (stream, kind, payload);
            }
        }
    };
    let first_end = timeout(TIMEOUT, first_end).await.expect("a stream is refused");
    assert_eq!(first_end, (one_too_many, RST_STREAM, REFUSED_STREAM.to_be_bytes().to_vec()));
}

async fn http2_handshake(caller: &Identity, address: &str) -> TlsStream<TcpStream> {
    let certificates = |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(certificates(caller.authority_pem()).expect("PEM"));
    let chain = certificates(caller.certificate_pem()).expect("PEM");
    let key = PrivateKeyDer::from_pem_slice(caller.key_pem().expose()).expect("PEM");
    let config = rustls::ClientConfig::builder().with_root_certificates(roots).with_client_auth_cert(chain, key);
    let mut config = config.expect("the key is the certificate's");
    config.alpn_protocols = vec![b"h2".to_vec()];
    let (name, stream) = ("controller-1".try_into().expect("a name"), TcpStream::connect(address).await);
    TlsConnector::from(Arc::new(config)).connect(name, stream.expect("it listens")).await.expect("a member is let in")
}
