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
        pub use quorumfence_node_server::api::masakari::{AppState as Desk, Authenticators as Doors, routes};
        pub mod certificates {
            pub use quorumfence_node_server::api::masakari::certificates::ClientCertificate;
        }
        pub mod keystone {
            pub use quorumfence_node_server::api::masakari::keystone::Keystone;
        }
        pub mod tokens {
            pub use quorumfence_node_server::api::masakari::tokens::{Error, Tokens};
        }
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
    pub mod process {
        pub use quorumfence_node_demo::bench::process::{Usage, usage};
    }
}
pub mod cluster {
    pub use quorumfence_node_pki::{FileError, NoEntropy, install_crypto};
    pub mod authority {
        pub use quorumfence_node_pki::authority::{
            AUTHORITY_LIFE, Authority, CLOCK_SKEW_MAX, Error, Fingerprint, FingerprintError, NODE_LIFE, PERSON_LIFE,
            REQUEST_BYTES_MAX, certificates, signed_as_of,
        };
    }
    pub mod bearer {
        pub use quorumfence_node_pki::claims::CertClaims as Bearer;
    }
    pub mod brought {
        pub use quorumfence_node_pki::external_ca::{Error, checked_certificate, read};
    }
    pub mod current {
        pub use quorumfence_node_pki::current::CurrentIdentity;
    }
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
    pub mod operator {
        pub use quorumfence_node_pki::operator::{CONTEXT_VARIABLE, Context, Error, default_path};
    }
    pub mod pin {
        pub use quorumfence_node_pki::pin::{Error, Pinned, fetch_authority};
    }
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
    pub mod signer {
        pub use quorumfence_node_pki::signer::Signer;
    }
    pub mod token {
        pub use quorumfence_node_pki::token::{Error, JoinToken, SecretHash};
    }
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
    pub mod openstack {
        pub use quorumfence_node_server::config::openstack::{Error, OpenStack};
    }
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
    pub mod controllers {
        pub use quorumfence_node_demo::controllers::{Controllers, Site};
    }
    pub mod hosts {
        pub use quorumfence_node_demo::hosts::{
            Bmc, Error, GuestLine, GuestRun, GuestSpec, Guests, HOSTS_MAX, Host, Options, PowerFact, RECORD_BYTES, Rig,
            missing,
        };
        pub mod bmc {
            pub use quorumfence_node_demo::hosts::bmc::Bmc;
        }
        pub mod guests {
            pub use quorumfence_node_demo::hosts::guests::{GuestLine, GuestRun, GuestSpec, Guests};
        }
        pub mod host {
            pub use quorumfence_node_demo::hosts::host::{Host, PowerFact};
        }
        pub mod judge {
            pub use quorumfence_node_demo::hosts::overlap::two_at_once;
        }
    }
}
pub mod environment {
    pub use quorumfence_node_core::environment::{AgentEnvironment, Devices, Environment, Link, LinkError, Probes};
}
pub mod frames {
    pub use quorumfence_node_pki::identity::AGENT_PROTOCOL as PROTOCOL;
    pub use quorumfence_node_server::agent_protocol::codec::Frames;
    pub mod message {
        pub use quorumfence_node_server::agent_protocol::message::{
            agent_from_wire, agent_to_wire, controller_from_wire, controller_to_wire,
        };
    }
}
pub mod telemetry {
    pub use quorumfence_node_server::telemetry::{Format, start, start_in};
}
pub mod wiring {
    pub use quorumfence_node_server::agent_protocol::client::TlsLink;
    pub use quorumfence_node_server::production::{HostHypervisor, NetworkProbes, Production, SealedDevices};
    pub mod agent {
        pub use quorumfence_node_server::daemon::agent::{Error, Running, start};
    }
    pub mod controller {
        pub use quorumfence_node_server::daemon::controller::{
            DaemonEnvironment as Wired, Error, Running, has_opened, has_run, place, place_in, replica_identity, start,
            start_release,
        };
    }
    pub mod dial {
        pub use quorumfence_node_client::dial::{NotConnected, connect, connect_agent as open_line};
    }
    pub mod process {
        pub use quorumfence_node_server::daemon::process::{forbid_core_dumps, raise_file_limit};
    }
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
    pub mod output {
        pub use quorumfence_node_client::output::{
            Format, Printed, document, facts, part, print, print_line, table, write,
        };
    }
}
