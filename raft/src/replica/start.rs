//! Replica startup and cluster bootstrap.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use openraft::errors::{InitializeError as Refused, RaftError};
use openraft::impls::BasicNode;
use openraft::storage::RaftLogStorage;
use quorumfence_machine::ControllerId;
use quorumfence_storage::{LogStore, Records, Snapshots};
use tokio::sync::watch;

use super::leadership::{ClusterClock, Leadership, Publisher};
use super::self_test::{Introduction, ROLLED_BACK};
use super::state_machine::StateMachine;
use super::{Inner, ProposalBatcher, Replica, Setup, ShutdownHandle};
use crate::codec::Codec;
use crate::network::Connections;
use crate::peers::Peers;
use crate::types::TypeConfig;
use crate::{Clock, Environment, InitializeError, OpenError, Runtime};

pub(super) async fn open<E: Environment>(setup: Setup<E>) -> Result<Replica<E>, OpenError> {
    let Setup { identity, expect, options, kv, files, transport, clock, fatal, apply_observer } = setup;
    let config = Arc::new(options.config(&identity.cluster)?);
    let options = Arc::new(options);
    let store = quorumfence_storage::open(kv, &identity, expect, fatal).await?;
    let mut log = LogStore::<TypeConfig<E::Runtime>, E::Kv, Codec>::open(store.clone())?;
    let durable = log.durable();
    if durable.is_rolled_back()? {
        return Err(OpenError::Start(ROLLED_BACK.into()));
    }
    let stored = log.get_log_state().await.map_err(|error| OpenError::Start(error.to_string()))?;
    let (records, snapshots) = (Records::new(store), Snapshots::keeping(files, options.snapshots_kept));
    let machine =
        StateMachine::<E>::open(records, snapshots, &stored, log.committed(), options.speaks, apply_observer).await?;
    let shared = machine.shared();
    let last_entry = stored.last_log_id.map_or(0, |id| id.index);
    let introduction = Introduction {
        // No two starts have both clocks alike.
        run: clock.wall().0.rotate_left(32) ^ clock.now().0,
        // After an installed snapshot the state may be ahead of the log.
        index_at_start: last_entry.max(shared.applied().borrow().0),
        ..Introduction::default()
    };
    let peers = Peers::decode(&durable.saved_peers()?).map_err(|error| OpenError::Start(error.to_string()))?;
    let (ended, ended_seen) = watch::channel(None);
    let ended = Arc::new(ended);
    let end = ShutdownHandle::new(Arc::downgrade(&ended));
    let connections = Connections::<E> {
        transport: transport.clone(),
        options: Arc::clone(&options),
        end: end.clone(),
        peers: peers.clone(),
    };
    let raft = super::Raft::<E>::new(identity.node, config, connections, log, machine)
        .await
        .map_err(|error| OpenError::Start(error.to_string()))?;
    let cluster_clock = Arc::new(ClusterClock::new(clock.clone()));
    let (leadership, leadership_seen) = watch::channel(Leadership::default());
    let publisher = Publisher::<E::Runtime, E::Clock> {
        me: identity.node,
        metrics: raft.metrics(),
        options: Arc::clone(&options),
        shared: Arc::clone(&shared),
        cluster_clock: Arc::clone(&cluster_clock),
        leadership,
        ended,
    };
    let publisher = E::Runtime::spawn(publisher.run());
    let inner = Inner {
        me: ControllerId(identity.node),
        options,
        raft,
        batcher: ProposalBatcher::new(),
        open_writes: super::open_writes::OpenWrites::default(),
        holds_votes: watch::Sender::new(false),
        syncs_seen: Mutex::default(),
        durable,
        shared,
        transport,
        peers,
        introduction,
        clock,
        cluster_clock,
        leadership: leadership_seen,
        ended: ended_seen,
        end,
        closing: AtomicBool::new(false),
        publisher: Mutex::new(Some(publisher)),
    };
    Ok(Replica { inner: Arc::new(inner) })
}

impl<E: Environment> Replica<E> {
    /// Bootstraps a group with this node as the only voter. The first proposal must then create the cluster.
    pub async fn initialize_first(&self, address: String) -> Result<(), InitializeError> {
        let members = BTreeMap::from([(self.inner.me.0, BasicNode { addr: address })]);
        match self.inner.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(Refused::NotAllowed(_) | Refused::NotInMembers(_))) => {
                Err(InitializeError::Initialized)
            }
            Err(RaftError::APIError(Refused::InvalidMembership(error))) => {
                Err(InitializeError::Stopped(error.to_string()))
            }
            Err(RaftError::Fatal(fatal)) => Err(InitializeError::Stopped(fatal.to_string())),
        }
    }
}
