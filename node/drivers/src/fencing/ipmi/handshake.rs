//! RMCP+ login over the network: when a handshake's messages are resent, and when another handshake begins.
//!
//! The first handshake never resends RAKP 1. A BMC draws a new challenge for each copy, so a slow one would reject our
//! answer to the first. When a handshake stalls, another begins beside it, and the first to finish wins (rule 6 in
//! deploy/docs/safety.md). Those later ones matter only where datagrams are lost, so they do resend it, once.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, FutureExt, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::Bmc;
use super::error::Error;
use super::packet::{self, Payload, SessionKeys};
use super::rakp::Attempt;
use super::suite::Suite;
use super::wire::{RESEND_MAX, Transport};

/// Most handshakes within one login. Each may take a session slot.
const HANDSHAKES_MAX: u32 = 8;

/// Initial resend interval of Open Session, each copy of which takes a slot, and of RAKP 3.
const RESEND: Duration = Duration::from_millis(1500);

/// Another handshake begins when one has not finished this long after Open Session, or after four round trips.
const STALLED: Duration = Duration::from_secs(3);

/// Upper bound of a measured round trip, which may include a wait behind another login.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// When one of a login's handshakes last received RAKP 2.
type Challenged = watch::Sender<Option<Instant>>;

/// A finished handshake.
pub(super) struct Link {
    pub(super) peer: SocketAddr,
    pub(super) wire: Transport,
    pub(super) seal: SessionKeys,
    /// How long the BMC took to answer Open Session.
    pub(super) round_trip: Duration,
}

/// A login with one suite at one address.
#[derive(Clone, Copy)]
pub(super) struct Login<'a> {
    pub(super) bmc: &'a Bmc,
    pub(super) peer: SocketAddr,
    pub(super) suite: Suite,
    /// Until when the BMC may take to answer at all.
    pub(super) first_answer_by: Instant,
    pub(super) until: Instant,
}

impl<'a> Login<'a> {
    pub(super) async fn negotiate(self) -> Result<Link, Error> {
        self.with_successors(1, &watch::Sender::new(None)).await
    }

    /// Waits until `time` has passed since the last RAKP 2 of this login.
    async fn yield_to_challenged(self, challenged: &Challenged, time: Duration) {
        let last_challenge = *challenged.borrow();
        if let Some(at) = last_challenge {
            sleep_until(self.until.min(at + time)).await;
        }
    }

    fn with_successors(self, number: u32, challenged: &'a Challenged) -> BoxFuture<'a, Result<Link, Error>> {
        async move {
            // A handshake that has just got its challenge is making progress, and resends RAKP 3 by itself.
            self.yield_to_challenged(challenged, STALLED).await;
            let half_open = HalfOpen::begin(self, challenged).await?;
            let stalled = STALLED.max(half_open.round_trip * 4);
            // A BMC that does one thing at a time answers this Open Session right after the slow RAKP 1 before it.
            // Another RAKP 1 would then hold up the handshake that is about to finish.
            self.yield_to_challenged(challenged, stalled).await;
            let mut finish = pin!(half_open.finish((number > 1).then_some(stalled * 2 / 3)));
            if number == HANDSHAKES_MAX {
                return finish.await;
            }
            let next = Self { first_answer_by: self.until, ..self };
            match timeout(stalled, &mut finish).await {
                Ok(Err(error)) if error.is_transient_handshake_error() => {
                    challenged.send_replace(None);
                    next.with_successors(number + 1, challenged).await
                }
                Ok(finished) => finished,
                Err(_) => match select(finish, next.with_successors(number + 1, challenged)).await {
                    Either::Left((Err(error), other)) if error.is_transient_handshake_error() => other.await,
                    // The first may hold the slot that the second was refused.
                    Either::Right((Err(error), first)) if !matches!(error, Error::Password | Error::BmcKey) => {
                        first.await
                    }
                    Either::Left((finished, _)) | Either::Right((finished, _)) => finished,
                },
            }
        }
        .boxed()
    }
}

/// A handshake whose slot the BMC has reserved. Dropping it gives the slot back, on BMCs that support that.
///
/// It has a port of its own: pyghmi's server, and so VirtualBMC, takes a port that it has seen for the session that it
/// had there, and answers with that session's keys.
struct HalfOpen<'a> {
    login: Login<'a>,
    /// `None` once the session has it, or the BMC has ended the handshake.
    wire: Option<Transport>,
    attempt: Attempt,
    theirs: u32,
    round_trip: Duration,
    challenged: &'a Challenged,
    /// Whether it has sent RAKP 1.
    has_named_user: bool,
}

impl<'a> HalfOpen<'a> {
    /// Sends Open Session until one is answered, each time from a new port. From one port, pyghmi would answer the first
    /// copy and go on with the session of the second, whose RAKP 2 then looks like a wrong password.
    async fn begin(login: Login<'a>, challenged: &'a Challenged) -> Result<Self, Error> {
        let (mut requests, mut pause) = (FuturesUnordered::new(), RESEND);
        while Instant::now() < login.first_answer_by {
            requests.push(Self::request(login, challenged));
            if let Ok(Some(answered)) = timeout(pause, requests.next()).await {
                return answered;
            }
            pause = RESEND_MAX.min(pause * 2);
        }
        Err(Error::Timeout)
    }

    async fn request(login: Login<'a>, challenged: &'a Challenged) -> Result<Self, Error> {
        let wire = Transport::connect(login.peer).await?;
        let attempt = Attempt {
            suite: login.suite,
            privilege: login.bmc.privilege,
            tag: rand::random(),
            ours: rand::random::<u32>().max(1),
            challenge: rand::random(),
        };
        let (request, sent) = (packet::plain(Payload::OpenSessionRequest, &attempt.open_session()), Instant::now());
        wire.send(&request).await?;
        let mut read = reader(Payload::OpenSessionResponse, move |body| attempt.read_open_session(body));
        let theirs = wire.receive(login.first_answer_by, &mut read).await?.ok_or(Error::Timeout)?;
        Ok(Self {
            login,
            wire: Some(wire),
            attempt,
            theirs,
            round_trip: sent.elapsed().min(ROUND_TRIP_MAX),
            challenged,
            has_named_user: false,
        })
    }

    async fn finish(mut self, resend_after: Option<Duration>) -> Result<Link, Error> {
        self.has_named_user = true;
        match self.authenticate(resend_after).await {
            Ok(seal) => {
                let wire = self.wire.take().expect("only the end of the handshake takes it");
                Ok(Link { peer: self.login.peer, wire, seal, round_trip: self.round_trip })
            }
            Err(error @ (Error::Setup { .. } | Error::BmcKey)) => {
                self.wire = None;
                Err(error)
            }
            Err(Error::Timeout) => Err(Error::LoginTimeout),
            Err(Error::Password) => {
                self.challenged.send_replace(Some(Instant::now()));
                Err(Error::Password)
            }
            Err(error) => Err(error),
        }
    }

    async fn authenticate(&self, resend_after: Option<Duration>) -> Result<SessionKeys, Error> {
        let Self { attempt, theirs, login: Login { bmc: Bmc { access, .. }, until, .. }, .. } = self;
        let wire = self.wire.as_ref().expect("only the end of the handshake takes it");
        let rakp1 = packet::plain(Payload::Rakp1, &attempt.rakp1(*theirs, &access.user));
        let mut read = reader(Payload::Rakp2, |body| attempt.read_rakp2(body, *theirs, access));
        let mut challenge = None;
        for end in resend_after.map(|pause| (Instant::now() + pause).min(*until)).into_iter().chain([*until]) {
            if challenge.is_none() && Instant::now() < end {
                wire.send(&rakp1).await?;
                challenge = wire.receive(end, &mut read).await?;
            }
        }
        let challenge = challenge.ok_or(Error::Timeout)?;
        self.challenged.send_replace(Some(Instant::now()));
        let rakp3 = packet::plain(Payload::Rakp3, &attempt.rakp3(&challenge, access));
        let read = reader(Payload::Rakp4, |body| attempt.read_rakp4(body, &challenge, access));
        wire.round_trip(RESEND.max(self.round_trip * 2), *until, || Ok(rakp3.clone()), read).await
    }
}

impl Drop for HalfOpen<'_> {
    fn drop(&mut self) {
        // RAKP 3 without a challenge before it ends pyghmi's process, and pyghmi sends none for an unknown user.
        if !self.has_named_user || self.challenged.borrow().is_none() {
            return;
        }
        let refusal = packet::plain(Payload::Rakp3, &self.attempt.rakp3_refusing(self.theirs));
        if let Some(Err(error)) = self.wire.as_ref().map(|wire| wire.send_once(&refusal)) {
            tracing::debug!(device = %self.login.peer, %error, "ipmi: the half-open session was not given back");
        }
    }
}

/// Turns a reader of one kind of payload into a reader of datagrams.
fn reader<T>(
    kind: Payload,
    mut read: impl FnMut(&[u8]) -> Result<Option<T>, Error>,
) -> impl FnMut(&[u8]) -> Result<Option<T>, Error> {
    move |datagram| packet::parse_plain(datagram, kind).map_or(Ok(None), &mut read)
}
