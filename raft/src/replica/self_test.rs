//! Tests of what a quorum needs from this replica: its disk, and its links to the other members.
//!
//! A link test also tells the peer this replica's address, and shows whether the peer has gone back in time.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumfence_machine::{ControllerId, Millis};
use quorumfence_proto::pb;

use super::Replica;
use crate::error::chain;
use crate::{CallError, Clock, Environment, HandleError, Peer, Transport};

/// It fills several jumbo frames, so a path that drops full packets fails the test.
const PADDING_BYTES: usize = 32 << 10;

/// Time for the connection, the handshake and the exchange together.
pub(super) const LINK_DEADLINE: Duration = Duration::from_secs(3);

pub(super) const ROLLED_BACK: &str = "this controller has gone back in time: its store lacks entries that it had \
    acknowledged, so it could elect a second leader. Take it out with 'quorumfence member demote' and 'member remove', \
    then join it again in an empty directory";

/// What a replica says about itself in link tests.
#[derive(Debug, Default)]
pub(super) struct Introduction {
    pub(super) run: u64,
    pub(super) index_at_start: u64,
    pub(super) address: OnceLock<String>,
    /// Whether another member has reached this replica at that address.
    pub(super) is_address_reached: AtomicBool,
}

impl<E: Environment> Replica<E> {
    /// Names the address at which the others should reach this replica. Only the first call counts.
    pub fn advertise(&self, address: &str) {
        self.inner.introduction.address.get_or_init(|| address.into());
    }

    /// Saves what is known of the other members, which needs a sync. Returns how long that took.
    pub async fn check_sync(&self) -> Result<Millis, String> {
        let began = self.inner.clock.now();
        self.inner.durable.save_peers(&self.inner.peers.encode()).await.map_err(|error| chain(&error))?;
        Ok(self.inner.clock.now() - began)
    }

    /// Returns the free space for the store; `None` if its disk has no size.
    pub async fn free_bytes(&self) -> Result<Option<u64>, String> {
        self.inner.durable.free_bytes().await.map_err(|error| chain(&error))
    }

    /// Returns whether a member is refused because it has lost entries that it had acknowledged.
    pub fn has_gone_back(&self, id: ControllerId) -> bool {
        self.inner.peers.lost_index(id).is_some()
    }

    /// Returns a member at the address where it is known to be reached, which may be newer than the log's.
    pub fn locate(&self, listed: &Peer) -> Peer {
        let own = &self.inner.introduction;
        if listed.id == self.id()
            && let Some(address) = own.address.get()
        {
            // A mistyped address must not replace one that works. A single member has nobody to try it.
            let is_alone = self.applied_members().peers.len() == 1;
            if is_alone || own.is_address_reached.load(Ordering::Relaxed) {
                return Peer { id: listed.id, address: address.clone() };
            }
        }
        self.inner.peers.locate(listed)
    }

    /// Exchanges a large message with a member over a new connection. Returns how long that took, or why it failed.
    ///
    /// Two tests of one member MUST NOT overlap, unless it is about to stop as an old copy.
    pub async fn check_link(&self, listed: &Peer) -> Result<Millis, String> {
        let known = self.locate(listed);
        let at_known = self.exchange(&known).await;
        let Some(address) = self.inner.peers.announced(listed.id).filter(|address| *address != known.address) else {
            return at_known;
        };
        let announced = Peer { id: listed.id, address: address.clone() };
        // While the member answers where it was, only the same process can be at the other address. Anything else is a
        // copy, whose older log must not be held against the member.
        if at_known.is_ok() && self.run_at(&announced).await != self.inner.peers.run(listed.id) {
            return at_known;
        }
        match self.exchange(&announced).await {
            Ok(took) => {
                tracing::info!(peer = %listed.id, address, "a controller has moved, and is reached at its new address");
                self.inner.peers.note_moved(listed, address);
                Ok(took)
            }
            Err(why) => at_known.map_err(|first| format!("{first}; at {address}, which it advertises: {why}")),
        }
    }

    /// Stops this replica if another process answers as this controller at the address that the log has for it.
    pub async fn end_if_copy(&self) {
        let Some(listed) = self.applied_members().peers.into_iter().find(|peer| peer.id == self.id()) else { return };
        if self.run_at(&listed).await.is_some_and(|run| run != self.inner.introduction.run) {
            self.inner.end.stop(format!(
                "{} already runs at {}, so this is a copy of its directory, and takes no part. Leave it stopped; to add a \
                 controller here, join in an empty directory",
                listed.id, listed.address
            ));
        }
    }

    /// Returns which start of a controller answers at an address. It tells that controller nothing.
    async fn run_at(&self, peer: &Peer) -> Option<u64> {
        let reply = self.inner.transport.check_link(peer, pb::LinkTest::default(), LINK_DEADLINE).await;
        Some(reply.ok()??.run)
    }

    async fn exchange(&self, peer: &Peer) -> Result<Millis, String> {
        let test = pb::LinkTest {
            padding: vec![0; PADDING_BYTES],
            sender_address: self.inner.introduction.address.get().cloned().unwrap_or_default(),
            receiver_address: peer.address.clone(),
            lost_index: self.inner.peers.lost_index(peer.id),
        };
        let began = self.inner.clock.now();
        match self.inner.transport.check_link(peer, test, LINK_DEADLINE).await {
            Ok(Some(reply)) => self.inner.peers.note_reply(peer.id, &reply),
            Ok(None) => {}
            Err(error) => return Err(self.explain(peer, error).await),
        }
        Ok(self.inner.clock.now() - began)
    }

    /// Adds the likely cause to the failure of a link test.
    async fn explain(&self, peer: &Peer, error: CallError) -> String {
        let words = error.to_string();
        // TLS has one alert for a certificate that has expired and for one that is not valid yet.
        if ["not valid yet", "expired"].iter().any(|sign| words.to_lowercase().contains(sign)) {
            return "one of them takes the other's certificate as expired or not valid yet; compare their clocks"
                .into();
        }
        if matches!(error, CallError::TimedOut | CallError::Broken(_)) && self.ask_version(peer).await.is_ok() {
            return "small messages arrive, but a large one over a new connection does not; compare the MTUs".into();
        }
        words
    }

    /// Stops this replica for good, and returns what to tell a peer.
    pub(super) async fn stop_as_old_copy(&self) -> HandleError {
        // Not every member may know this, so the store itself must refuse from now on.
        let marked = self.inner.durable.mark_rolled_back().await;
        self.inner.end.stop(ROLLED_BACK.into());
        marked.map_or_else(|error| HandleError::Unknown(chain(&error)), |()| HandleError::Stopped)
    }

    /// Answers a link test. `from` is who the peer's certificate says it is.
    pub async fn answer_link_test(
        &self,
        from: ControllerId,
        test: pb::LinkTest,
    ) -> Result<pb::LinkTestReply, HandleError> {
        if self.stopped() {
            return Err(HandleError::Stopped);
        }
        if self.read(|state| state.has_left(from)) {
            return Err(HandleError::Left(from));
        }
        let own = &self.inner.introduction;
        if test.lost_index > Some(own.index_at_start) && self.is_member(from) {
            return Err(self.stop_as_old_copy().await);
        }
        if !test.sender_address.is_empty() {
            self.inner.peers.note_announced(from, test.sender_address);
        }
        if own.address.get() == Some(&test.receiver_address) {
            own.is_address_reached.store(true, Ordering::Relaxed);
        }
        let applied = self.applied().borrow().0;
        Ok(pb::LinkTestReply { padding: test.padding, run: own.run, index_at_start: own.index_at_start, applied })
    }
}
