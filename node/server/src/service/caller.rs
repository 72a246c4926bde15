//! Authorization: what an authenticated caller may do.

use quorumfence_machine::{Actor, LogIndex, State};
use quorumfence_node_pki::identity::Peer;

use super::Error;

/// The sender of a request. An API derives it from credentials, never from the request's content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// An operator, a reader, a controller or an agent.
    Peer(Peer),
    /// A Masakari monitor, which may only send and read notifications.
    Monitor(String),
}

/// A user of the console or the REST API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// An operator or a reader.
    pub peer: Peer,
    /// The log entry in the certificate that a login came from; `None` for an API token.
    pub as_of: Option<LogIndex>,
}

impl User {
    /// Returns whether the certificate behind a login was revoked.
    pub fn is_revoked(&self, state: &State) -> bool {
        let record = state.certificates_of(&self.peer.clone().into());
        record.zip(self.as_of).is_some_and(|(record, as_of)| record.refusal(as_of).is_some())
    }

    /// Returns whether the user may change something.
    pub fn is_operator(&self) -> bool {
        matches!(self.peer, Peer::Operator(_))
    }
}

impl Caller {
    /// Returns the caller's name in the event history.
    pub fn actor(&self) -> Actor {
        match self {
            Self::Peer(peer) => peer.clone().into(),
            Self::Monitor(name) => Actor::Operator(name.clone()),
        }
    }

    /// Allows operators and readers.
    pub fn authorize_read(&self) -> Result<(), Error> {
        let message = match self {
            Self::Peer(Peer::Operator(_) | Peer::Reader(_)) => return Ok(()),
            Self::Peer(other @ (Peer::Controller(_) | Peer::Agent(_))) => {
                format!("this is for operators, and the certificate is {other}'s")
            }
            Self::Monitor(name) => format!("{name} is a monitor; it may only send and read notifications"),
        };
        Err(Error::PermissionDenied(message))
    }

    /// Allows only operators, and returns the actor to record.
    pub fn authorize_change(&self) -> Result<Actor, Error> {
        if let Self::Peer(Peer::Operator(_)) = self {
            return Ok(self.actor());
        }
        self.authorize_read()?;
        Err(Error::PermissionDenied(format!(
            "the certificate of {} is read-only, so nothing was done; ask an operator, or join as one with a token \
             of 'quorumfence token create --role operator'",
            Peer::from(self.actor())
        )))
    }

    /// Allows monitors, operators and readers.
    pub fn authorize_notification_read(&self) -> Result<(), Error> {
        match self {
            Self::Monitor(_) => Ok(()),
            Self::Peer(_) => self.authorize_read(),
        }
    }

    /// Allows monitors and operators, and returns the actor to record.
    pub fn authorize_notification(&self) -> Result<Actor, Error> {
        match self {
            Self::Monitor(_) => Ok(self.actor()),
            Self::Peer(_) => self.authorize_change(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::ControllerId;

    use super::*;

    #[test]
    fn each_role_has_only_its_own_permissions() {
        for (caller, expected) in [
            (Caller::Peer(Peer::Operator("ada".into())), [true; 4]),
            (Caller::Peer(Peer::Reader("bob".into())), [true, false, true, false]),
            (Caller::Monitor("hosts".into()), [false, false, true, true]),
            (Caller::Peer(Peer::Controller(ControllerId(1))), [false; 4]),
            (Caller::Peer(Peer::Agent("host1".parse().expect("a host name"))), [false; 4]),
        ] {
            let allowed = [
                caller.authorize_read().is_ok(),
                caller.authorize_change().is_ok(),
                caller.authorize_notification_read().is_ok(),
                caller.authorize_notification().is_ok(),
            ];
            assert_eq!(allowed, expected, "{caller:?}");
        }
    }
}
