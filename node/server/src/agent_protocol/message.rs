//! Agent protocol messages: conversions to and from protobuf, for both directions.

use std::sync::Arc;

use quorumfence_machine::{BootId, ControllerId, InstanceId, LogIndex, Millis};
use quorumfence_node_core::message::{Ack, AgentMessage, Arrival, Beat, ControllerMessage, Controllers};
use quorumfence_proto::convert::{self, Error};
use quorumfence_proto::pb;
use quorumfence_proto::pb::agent_message::Kind as FromAgent;
use quorumfence_proto::pb::controller_message::Kind as FromController;
use quorumfence_raft::Peer;

use crate::service::members::peer;

/// Encodes an agent's message.
pub fn agent_to_wire(message: AgentMessage) -> pb::AgentMessage {
    let kind = match message {
        AgentMessage::Beat(beat) => FromAgent::Heartbeat(pb::Heartbeat {
            sequence: beat.sequence,
            boot: beat.boot.0.to_vec(),
            sent_ms: beat.sent.0,
            lease_left_ms: beat.lease_left.0,
            laboratory: beat.laboratory.then_some(true),
            next_within_ms: beat.next_within.0,
            autostarts: beat.autostarts,
            hypervisor_down: beat.hypervisor_down,
            crash_looping: beat.crash_looping,
            stop: beat.stop.map(|stop| pb::StopKind::from(stop).into()),
        }),
        AgentMessage::Report(report) => FromAgent::Report(Arc::unwrap_or_clone(report).into()),
        AgentMessage::State(upload) => FromAgent::State(Arc::unwrap_or_clone(upload).into()),
        AgentMessage::Renew(asked) => FromAgent::RenewMs(asked.0),
        AgentMessage::DiskQuestion(number, question) => FromAgent::DiskQuestion((number, question).into()),
        AgentMessage::ArrivalQuestion(arrival) => FromAgent::ArrivalQuestion(arrival_to_wire(arrival)),
        AgentMessage::ListDisks => FromAgent::ListDisks(pb::Unit {}),
        AgentMessage::Definitions(report) => FromAgent::Definitions(report.into()),
        AgentMessage::Addresses(addresses) => FromAgent::Addresses(pb::MachineAddresses {
            addresses: addresses.iter().map(ToString::to_string).collect(),
        }),
        AgentMessage::Answer(answer) => FromAgent::Answer(answer.into()),
        AgentMessage::Peers(readings) => {
            FromAgent::Peers(pb::PeerReadings { readings: readings.into_iter().map(Into::into).collect() })
        }
    };
    pb::AgentMessage { kind: Some(kind) }
}

fn arrival_to_wire(Arrival { instance, listed }: Arrival) -> pb::Arrival {
    pb::Arrival { instance: instance.0.into(), listed_ms: listed.0 }
}

fn arrival_from_wire(arrival: pb::Arrival) -> Result<Arrival, Error> {
    let instance = InstanceId(convert::uuid(arrival.instance, "arrival.instance")?);
    Ok(Arrival { instance, listed: Millis(arrival.listed_ms) })
}

/// The addresses of a machine with more than this many count as unknown.
const ADDRESSES_MAX: usize = 1024;

/// Decodes an agent's message; `None` for a kind from a newer version.
pub fn agent_from_wire(message: pb::AgentMessage) -> Result<Option<AgentMessage>, Error> {
    Ok(match message.kind {
        Some(FromAgent::Heartbeat(beat)) => Some(AgentMessage::Beat(Beat {
            sequence: beat.sequence,
            boot: BootId(convert::uuid(beat.boot, "heartbeat.boot")?),
            sent: Millis(beat.sent_ms),
            lease_left: Millis(beat.lease_left_ms),
            laboratory: beat.laboratory.unwrap_or(false),
            next_within: Millis(beat.next_within_ms),
            autostarts: beat.autostarts,
            hypervisor_down: beat.hypervisor_down,
            crash_looping: beat.crash_looping,
            stop: beat.stop.map(|stop| convert::number::<pb::StopKind, _>(stop, "heartbeat.stop")).transpose()?,
        })),
        Some(FromAgent::Report(report)) => Some(AgentMessage::Report(Arc::new(report.try_into()?))),
        Some(FromAgent::State(upload)) => Some(AgentMessage::State(Arc::new(upload.try_into()?))),
        Some(FromAgent::RenewMs(asked)) => Some(AgentMessage::Renew(Millis(asked))),
        Some(FromAgent::DiskQuestion(question)) => {
            Some(AgentMessage::DiskQuestion(question.number, question.try_into()?))
        }
        Some(FromAgent::ArrivalQuestion(arrival)) => Some(AgentMessage::ArrivalQuestion(arrival_from_wire(arrival)?)),
        Some(FromAgent::ListDisks(pb::Unit {})) => Some(AgentMessage::ListDisks),
        Some(FromAgent::Definitions(report)) => Some(AgentMessage::Definitions(report.try_into()?)),
        Some(FromAgent::Addresses(pb::MachineAddresses { addresses })) => {
            // A part of the list would make a right ping address look wrong.
            let parsed = addresses.iter().map(|address| address.parse().ok()).collect::<Option<_>>();
            Some(AgentMessage::Addresses(parsed.filter(|_| addresses.len() <= ADDRESSES_MAX).unwrap_or_default()))
        }
        Some(FromAgent::Answer(answer)) => Some(AgentMessage::Answer(answer.try_into()?)),
        Some(FromAgent::Peers(peers)) => Some(AgentMessage::Peers(convert::list(peers.readings, "peers.readings")?)),
        None => None,
    })
}

/// Encodes a controller's message.
pub fn controller_to_wire(message: ControllerMessage) -> pb::ControllerMessage {
    let kind = match message {
        ControllerMessage::Ack(ack) => FromController::Ack(pb::HeartbeatAck {
            sequence: ack.sequence,
            sent_ms: ack.sent.0,
            admitted: ack.admitted.map(|boot| boot.0.to_vec()),
            controllers: ack.controllers.peers.iter().map(peer).collect(),
            heartbeat_interval_ms: ack.heartbeat_interval.0,
            controllers_at: ack.controllers.at.0,
            list_as_of: ack.list_as_of.map(|at| at.0),
            applied: ack.applied.0,
            stop_logged: ack.stop_logged,
            renew: ack.renew.map(|at| at.0),
            custody: ack.custody.map(|custody| Arc::unwrap_or_clone(custody).into()),
            watch: ack.watch.into_iter().map(Into::into).collect(),
        }),
        ControllerMessage::Lease(answer) => FromController::Lease(answer.into()),
        ControllerMessage::DiskAnswer(number, writer) => {
            FromController::DiskAnswer(pb::DiskAnswer { number, writer: writer.map(Into::into) })
        }
        ControllerMessage::ArrivalLogged(arrival) => FromController::ArrivalLogged(arrival_to_wire(arrival)),
        ControllerMessage::DiskList(list) => FromController::DiskList(Arc::unwrap_or_clone(list).into()),
        ControllerMessage::DiskOrders(orders) => FromController::DiskOrders(Arc::unwrap_or_clone(orders).into()),
        ControllerMessage::Order(order) => FromController::Order(order.into()),
    };
    pb::ControllerMessage { kind: Some(kind) }
}

/// Decodes a controller's message; `None` for a kind from a newer version.
pub fn controller_from_wire(message: pb::ControllerMessage) -> Result<Option<ControllerMessage>, Error> {
    Ok(match message.kind {
        Some(FromController::Ack(ack)) => {
            let admitted = ack.admitted.map(|boot| convert::uuid(boot, "ack.admitted")).transpose()?;
            let peers = ack.controllers.into_iter();
            Some(ControllerMessage::Ack(Ack {
                sequence: ack.sequence,
                sent: Millis(ack.sent_ms),
                admitted: admitted.map(BootId),
                controllers: Arc::new(Controllers {
                    at: LogIndex(ack.controllers_at),
                    peers: peers.map(|peer| Peer { id: ControllerId(peer.id), address: peer.address }).collect(),
                }),
                heartbeat_interval: Millis(ack.heartbeat_interval_ms),
                list_as_of: ack.list_as_of.map(LogIndex),
                applied: LogIndex(ack.applied),
                stop_logged: ack.stop_logged,
                renew: ack.renew.map(LogIndex),
                custody: convert::optional(ack.custody, "ack.custody")?.map(Arc::new),
                watch: ack.watch.into_iter().map(|host| convert::name(host, "ack.watch")).collect::<Result<_, _>>()?,
            }))
        }
        Some(FromController::Lease(answer)) => Some(ControllerMessage::Lease(answer.try_into()?)),
        Some(FromController::DiskAnswer(answer)) => {
            Some(ControllerMessage::DiskAnswer(answer.number, convert::optional(answer.writer, "writer")?))
        }
        Some(FromController::ArrivalLogged(arrival)) => {
            Some(ControllerMessage::ArrivalLogged(arrival_from_wire(arrival)?))
        }
        Some(FromController::DiskList(list)) => Some(ControllerMessage::DiskList(Arc::new(list.try_into()?))),
        Some(FromController::DiskOrders(orders)) => Some(ControllerMessage::DiskOrders(Arc::new(orders.try_into()?))),
        Some(FromController::Order(order)) => Some(ControllerMessage::Order(order.try_into()?)),
        None => None,
    })
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{
        Added, Answer, Custody, CustodyMode, Doubt, FeederOrders, Grant, InstanceId, LeaseAnswer, LeaseStanding,
        Location, Mailbox, Order, Outcome, Ownership, PeerReading, Token,
    };

    use super::*;

    #[test]
    fn an_agents_messages_survive_the_wire() {
        let (sent, lease_left) = (Millis(9), Millis(11));
        let beat = Beat {
            sequence: 7,
            boot: BootId([3; 16]),
            sent,
            lease_left,
            laboratory: true,
            next_within: Millis(1000),
            autostarts: 2,
            hypervisor_down: true,
            crash_looping: true,
            stop: None,
        };
        let answer = Answer {
            token: Token(LogIndex(5)),
            instance: InstanceId([1; 16]),
            outcome: Outcome::Unknown(Doubt::Timeout),
            reason: Default::default(),
        };
        let reading = PeerReading {
            host: "a".parse().unwrap(),
            boot: beat.boot,
            wrote_within: Some(sent),
            stopped_for: lease_left,
        };
        for message in [
            AgentMessage::Beat(beat),
            AgentMessage::Answer(answer),
            AgentMessage::Peers(vec![reading]),
            AgentMessage::Renew(sent),
        ] {
            assert_eq!(agent_from_wire(agent_to_wire(message.clone())), Ok(Some(message)));
        }
    }

    #[test]
    fn a_controllers_messages_survive_the_wire() {
        let ack = Ack {
            sequence: 7,
            sent: Millis(9),
            admitted: Some(BootId([3; 16])),
            controllers: Arc::new(Controllers {
                at: LogIndex(9),
                peers: vec![Peer { id: ControllerId(1), address: "a:1".into() }],
            }),
            heartbeat_interval: Millis(200),
            list_as_of: Some(LogIndex(8)),
            applied: LogIndex(9),
            renew: Some(LogIndex(6)),
            custody: Some(Arc::new(Custody {
                stale_locks: [InstanceId([3; 16])].into(),
                awaited: [InstanceId([4; 16])].into(),
                drilled: [InstanceId([5; 16])].into(),
                storage: Some(Arc::new(quorumfence_machine::SegmentStorage {
                    stores: [quorumfence_machine::Store::Device("/dev/a".into())].into(),
                    heartbeat: Some(quorumfence_machine::HeartbeatStore::Directory("/s".into())),
                })),
                feeder: FeederOrders::default(),
                behind_blocklist: [InstanceId([6; 16])].into(),
                start_questions: [(InstanceId([7; 16]), 8)].into(),
                reactions: quorumfence_machine::ReactionOrders {
                    watched_guests: [InstanceId([8; 16])].into(),
                    watched_addresses: ["192.0.2.1".into()].into(),
                    stalled_guests: [InstanceId([9; 16])].into(),
                },
                guest_checks: quorumfence_machine::GuestCheckTiming { interval: Millis(5000), threshold: 4 },
                mode: CustodyMode::Guard,
                takes_details: true,
                watched_state: [((InstanceId([1; 16]), quorumfence_machine::StateKind::Tpm), Some([2; 32]))].into(),
                guests: [(
                    InstanceId([1; 16]),
                    Ownership {
                        protected: true,
                        location: Location::Undecided,
                        stale: false,
                        disks_digest: Added(Some(7)),
                        has_newer_state: Added(true),
                        is_forgotten: Added(true),
                        is_abandoned: Added(true),
                        belongs_to_nova: Added(true),
                    },
                )]
                .into(),
                requests: vec![(InstanceId([2; 16]), Token(LogIndex(4)))],
                definitions_wanted: [InstanceId([3; 16])].into(),
                unit_restarts: [("a.service".into(), 5)].into(),
            })),
            stop_logged: None,
            watch: vec!["a".parse().unwrap()],
        };
        let order = Order {
            token: Token(LogIndex(5)),
            instance: InstanceId([1; 16]),
            boot: BootId([3; 16]),
            action: quorumfence_machine::Action::Stop,
        };
        for message in [ControllerMessage::Ack(ack), ControllerMessage::Order(order)] {
            assert_eq!(controller_from_wire(controller_to_wire(message.clone())), Ok(Some(message)));
        }
    }

    #[test]
    fn leases_and_the_feeders_orders_survive_the_wire() {
        let mailbox =
            Mailbox { directory: "/m".into(), host: "a".parse().unwrap(), boot: BootId([3; 16]), epoch: LogIndex(4) };
        let granted = LeaseStanding::Granted(Grant { mailbox: mailbox.clone(), length: Millis(100) });
        for standing in [LeaseStanding::Released, granted, LeaseStanding::Revoked] {
            let message = ControllerMessage::Lease(LeaseAnswer { asked: Millis(1), as_of: LogIndex(5), standing });
            assert_eq!(controller_from_wire(controller_to_wire(message.clone())), Ok(Some(message)));
        }
        let feeder = FeederOrders {
            directory: Some("/m".into()),
            epoch: Some(LogIndex(2)),
            revocations: [mailbox].into(),
            bmc_heartbeat: true,
        };
        let custody = Custody { feeder, ..Custody::default() };
        assert_eq!(pb::Custody::from(custody.clone()).try_into(), Ok(custody));
    }

    #[test]
    fn questions_and_lists_of_disks_survive_the_wire() {
        use quorumfence_machine::definitions::DefinitionReport;
        use quorumfence_machine::{
            DiskList, DiskOrders, DiskQuestion, DiskWriter, GuestDisks, GuestFile, HostDisks, HostId, StateKind,
        };

        let (instance, host): (_, HostId) = (InstanceId([1; 16]), "a".parse().unwrap());
        let disk =
            GuestFile { kind: StateKind::Disk, path: "/s/db".into(), mount: "n:/s on /s".into(), is_remote: true };
        let report = DefinitionReport { leftovers: [instance].into(), ..DefinitionReport::default() };
        let question = AgentMessage::DiskQuestion(7, DiskQuestion { instance, disks: vec![disk] });
        let arrival = Arrival { instance, listed: Millis(8) };
        for message in [
            question,
            AgentMessage::ArrivalQuestion(arrival),
            AgentMessage::ListDisks,
            AgentMessage::Definitions(report.clone()),
        ] {
            assert_eq!(agent_from_wire(agent_to_wire(message.clone())), Ok(Some(message)));
        }
        let guests = vec![GuestDisks { instance, name: "db".into(), keys: vec![2, 3] }];
        let list = DiskList {
            as_of: LogIndex(4),
            digest: 5,
            segment: Some("rack".parse().unwrap()),
            shared_storage: ["/s".into()].into(),
            left_out: 6,
            hosts: vec![Arc::new(HostDisks { host: host.clone(), guests })],
        };
        use quorumfence_machine::file_locks::FileClient;
        let orders = DiskOrders {
            switches: [quorumfence_machine::switches::RecoverySwitch::StayInSegment].into(),
            list_digest: 5,
            list_length: 1,
            set_aside: [instance].into(),
            moves_snapshots: true,
            migrate_at_reboot: Millis(60_000),
            is_draining: true,
            releases: [(BootId([2; 16]), FileClient::CephFs { fsid: "a".into(), session: 7.try_into().unwrap() })]
                .into(),
            leaving: [instance].into(),
            report,
        };
        for message in [
            ControllerMessage::DiskAnswer(
                7,
                Some(DiskWriter { instance, name: "db".into(), host, path: "/s/db".into() }),
            ),
            ControllerMessage::ArrivalLogged(arrival),
            ControllerMessage::DiskList(Arc::new(list)),
            ControllerMessage::DiskOrders(Arc::new(orders)),
        ] {
            assert_eq!(controller_from_wire(controller_to_wire(message.clone())), Ok(Some(message)));
        }
    }

    #[test]
    fn a_kind_of_a_later_version_is_passed_over() {
        assert_eq!(agent_from_wire(pb::AgentMessage { kind: None }), Ok(None));
        assert_eq!(controller_from_wire(pb::ControllerMessage { kind: None }), Ok(None));
    }
}
