//! The modules of release 0.1.0, whose items are in other crates. New code uses those crates.

pub mod agent {
    pub use quorumfence_node_core::agent::{
        Agent, LEASE, SaveControllers as Found, SaveRefusals as Keep, Setup, Status,
    };
    pub use quorumfence_node_core::message::{Ack, AgentMessage, Beat, ControllerMessage, Controllers};
}
pub mod api {
    pub use quorumfence_node_server::service::{AgentNode, Node};
    pub mod grpc {
        pub use quorumfence_node_server::api::grpc::GrpcServices as Faces;
    }
    pub mod health {
        pub use quorumfence_node_server::api::health::{Check, Monitored as Watched, routes};
    }
    pub mod masakari {
        pub use quorumfence_node_server::api::masakari::certificates;
        pub use quorumfence_node_server::api::masakari::keystone;
        pub use quorumfence_node_server::api::masakari::tokens;
        pub use quorumfence_node_server::api::masakari::{AppState as Desk, Authenticators as Doors, routes};
    }
    pub mod rounds {
        pub use quorumfence_node_server::service::ReadBatcher as Rounds;
    }
}
pub mod bench {
    pub mod commits {
        pub use quorumfence_node_demo::bench::commits::{Commits, Connection as Line, Footprint as Traces};
    }
    pub mod hosts {
        pub use quorumfence_node_demo::bench::hosts::{
            ControllerLoad as Borne, DetectionDelay as Missed, Fences, Fencing, Fleet, Size, WronglyLost,
        };
        pub mod crew {
            pub use quorumfence_node_demo::bench::hosts::worker::run as obey;
        }
    }
    pub mod load {
        pub use quorumfence_node_demo::bench::load::{Figures, Load, Operation as Asked, Target as Subject};
    }
    pub use quorumfence_node_demo::bench::process;
}
pub mod cluster {
    pub use quorumfence_node_pki::authority;
    pub use quorumfence_node_pki::{FileError, NoEntropy, install_crypto};
    pub mod bearer {
        pub use quorumfence_node_pki::claims::CertClaims as Bearer;
    }
    pub use quorumfence_node_pki::current;
    pub use quorumfence_node_pki::external_ca as brought;
    pub mod directory {
        pub use quorumfence_node_pki::directory::{
            AgentDescription, AgentDirectory, ControllerAddress, ControllerDescription, ControllerDirectory,
            ControllerFiles, Entry, Error, Lock, generate_cluster_key as draw_cluster_key,
        };
    }
    pub mod identity {
        pub use quorumfence_node_pki::identity::{
            Error, HANDSHAKE_TIMEOUT, Identity, IdentityFiles, Peer, PendingIdentity, SignedCertificate,
            is_signed_by as is_vouched_for,
        };
    }
    pub use quorumfence_node_pki::operator;
    pub use quorumfence_node_pki::pin;
    pub mod presented {
        pub use quorumfence_node_pki::presented::PeerCredentials as Presented;
    }
    pub mod refusals {
        pub use quorumfence_node_pki::directory::refusals::{Error, RefusalJournal as Refusals};
    }
    pub mod register {
        pub use quorumfence_node_pki::revocation::{
            CertificateRecords as Said, PresentedCertificate as Shown, RevocationCache as Register, Revoked,
        };
    }
    pub use quorumfence_node_pki::signer;
    pub use quorumfence_node_pki::token;
    pub mod validity {
        pub use quorumfence_node_pki::validity::{Expired as Ended, Validity};
    }
}
pub mod config {
    pub use quorumfence_node_server::config::{
        Agent, Controller, Error, File, Location as Place, OpenStack, Profile, check_address, is_unspecified,
    };
    pub mod layers {
        pub use quorumfence_node_server::config::layers::{KeyLocations as Places, read};
    }
    pub use quorumfence_node_server::config::openstack;
}
pub mod controller {
    pub use quorumfence_node_core::controller::{
        AgentSession as Attendance, Backlog, Controller, DURATION_BUCKETS as DURATIONS, DryRunResult as Foresight,
        DurationHistogram as Durations, EventCounters as Tally, HostHealth as Glimpse, LocalCounters as Noticed,
        Phases, Readiness, Setup, TimelineEvent as Moment, TimelineKind as Kind,
    };
}
pub mod demo {
    pub use quorumfence_node_demo::{Args, Guest, Lesson, run};
    pub mod cluster {
        pub use quorumfence_node_demo::cluster::{Cluster, ClusterSpec as Wanted, missing};
    }
    pub use quorumfence_node_demo::controllers;
    pub mod hosts {
        pub use quorumfence_node_demo::hosts::bmc;
        pub use quorumfence_node_demo::hosts::guests;
        pub use quorumfence_node_demo::hosts::host;
        pub use quorumfence_node_demo::hosts::overlap as judge;
        pub use quorumfence_node_demo::hosts::{
            Bmc, Error, GuestLine, GuestRun, GuestSpec, Guests, HOSTS_MAX, Host, Options, PowerFact, RECORD_BYTES, Rig,
            missing,
        };
    }
}
pub use quorumfence_node_core::environment;
pub mod frames {
    pub use quorumfence_node_pki::identity::AGENT_PROTOCOL as PROTOCOL;
    pub use quorumfence_node_server::agent_protocol::codec::Frames;
    pub use quorumfence_node_server::agent_protocol::message;
}
pub use quorumfence_node_server::telemetry;
pub mod wiring {
    pub use quorumfence_node_server::agent_protocol::client::TlsLink;
    pub use quorumfence_node_server::daemon::agent;
    pub use quorumfence_node_server::production::{HostHypervisor, NetworkProbes, Production, SealedDevices};
    pub mod controller {
        pub use quorumfence_node_server::daemon::controller::{
            DaemonEnvironment as Wired, Error, Running, has_opened, has_run, place, place_in, replica_identity, start,
            start_release,
        };
    }
    pub mod dial {
        pub use quorumfence_node_client::dial::{NotConnected, connect, connect_agent as open_line};
    }
    pub use quorumfence_node_server::daemon::process;
    pub mod testimony {
        pub use quorumfence_node_server::telemetry::apply_observer::{
            ObserverEvent as Said, ObserverRecord as Line, SocketObserver as Testimony, now,
        };
    }
}

/// What `cli` had.
pub(crate) mod command_line {
    pub use quorumfence_node_client::{Exit, Failure};
    pub mod client {
        pub use quorumfence_node_client::client::{Client, from_proto as understood, mutation, request_id};
    }
    pub use quorumfence_node_client::output;
}
