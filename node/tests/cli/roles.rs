//! Authorization matrix: every role calls every method of every service.
//!
//! Requests name no host or author. The identity comes from the certificate, so a caller cannot act as another.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message;
use quorumfence_machine::ControllerId;
use quorumfence_node_client::dial::connect;
use quorumfence_node_pki::directory::{AgentDirectory, ControllerDirectory};
use quorumfence_node_pki::identity::{Identity, Peer};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_pki::pin::fetch_authority;
use quorumfence_node_pki::token::JoinToken;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::{Channel, ClientTlsConfig};
use tower::{Service, ServiceExt};

use super::enrolling::join_host;
use super::lab::{Lab, failed};

const LIMIT: Duration = Duration::from_secs(20);

/// The roles that may call each method. An unlisted method fails the test.
const MAY: [(&[&str], &[&str]); 6] = [
    (
        &["stranger", "controller", "agent", "operator", "reader"],
        &["fencing.v1.Join/Authority", "fencing.v1.Join/Join"],
    ),
    (
        &["controller", "agent", "operator", "reader"],
        &[
            "grpc.health.v1.Health/Check",
            "grpc.health.v1.Health/Watch",
            "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        ],
    ),
    (
        &["controller"],
        &[
            "fencing.v1.Cluster/ClusterKeyFetch",
            "fencing.v1.Cluster/Observe",
            "fencing.v1.Digests/CheckStore",
            "fencing.v1.Digests/Digest",
            "fencing.v1.Raft/AppendEntries",
            "fencing.v1.Raft/InstallSnapshot",
            "fencing.v1.Raft/PreVote",
            "fencing.v1.Raft/Propose",
            "fencing.v1.Raft/ReadIndex",
            "fencing.v1.Raft/Replicate",
            "fencing.v1.Raft/Speaks",
            "fencing.v1.Raft/CheckLink",
            "fencing.v1.Raft/TransferLeader",
            "fencing.v1.Raft/Vote",
        ],
    ),
    (&["agent", "operator", "reader"], &["fencing.v1.Renewal/Renew"]),
    (
        &["operator", "reader"],
        &[
            "fencing.v1.Cluster/CertificateList",
            "fencing.v1.Cluster/AuthorityShow",
            "fencing.v1.Cluster/ClusterKeyShow",
            "fencing.v1.Cluster/AuditList",
            "fencing.v1.Cluster/ApiTokenList",
            "fencing.v1.Cluster/ConsoleLogin",
            "fencing.v1.Cluster/ReadOnlyLogin",
            "fencing.v1.Cluster/IncidentList",
            "fencing.v1.Cluster/NotifyList",
            "fencing.v1.Cluster/WhatIf",
            "fencing.v1.Cluster/EventList",
            "fencing.v1.Cluster/Examine",
            "fencing.v1.Cluster/Explain",
            "fencing.v1.Cluster/FenceStatus",
            "fencing.v1.Cluster/FindingList",
            "fencing.v1.Cluster/Forecasts",
            "fencing.v1.Guests/DefinitionOptions",
            "fencing.v1.Guests/RecoverySwitches",
            "fencing.v1.Guests/DesiredStates",
            "fencing.v1.Cluster/HostDrainPlan",
            "fencing.v1.Cluster/HostList",
            "fencing.v1.Cluster/HostRestorePlan",
            "fencing.v1.Cluster/RuleList",
            "fencing.v1.Cluster/HostShow",
            "fencing.v1.Cluster/InstanceList",
            "fencing.v1.Cluster/InstanceShow",
            "fencing.v1.Cluster/InstanceTargets",
            "fencing.v1.Cluster/LocationList",
            "fencing.v1.Cluster/MemberList",
            "fencing.v1.Cluster/SegmentList",
            "fencing.v1.Cluster/Servers",
            "fencing.v1.Cluster/Status",
            "fencing.v1.Cluster/TokenList",
            "fencing.v1.Timing/MomentList",
        ],
    ),
    (
        &["operator"],
        &[
            "fencing.v1.Cluster/ApiTokenCreate",
            "fencing.v1.Cluster/ApiTokenRevoke",
            "fencing.v1.Cluster/NotifyRemove",
            "fencing.v1.Cluster/NotifySet",
            "fencing.v1.Cluster/NotifyTest",
            "fencing.v1.Cluster/PlacementSet",
            "fencing.v1.Cluster/SitePlan",
            "fencing.v1.Cluster/HostApply",
            "fencing.v1.Cluster/Arm",
            "fencing.v1.Cluster/AuthorityRetire",
            "fencing.v1.Cluster/AuthorityRotate",
            "fencing.v1.Cluster/Backup",
            "fencing.v1.Cluster/CertificateEnd",
            "fencing.v1.Cluster/ClusterKeyRotate",
            "fencing.v1.Cluster/DeviceMatch",
            "fencing.v1.Cluster/Disarm",
            "fencing.v1.Cluster/DisarmFor",
            // These log in to BMCs, some of which lock accounts.
            "fencing.v1.Cluster/FenceTest",
            "fencing.v1.Cluster/FindingSet",
            "fencing.v1.Cluster/Foresee",
            "fencing.v1.Cluster/HostAct",
            "fencing.v1.Cluster/HostConfirmDead",
            "fencing.v1.Cluster/HostCredentials",
            "fencing.v1.Cluster/HostDevice",
            "fencing.v1.Cluster/HostEnrol",
            "fencing.v1.Cluster/HostMaintenance",
            "fencing.v1.Cluster/HostPlace",
            "fencing.v1.Cluster/HostRelease",
            "fencing.v1.Cluster/HostReserve",
            "fencing.v1.Cluster/HostSet",
            "fencing.v1.Cluster/InstanceAct",
            "fencing.v1.Cluster/InstanceExport",
            "fencing.v1.Cluster/InstanceForget",
            "fencing.v1.Cluster/LeaderTransfer",
            "fencing.v1.Cluster/MemberAdd",
            "fencing.v1.Cluster/MemberDemote",
            "fencing.v1.Cluster/MemberPromote",
            "fencing.v1.Cluster/MemberRemove",
            "fencing.v1.Cluster/MemberReplace",
            "fencing.v1.Cluster/PolicySet",
            "fencing.v1.Cluster/SegmentCreate",
            "fencing.v1.Cluster/SegmentDelete",
            "fencing.v1.Cluster/SegmentPlace",
            "fencing.v1.Cluster/SegmentRecover",
            "fencing.v1.Cluster/SegmentSet",
            "fencing.v1.Cluster/ServerMigrate",
            "fencing.v1.Cluster/SettingsSet",
            "fencing.v1.Cluster/TokenCreate",
            "fencing.v1.Cluster/TokenRevoke",
            "fencing.v1.Cluster/Upgrade",
        ],
    ),
];

/// What is read of a `FileDescriptorSet`.
#[derive(Clone, PartialEq, Message)]
struct Files {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Clone, PartialEq, Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    services: Vec<Described>,
}

/// A service with its methods, or a method.
#[derive(Clone, PartialEq, Message)]
struct Described {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    methods: Vec<Method>,
}

#[derive(Clone, PartialEq, Message)]
struct Method {
    #[prost(string, tag = "1")]
    name: String,
}

/// Every method that a controller serves, as its descriptions say.
fn methods() -> BTreeSet<String> {
    let served = [
        quorumfence_proto::DESCRIPTORS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
    ];
    let files = served.into_iter().flat_map(|bytes| Files::decode(bytes).expect("the build made it").files);
    let named = files.flat_map(|file| {
        let package = file.package;
        file.services.into_iter().flat_map(move |service| {
            let place = format!("{package}.{}", service.name);
            service.methods.into_iter().map(move |method| format!("{place}/{}", method.name)).collect::<Vec<_>>()
        })
    });
    named.collect()
}

/// Sends an empty message, and returns whether the caller may call that. What an empty message asks for makes no sense to
/// any method that changes something.
async fn may(channel: &mut Channel, method: &str) -> bool {
    let message = Body::new(axum::body::Body::from(vec![0; 5]));
    let request = http::Request::post(format!("https://controller/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(message)
        .expect("a request");
    let response = channel.ready().await.expect("a connection").call(request).await.expect("an answer");
    let code = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
    !matches!(code, Some(Code::PermissionDenied | Code::Unauthenticated))
}

fn join_person(lab: &Lab, known: &str, role: &str, arguments: &[&str]) {
    let token = lab.must(&["token", "create", "--role", role]);
    lab.must(&[&["operator", "join", "--token", token.trim(), "--controller", known], arguments].concat());
}

#[tokio::test]
async fn everybody_may_call_exactly_what_is_theirs() {
    let (lab, known) = Lab::with_one_controller();
    let token = join_host(&lab, &known);
    join_person(&lab, &known, "read-only", &["--read-only", "--name", "screen", "--context", "reader.toml"]);
    let person = |context: &str| Context::load(&lab.path(context)).expect("it was written").identity;
    let tls = |identity: Identity| identity.client_tls(&Peer::Controller(ControllerId(1)));
    let token: JoinToken = token.trim().parse().expect("a token");
    let pinned = fetch_authority(&known, token.authority, LIMIT).await.expect("a controller");
    let controller = ControllerDirectory::open(&lab.path("c1")).and_then(|directory| directory.identity());
    let agent = AgentDirectory::open(&lab.path("a1")).and_then(|directory| directory.identity());
    let callers: [(&str, ClientTlsConfig); 5] = [
        ("stranger", pinned.client_tls()),
        ("controller", tls(controller.expect("its identity"))),
        ("agent", tls(agent.expect("its identity"))),
        ("operator", tls(person("operator.toml"))),
        ("reader", tls(person("reader.toml"))),
    ];
    let mut seen: BTreeMap<String, Vec<&str>> = methods().into_iter().map(|method| (method, Vec::new())).collect();
    for (caller, tls) in callers {
        let mut channel = connect(&known, tls, LIMIT).await.expect("it runs");
        for (method, callers) in &mut seen {
            if may(&mut channel, method).await {
                callers.push(caller);
            }
        }
    }
    let wanted =
        MAY.iter().flat_map(|(callers, methods)| methods.iter().map(|method| (method.to_string(), callers.to_vec())));
    assert_eq!(seen, wanted.collect::<BTreeMap<_, _>>());
}

#[test]
fn a_reader_sees_everything_and_is_told_why_nothing_else() {
    let (lab, known) = Lab::with_one_controller();
    join_person(&lab, &known, "read-only", &["--read-only", "--name", "screen", "--context", "reader.toml"]);
    for read in [&["status"][..], &["host", "list"], &["event", "list"], &["cert", "list"], &["token", "list"]] {
        lab.must(&[&["--context", "reader.toml"], read].concat());
    }
    let refused = "error: the certificate of screen.reader is read-only, so nothing was done; ask an operator, or join as \
                   one with a token of 'quorumfence token create --role operator'\n";
    for change in [&["arm", "--reason", "x"][..], &["segment", "create", "s"], &["token", "create", "--role", "agent"]]
    {
        assert_eq!(lab.run(&[&["--context", "reader.toml"], change].concat()), failed(1, refused), "{change:?}");
    }
    let token = lab.must(&["token", "create", "--role", "read-only"]);
    let greedy =
        ["operator", "join", "--token", token.trim(), "--controller", &known, "--name", "eve", "--context", "eve.toml"];
    let refused = lab.run(&greedy);
    assert!(refused.code == 1 && refused.err.contains("or for another role"), "{refused:?}");
    assert!(!lab.path("eve.toml").exists());
}
