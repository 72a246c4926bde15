//! Sealing of instance definitions and state copies: plaintext in the agent protocol, encrypted everywhere else in a controller.

use std::sync::Arc;

use quorumfence_drivers::hypervisor::definition::without_passwords;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{Action, AgentReport, Holding, InstanceId, StateData, StateUpload, Version};
use quorumfence_node_core::environment::{self, Environment};
use quorumfence_node_core::message::{AgentMessage, ControllerMessage};

/// Seals the definitions in one agent's reports.
///
/// Older releases cannot unseal, so definitions stay plaintext until the cluster version rules those out. The last
/// plaintext report is then replayed sealed, as after a reconnect, so that no controller keeps it.
#[derive(Debug, Default)]
pub(super) struct DefinitionSealer {
    plaintext: Option<Arc<AgentReport>>,
}

impl DefinitionSealer {
    /// Returns the messages to hand to the controller under cluster version `version`.
    pub(super) fn pass(&mut self, key: &ClusterKey, version: Version, message: AgentMessage) -> Vec<AgentMessage> {
        match (version >= Version::SEALS_DEFINITIONS, message) {
            (true, AgentMessage::Report(report)) => {
                self.plaintext = None;
                vec![sealed(key, version, report)]
            }
            (true, other) => {
                self.plaintext.take().map(|report| sealed(key, version, report)).into_iter().chain([other]).collect()
            }
            (false, AgentMessage::Report(report)) => {
                self.plaintext = Some(Arc::clone(&report));
                vec![AgentMessage::Report(report)]
            }
            (false, other) => vec![other],
        }
    }
}

fn sealed(key: &ClusterKey, version: Version, report: Arc<AgentReport>) -> AgentMessage {
    let mut report = Arc::unwrap_or_clone(report);
    let compresses = version >= Version::COMPRESSES_DEFINITIONS;
    let seal = if compresses { ClusterKey::compress_and_seal_definition } else { ClusterKey::seal_definition };
    for row in &mut report.instances {
        if !row.omits_definition() {
            row.definition = seal(key, row.id, &row.definition).into();
        }
        if let Some(details) = row.details.as_mut().map(Arc::make_mut) {
            details.digest = key.seal_digest(details.digest);
        }
    }
    AgentMessage::Report(Arc::new(report))
}

/// Seals the copy in a message that has one.
pub(super) fn seal_copy<E: Environment>(key: &ClusterKey, message: AgentMessage) -> AgentMessage {
    let AgentMessage::State(upload) = message else { return message };
    let copy = key.seal_state(&upload.copy, environment::nonce::<E>());
    AgentMessage::State(Arc::new(StateUpload { copy, ..*upload }))
}

/// Unseals the definition in an order. On failure the order is logged and dropped; the leader resends it until it
/// is answered.
pub(super) fn unseal_order(key: &ClusterKey, message: ControllerMessage) -> Option<ControllerMessage> {
    let mut order = match message {
        ControllerMessage::Order(order) => order,
        other @ (ControllerMessage::Ack(_)
        | ControllerMessage::Lease(_)
        | ControllerMessage::ArrivalLogged(_)
        | ControllerMessage::DiskAnswer(..)
        | ControllerMessage::DiskList(_)
        | ControllerMessage::DiskOrders(_)) => return Some(other),
    };
    if let Action::Start { definition } = &mut order.action {
        match key.open_definition(order.instance, definition) {
            Ok(clear) => *definition = clear,
            Err(error) => {
                tracing::error!(
                    instance = %order.instance,
                    %error,
                    "an instance cannot be started: the cluster.key of this controller does not open its definition. Copy the file \
                     from another controller and start this one again; until then 'quorumfence leader transfer' lets another lead"
                );
                return None;
            }
        }
    }
    Some(ControllerMessage::Order(order))
}

/// Unseals the definition and the state copies for a start. What does not open is left empty: the host may have its own
/// definition, and it refuses an empty copy as damaged.
pub(super) fn unseal_holding(key: &ClusterKey, instance: InstanceId, mut holding: Holding) -> Holding {
    if let Some(guest) = holding.guest.as_mut() {
        guest.definition = key.open_definition(instance, &guest.definition).unwrap_or_default();
        // Without a request, the host only checks the definition.
        if guest.requests.is_empty() {
            guest.definition = without_passwords(&guest.definition).unwrap_or_default();
        }
        for restore in guest.restores.iter_mut() {
            restore.copy.data = key.open_state(&restore.copy).map_or_else(|_| StateData::default(), |copy| copy.data);
        }
    }
    holding
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Answer, BootId, InstanceReport, InstanceState, LogIndex, Millis, Order, Outcome, Token};

    use super::*;

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::from_bytes(&[byte; 32]).expect("32 bytes are a key")
    }

    fn start(definition: &str) -> ControllerMessage {
        let (token, instance, boot) = (Token(LogIndex(5)), InstanceId([1; 16]), BootId([3; 16]));
        ControllerMessage::Order(Order {
            token,
            instance,
            boot,
            action: Action::Start { definition: definition.into() },
        })
    }

    #[test]
    fn the_last_list_in_clear_is_sealed_once_everybody_can_open_it() {
        let vm = InstanceId([1; 16]);
        let row = InstanceReport {
            id: vm,
            name: "vm1".into(),
            state: InstanceState::Running,
            ha_enabled: true,
            priority: 500,
            memory_mib: 64,
            definition: "<domain/>".into(),
            details: Default::default(),
        };
        let list = |definition: &str| {
            let row = InstanceReport { definition: definition.into(), ..row.clone() };
            AgentMessage::Report(Arc::new(AgentReport {
                boot: BootId([3; 16]),
                system_uuid: None,
                memory_mib: 1024,
                instances: vec![row],
                cannot_refuse: false,
                listed: Millis(7),
                as_of: None,
                details: Default::default(),
            }))
        };
        let answer = || {
            let outcome = Outcome::Observed(InstanceState::Running);
            AgentMessage::Answer(Answer {
                token: Token(LogIndex(5)),
                instance: vm,
                outcome,
                reason: Default::default(),
            })
        };
        let (mut seal, key) = (DefinitionSealer::default(), key(1));
        let closed = list(&key.seal_definition(vm, "<domain/>"));
        assert_eq!(seal.pass(&key, Version::FIRST, list("<domain/>")), [list("<domain/>")]);
        assert_eq!(seal.pass(&key, Version::FIRST, answer()), [answer()]);
        assert_eq!(seal.pass(&key, Version::SEALS_DEFINITIONS, answer()), [closed.clone(), answer()]);
        assert_eq!(seal.pass(&key, Version::SEALS_DEFINITIONS, answer()), [answer()]);
        assert_eq!(seal.pass(&key, Version::SEALS_DEFINITIONS, list("<domain/>")), [closed]);

        let long = "<disk/>".repeat(100);
        let passed = [Version(2), Version(3)].map(|version| seal.pass(&key, version, list(&long)));
        let forms = [key.seal_definition(vm, &long), key.compress_and_seal_definition(vm, &long)];
        assert_eq!(
            passed,
            forms.map(|form| vec![list(&form)]),
            "a release of the second version could not open the last"
        );
    }

    #[test]
    fn an_order_carries_what_the_agent_said_or_is_not_sent() {
        let sealed = key(1).seal_definition(InstanceId([1; 16]), "<domain/>");
        assert_eq!(unseal_order(&key(1), start(&sealed)), Some(start("<domain/>")));
        assert_eq!(
            unseal_order(&key(1), start("<domain/>")),
            Some(start("<domain/>")),
            "it was kept before definitions were sealed"
        );
        assert_eq!(unseal_order(&key(2), start(&sealed)), None);
    }
}
