//! Samples of API tokens and notification targets.

use quorumfence_machine::{
    Actor, ApiToken, Change, Event, IntegrationChange, IntegrationEvent, IntegrationId, NotifyTarget, Record,
    TargetKind, WallMillis,
};

fn id() -> IntegrationId {
    "pager".parse().expect("a name")
}

fn token() -> ApiToken {
    ApiToken { id: id(), secret_hash: [7; 32], read_only: true, by: Actor::Operator("ada".into()), ends: WallMillis(9) }
}

pub(super) fn target(kind: TargetKind) -> NotifyTarget {
    let topics = ["host.down".into(), "host.up".into()].into();
    NotifyTarget {
        id: id(),
        kind,
        destination: "https://pager.example".into(),
        topics,
        sealed: vec![1, 2],
        cursor: 3,
        recipients: Default::default(),
        heartbeat: Default::default(),
    }
}

pub(super) fn changes() -> Vec<Change> {
    let targets = [TargetKind::Webhook, TargetKind::Slack, TargetKind::Mail].map(target);
    let others = [
        IntegrationChange::TokenCreate(token()),
        IntegrationChange::TokenRevoke(id()),
        IntegrationChange::TargetRemove(id()),
        IntegrationChange::Delivered { target: id(), through: 4 },
    ];
    targets.map(IntegrationChange::TargetSet).into_iter().chain(others).map(Change::Integration).collect()
}

pub(super) fn events() -> [Event; 4] {
    [
        IntegrationEvent::TokenCreated { token: id(), read_only: true },
        IntegrationEvent::TokenRevoked(id()),
        IntegrationEvent::TargetSet { target: id(), destination: "https://pager.example".into() },
        IntegrationEvent::TargetRemoved(id()),
    ]
    .map(Event::IntegrationChanged)
}

pub(super) fn records() -> [Record; 2] {
    [Record::ApiToken(token()), Record::NotifyTarget(target(TargetKind::Webhook))]
}
