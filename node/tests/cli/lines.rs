//! Agent protocol: hand-written messages to a real controller.

use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::connect_agent;
use quorumfence_node_pki::directory::{AgentDirectory, ControllerDirectory};
use quorumfence_node_pki::identity::{AGENT_PROTOCOL, Identity};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::agent_protocol::codec::Frames;
use quorumfence_proto::pb::{self, agent_frame, controller_frame, holder_answer};
use quorumfence_raft::Peer;
use rustix::net::sockopt;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::enrolling::join_host;
use super::lab::{Lab, write};

const LIMIT: Duration = Duration::from_secs(60);

const ENDED: &str = "the line has ended";

struct AgentConnection(Frames<TlsStream<TcpStream>>);

impl AgentConnection {
    async fn open(identity: &Identity, address: &str) -> Self {
        let controller = Peer { id: ControllerId(1), address: address.into() };
        Self(Frames::new(connect_agent(identity, &controller, LIMIT).await.expect("it runs")))
    }

    /// Trusts the cluster's CA, and presents no certificate.
    async fn unauthenticated(member: &Identity, address: &str) -> Self {
        let mut roots = rustls::RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(member.authority_pem().as_bytes()).expect("PEM"))
            .expect("an authority");
        let mut config = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![AGENT_PROTOCOL.into()];
        let (name, stream) =
            ("controller-1".try_into().expect("a name"), TcpStream::connect(address).await.expect("it runs"));
        let stream = TlsConnector::from(std::sync::Arc::new(config)).connect(name, stream).await;
        Self(Frames::new(stream.expect("who joins has no certificate either")))
    }

    /// Sends a message and returns the reply.
    async fn exchange(&mut self, kind: agent_frame::Kind) -> String {
        if self.0.send(pb::AgentFrame { kind: Some(kind) }).await.is_err() {
            return ENDED.into();
        }
        self.next_message().await
    }

    async fn next_message(&mut self) -> String {
        let frame = timeout(LIMIT, self.0.receive::<pb::ControllerFrame>()).await.expect("it answers or hangs up");
        match frame.map(|frame| frame.kind.expect("it says something")) {
            Ok(controller_frame::Kind::Message(pb::ControllerMessage {
                kind: Some(pb::controller_message::Kind::Ack(ack)),
            })) => format!("heard {}", ack.sequence),
            Ok(controller_frame::Kind::Answer(pb::HolderAnswer {
                number,
                kind: Some(holder_answer::Kind::Holding(holding)),
            })) => format!("{number}: held by {:?}", holding.holder),
            Ok(controller_frame::Kind::Answer(pb::HolderAnswer {
                number,
                kind: Some(holder_answer::Kind::Doubt(why)),
            })) => format!("{number}: {why}"),
            Ok(controller_frame::Kind::Refusal(why)) => why,
            Ok(other) => panic!("{other:?}"),
            Err(_) => ENDED.into(),
        }
    }
}

fn beat(sequence: u64) -> agent_frame::Kind {
    said(pb::Heartbeat { sequence, boot: vec![7; 16], next_within_ms: 1000, ..Default::default() })
}

fn said(beat: pb::Heartbeat) -> agent_frame::Kind {
    agent_frame::Kind::Message(pb::AgentMessage { kind: Some(pb::agent_message::Kind::Heartbeat(beat)) })
}

fn question(number: u64) -> agent_frame::Kind {
    agent_frame::Kind::Question(pb::HolderQuestion { instance: vec![1; 16], number })
}

fn agent(lab: &Lab) -> Identity {
    AgentDirectory::open(&lab.path("a1")).and_then(|directory| directory.identity()).expect("it has joined")
}

fn lab_with_an_agent() -> (Lab, String, Identity) {
    let (lab, known) = Lab::with_one_controller();
    join_host(&lab, &known);
    let agent = agent(&lab);
    (lab, known, agent)
}

#[tokio::test]
async fn a_line_is_for_agents_and_everybody_else_is_told_so() {
    let (lab, known, agent) = lab_with_an_agent();
    let controller = ControllerDirectory::open(&lab.path("c1")).and_then(|directory| directory.identity());
    let operator = Context::load(&lab.path("operator.toml")).expect("it was written").identity;
    let token = lab.must(&["token", "create", "--role", "read-only"]);
    let join = ["--controller", &known, "--read-only", "--name", "screen", "--context", "reader.toml"];
    lab.must(&[&["operator", "join", "--token", token.trim()][..], &join].concat());
    let reader = Context::load(&lab.path("reader.toml")).expect("it was written").identity;
    let not_an_agent =
        |who: &dyn std::fmt::Display| format!("this protocol is for agents, and the certificate is {who}'s");
    for (word, answer) in [(beat(1), "heard 1"), (question(1), "1: held by None")] {
        assert_eq!(AgentConnection::open(&agent, &known).await.exchange(word.clone()).await, answer);
        for other in [controller.as_ref().expect("its identity"), &operator, &reader] {
            let mut line = AgentConnection::open(other, &known).await;
            assert_eq!(
                [line.exchange(word.clone()).await, line.next_message().await],
                [not_an_agent(other.peer()), ENDED.into()]
            );
        }
        let told = AgentConnection::unauthenticated(&agent, &known).await.exchange(word).await;
        assert_eq!(told, "the agent protocol needs an agent's certificate, and none was shown");
    }
}

#[tokio::test]
async fn an_agent_of_a_laboratory_and_one_that_is_not_understood_are_not_heard() {
    let (_lab, known, agent) = lab_with_an_agent();
    let mut line = AgentConnection::open(&agent, &known).await;
    let simulated = pb::Heartbeat { boot: vec![7; 16], laboratory: Some(true), ..Default::default() };
    let why = "the agent of host1 says 'laboratory = true', and this controller does not, so its heartbeats are refused; \
               remove the key from the agent's configuration";
    assert_eq!([line.exchange(said(simulated)).await, line.next_message().await], [why, ENDED]);
    let without_a_boot = said(pb::Heartbeat::default());
    assert_eq!(AgentConnection::open(&agent, &known).await.exchange(without_a_boot).await, ENDED);
}

#[tokio::test]
async fn a_later_line_takes_the_place_of_the_earlier_one_unless_it_only_asks() {
    let (_lab, known, agent) = lab_with_an_agent();
    let (mut earlier, mut later) =
        (AgentConnection::open(&agent, &known).await, AgentConnection::open(&agent, &known).await);
    assert_eq!(earlier.exchange(beat(1)).await, "heard 1");
    assert_eq!(later.exchange(question(7)).await, "7: held by None");
    assert_eq!([earlier.exchange(beat(2)).await, earlier.exchange(question(8)).await], ["heard 2", "8: held by None"]);
    assert_eq!(later.exchange(beat(1)).await, "heard 1");
    assert_eq!(earlier.exchange(beat(3)).await, ENDED);
}

#[tokio::test]
async fn a_line_is_cut_ten_seconds_after_its_next_heartbeat_was_due() {
    let (_lab, known, agent) = lab_with_an_agent();
    let (mut line, began) = (AgentConnection::open(&agent, &known).await, Instant::now());
    assert_eq!([line.exchange(beat(1)).await, line.next_message().await], ["heard 1", ENDED]);
    assert!(began.elapsed() >= Duration::from_secs(11), "{:?}", began.elapsed());
}

/// Messages past an agent's rate limit queue in its connection, as all do at an overloaded controller.
#[tokio::test]
async fn a_host_is_not_voted_dead_while_its_heartbeat_waits_to_be_read_nor_before_it_could_call_again() {
    let (lab, address, agent) = lab_with_an_agent();
    lab.must(&["segment", "create", "default", "--check-interval", "1s", "--failure-threshold", "3"]);
    lab.must(&["host", "enrol", "host1", "--segment", "default"]);
    let mut bytes = Vec::new();
    let mut frames = Frames::new(&mut bytes);
    // The burst allowance covers ten seconds, and the second half takes ten more.
    for kind in [Some(beat(1))].into_iter().chain(vec![None; 4000]).chain([Some(beat(2))]) {
        frames.send(pb::AgentFrame { kind }).await.expect("there is room");
    }
    let mut stream =
        connect_agent(&agent, &Peer { id: ControllerId(1), address: address.clone() }, LIMIT).await.expect("it runs");
    stream.write_all(&bytes).await.and(stream.flush().await).expect("it reads");
    let mut line = AgentConnection(Frames::new(stream));
    assert_eq!([line.next_message().await, line.next_message().await], ["heard 1", "heard 2"]);
    let (log, vote) = (std::fs::read_to_string(lab.path("c1.log")).expect("it logs"), "votes: host1 unreachable");
    assert!(!log.contains(vote) && log.contains("may only be waiting for this controller"), "{log}");
    assert!(log.contains("votes: host1 cannot tell (this controller is cut off)"), "{log}");
    // As an agent does that got no answer, twice. Its next call would wait too.
    // The controller has seen the close by then, whether or not it closes cleanly.
    drop(line.0.close().await);
    let mut line = AgentConnection::open(&agent, &address).await;
    assert_eq!(line.exchange(beat(1)).await, "heard 1");
    let hung_up = Instant::now();
    drop(line);
    lab.eventually(&["event", "list"], |ran| ran.out.contains(vote));
    assert!(hung_up.elapsed() >= Duration::from_secs(15), "{:?}", hung_up.elapsed());
}

#[tokio::test]
async fn an_agent_gives_a_line_up_on_which_nothing_gets_through_for_ten_seconds() {
    let (_lab, address, agent) = lab_with_an_agent();
    let line = connect_agent(&agent, &Peer { id: ControllerId(1), address }, LIMIT).await.expect("it runs");
    let (socket, _) = line.get_ref();
    let asked = (sockopt::socket_keepalive(socket), sockopt::tcp_keepidle(socket), sockopt::tcp_user_timeout(socket));
    assert_eq!(asked, (Ok(true), Ok(Duration::from_secs(5)), Ok(10_000)));
}

#[tokio::test]
async fn a_line_that_does_not_attend_has_one_question_at_a_time() {
    let mut lab = Lab::empty();
    let address = lab.found();
    for folder in ["c1/controller.d", "c1/stalls"] {
        std::fs::create_dir_all(lab.path(folder)).expect("a folder");
    }
    write(&lab.path("c1/controller.d/test.toml"), "laboratory = true");
    lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    join_host(&lab, &address);
    write(&lab.path("c1/stalls/read-before-index"), "1000");
    let (agent, mut frames) = (agent(&lab), Vec::new());
    let mut both = Frames::new(&mut frames);
    for number in [1, 2] {
        both.send(pb::AgentFrame { kind: Some(question(number)) }).await.expect("there is room");
    }
    let mut stream = connect_agent(&agent, &Peer { id: ControllerId(1), address }, LIMIT).await.expect("it runs");
    stream.write_all(&frames).await.and(stream.flush().await).expect("it reads");
    let mut line = AgentConnection(Frames::new(stream));
    let answers = [line.next_message().await, line.next_message().await];
    assert_eq!(answers, ["2: too many ownership queries are pending", "1: held by None"]);
}

#[tokio::test]
async fn a_revoked_certificate_does_not_push_the_line_of_the_hosts_next_one_out() {
    let (lab, known, stolen) = lab_with_an_agent();
    lab.must(&["cert", "revoke", "host1.agent", "--yes"]);
    let token = lab.must(&["token", "create", "--role", "agent"]);
    let join = ["--token", token.trim(), "--controller", &known, "--host", "host1", "--data-dir", "a1", "--again"];
    lab.must(&[&["agent", "join"][..], &join].concat());
    let mut line = AgentConnection::open(&agent(&lab), &known).await;
    assert_eq!(line.exchange(beat(1)).await, "heard 1");
    let refused = async |_| {
        let mut line = AgentConnection::open(&stolen, &known).await;
        let told = line.exchange(beat(1)).await;
        assert!(told.starts_with("the certificate of host1.agent was revoked (log #"), "{told}");
        line
    };
    let _held = futures_util::future::join_all((0..64).map(refused)).await;
    assert_eq!(line.exchange(beat(2)).await, "heard 2");
}
