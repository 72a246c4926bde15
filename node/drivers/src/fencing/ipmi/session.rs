//! Authenticated RMCP+ session with a BMC.

use std::net::SocketAddr;
use std::time::Duration;

use ipmi_rs::connection::{CompletionErrorCode, IpmiCommand, LogicalUnit, Request, RequestTargetAddress, Response};
use tokio::time::Instant;

use super::Bmc;
use super::commands::{CloseSession, SetPrivilege};
use super::error::{Error, is_unknown_command};
use super::handshake::Link;
use super::message::{self, RequestKey};
use super::packet::{ReplayWindow, SessionKeys};
use super::suite::Suite;
use super::wire::Transport;
use crate::fencing::Notes;
use crate::order::SendDeadline;

/// Shortest resend interval of a command. Duplicates are harmless, but a slow BMC works through each.
const COMMAND_RESEND: Duration = Duration::from_millis(400);

/// Longest wait for the response to Close Session, which is not needed.
const CLOSE_MAX: Duration = Duration::from_millis(300);

/// Six bits tell requests apart.
const REQUEST_SEQUENCE_MASK: u8 = 0x3f;

/// An authenticated session with a BMC. Dropping it also asks the BMC to free its slot.
#[derive(Debug)]
pub struct Session {
    peer: SocketAddr,
    wire: Transport,
    seal: SessionKeys,
    window: ReplayWindow,
    /// The last session sequence number that was sent; each datagram has its own.
    sent: u32,
    /// The last request sequence number; each request has its own, and keeps it when it is sent again.
    request: u8,
    state: State,
    /// Initial resend interval, from the round trip that the handshake measured.
    resend: Duration,
    pub(super) reads_guid: bool,
    pub(super) notes: Notes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Usable,
    /// A request went unanswered, and its answer may still be on the way.
    Over,
    Closed,
}

impl Session {
    /// Completes a login by raising the session's privilege.
    pub(super) async fn open(bmc: &Bmc, link: Link, until: Instant) -> Result<Self, Error> {
        let Link { peer, wire, seal, round_trip } = link;
        let mut session = Self {
            peer,
            wire,
            seal,
            resend: COMMAND_RESEND.max(round_trip * 2),
            window: ReplayWindow::default(),
            sent: 0,
            request: 0,
            state: State::Usable,
            reads_guid: bmc.reads_guid,
            notes: bmc.notes.clone(),
        };
        let error = match session.command(SetPrivilege(bmc.privilege), until).await {
            Ok(granted) if granted >= bmc.privilege as u8 => return Ok(session),
            // Such a BMC has opened the session at the level that the handshake asked for.
            Err(Error::Completion { code }) if is_unknown_command(code) => return Ok(session),
            Ok(granted) => Error::Privilege { granted },
            Err(Error::Timeout) => Error::LoginTimeout,
            Err(error) => error,
        };
        session.end().await;
        Err(error)
    }

    /// Returns the cipher suite that this session speaks.
    pub const fn suite(&self) -> Suite {
        self.seal.suite
    }

    /// Sends one command, again and again with the same request number, until it is answered.
    pub(super) async fn command<C>(&mut self, command: C, until: Instant) -> Result<C::Output, Error>
    where
        C: IpmiCommand,
        C::Error: Into<Error>,
    {
        self.order(command, &true.into(), until).await
    }

    /// Like [`Self::command`], but no datagram leaves after the permit has ended.
    pub(super) async fn order<C>(
        &mut self,
        command: C,
        permit: &SendDeadline,
        until: Instant,
    ) -> Result<C::Output, Error>
    where
        C: IpmiCommand,
        C::Error: Into<Error>,
    {
        if self.state != State::Usable {
            return Err(Error::Over);
        }
        // If this future is dropped half-way, the request went unanswered.
        self.state = State::Over;
        let response = self.exchange(command.into(), permit, until).await?;
        self.state = State::Usable;
        if let Ok(code) = CompletionErrorCode::try_from(response.cc()) {
            let special = C::handle_completion_code(code, response.data()).map(Into::into);
            return Err(special.unwrap_or(Error::Completion { code: response.cc() }));
        }
        C::parse_success_response(response.data()).map_err(Into::into)
    }

    /// Asks the BMC to free the slot. Best effort: a BMC forgets idle sessions by itself, after a minute or so.
    pub(super) async fn end(mut self) {
        if self.state == State::Usable {
            let close = CloseSession { session: self.seal.theirs };
            match self.command(close, Instant::now() + CLOSE_MAX).await {
                Ok(()) => self.state = State::Closed,
                Err(error) => tracing::debug!(device = %self.peer, %error, "ipmi: the session was not closed"),
            }
        }
    }

    async fn exchange(
        &mut self,
        message: ipmi_rs::connection::Message,
        permit: &SendDeadline,
        until: Instant,
    ) -> Result<Response, Error> {
        self.request = (self.request + 1) & REQUEST_SEQUENCE_MASK;
        let request = Request::new(message, RequestTargetAddress::Bmc(LogicalUnit::Zero));
        let request_key = RequestKey::of(&request, self.request);
        let message = message::encode(&request, request_key);
        let Self { wire, seal, window, sent, resend, .. } = self;
        let write = || {
            if !permit.lasts() {
                return Err(Error::PermitEnded);
            }
            *sent = sent.checked_add(1).expect("a session ends long before four thousand million datagrams");
            Ok(seal.close(*sent, rand::random(), &message))
        };
        let read = |datagram: &[u8]| {
            let opened = seal.open(datagram).filter(|opened| window.admit(opened.sequence));
            Ok(opened.and_then(|opened| message::parse(&opened.message, request_key)))
        };
        wire.round_trip(*resend, until, write, read).await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.state == State::Closed {
            return;
        }
        let close = CloseSession { session: self.seal.theirs };
        let request = Request::new(close.into(), RequestTargetAddress::Bmc(LogicalUnit::Zero));
        let request_key = RequestKey::of(&request, (self.request + 1) & REQUEST_SEQUENCE_MASK);
        let message = message::encode(&request, request_key);
        let datagram = self.seal.close(self.sent.saturating_add(1), rand::random(), &message);
        if let Err(error) = self.wire.send_once(&datagram) {
            tracing::debug!(device = %self.peer, %error, "ipmi: the session was not closed");
        }
    }
}
