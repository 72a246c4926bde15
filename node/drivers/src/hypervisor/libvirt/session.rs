//! libvirt connection management and error classification.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use quorumfence_machine::{Doubt, HostDetails, Outcome, Refusal};
use tokio::time::Instant;
use virt::connect::Connect;
use virt::error::{Error, ErrorDomain, ErrorDomainEnum, ErrorNumber, ErrorNumberEnum};

use super::Failure;
use super::events::{self, Connection, EventState};

/// Idle seconds before a keepalive probe.
const KEEPALIVE_SECONDS: i32 = 5;

/// Unanswered probes that close the connection, so a hung call ends after about 20 s.
const KEEPALIVE_COUNT: u32 = 3;

/// The kind of a call, which decides how its failure is classified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    /// A read. Its refusal is only shown to operators; no decision depends on it.
    Read,
    /// It starts or stops an instance. A refusal would say that the instance does not run here.
    Change,
}

/// What a libvirt error is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// Authentication failed.
    Login,
    /// The caller is not authorized.
    Permission,
    /// libvirt timed out.
    Late,
    /// The connection failed or broke.
    Connection,
    /// libvirt processed the call and returned an error.
    Answer,
}

/// The current connection, opened when it is needed.
#[derive(Debug)]
pub(super) struct ConnectionManager {
    uri: String,
    event_state: Arc<EventState>,
    current: Mutex<Option<Arc<Connection>>>,
}

/// One order's view of the connection.
#[derive(Debug)]
pub(super) struct Session {
    connection: Arc<Connection>,
    send_until: Instant,
}

impl Session {
    /// Returns the connection for a call that changes nothing.
    pub(super) fn connect(&self) -> &Connect {
        self.connection.connect()
    }

    /// Returns the number of the connection's subscription to events.
    pub(super) fn subscription(&self) -> u32 {
        self.connection.subscription
    }

    /// Returns the CPUs that the host offers. They are read once for each connection.
    pub(super) fn cpus(&self) -> Option<HostDetails> {
        if let Some(known) = self.connection.cpus.get() {
            return Some(known.clone());
        }
        let read = super::host::cpus(self.connect())?;
        Some(self.connection.cpus.get_or_init(|| read).clone())
    }

    /// Returns the connection for a mutating call, unless the order's send deadline has passed.
    ///
    /// A thread can queue, or hang while connecting, long before it sends anything. By then its caller may have
    /// reported `Unknown`, or the instance may be elsewhere, so the order must not be sent.
    pub(super) fn before_deadline(&self) -> Result<&Connect, Failure> {
        if Instant::now() < self.send_until { Ok(self.connect()) } else { Err(Failure::Late) }
    }
}

impl ConnectionManager {
    pub(super) fn new(uri: &str, event_state: Arc<EventState>) -> Self {
        Self { uri: uri.into(), event_state, current: Mutex::new(None) }
    }

    pub(super) fn uri(&self) -> &str {
        &self.uri
    }

    /// Connects if need be and carries out one order. Blocks as long as libvirt does.
    pub(super) fn execute<T>(
        &self,
        call: Call,
        send_until: Instant,
        order: impl FnOnce(&Session) -> Result<T, Failure>,
    ) -> Outcome<T> {
        let connection = match self.connection() {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(uri = self.uri, %error, "cannot connect to libvirt");
                return match Fault::of(&error) {
                    Fault::Answer => outcome(call, Fault::Connection),
                    fault @ (Fault::Login | Fault::Permission | Fault::Late | Fault::Connection) => {
                        outcome(call, fault)
                    }
                };
            }
        };
        let session = Session { connection, send_until };
        match order(&session) {
            Ok(seen) => Outcome::Observed(seen),
            Err(Failure::Refused(_) | Failure::RefusedByTarget(_)) => Outcome::Refused(Refusal::Hypervisor),
            Err(Failure::Ambiguous) => Outcome::Unknown(Doubt::Ambiguous),
            Err(Failure::Late) => Outcome::Unknown(Doubt::Timeout),
            Err(Failure::Libvirt(error)) => {
                let alive = session.connect().is_alive().unwrap_or(false);
                tracing::warn!(uri = self.uri, alive, %error, "a libvirt call failed");
                if alive {
                    return outcome(call, Fault::of(&error));
                }
                self.discard();
                Outcome::Unknown(Doubt::Unreachable)
            }
        }
    }

    /// Makes a read whose errors are the caller's to judge; `None` if libvirt is not reachable.
    pub(super) fn read<T>(&self, read: impl FnOnce(&Connect) -> T) -> Option<T> {
        let connection = self.connection().ok()?;
        let result = read(connection.connect());
        connection.connect().is_alive().ok()?.then_some(result)
    }

    /// Asks about networks, pools or secrets, and after an error asks once more on a new connection.
    ///
    /// With modular daemons, virtqemud passes these calls on. It never reopens a client's link to a daemon that has
    /// restarted.
    pub(super) fn ask<T>(&self, read: impl Fn(&Connect) -> Result<T, Error>) -> Result<T, Error> {
        if let Ok(answer) = read(self.connection()?.connect()) {
            return Ok(answer);
        }
        self.discard();
        read(self.connection()?.connect())
    }

    /// Gives the current connection up; the next order opens another.
    ///
    /// Closing a connection can hang too, so it runs on a detached thread, which ends with the keepalive at the latest.
    pub(super) fn discard(&self) {
        let Some(connection) = self.lock().take() else { return };
        if let Err(error) = thread::Builder::new().name("libvirt-close".into()).spawn(move || drop(connection)) {
            tracing::error!(uri = self.uri, %error, "cannot start a thread to close a libvirt connection");
        }
    }

    fn connection(&self) -> Result<Arc<Connection>, Error> {
        let found = self.lock().clone();
        if let Some(connection) = found {
            if connection.connect().is_alive().unwrap_or(false) {
                return Ok(connection);
            }
            self.discard();
        }
        let opened = Arc::new(Connection::register(connect(&self.uri)?, &self.event_state)?);
        let replaced = self.lock().replace(Arc::clone(&opened));
        drop(replaced);
        Ok(opened)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Connection>>> {
        self.current.lock().expect("nobody panics while holding the connection")
    }
}

/// Opens a connection that ends when libvirt stops answering.
pub(super) fn connect(uri: &str) -> Result<Connect, Error> {
    events::run_loop()?;
    let connect = Connect::open(Some(uri))?;
    match connect.set_keep_alive(KEEPALIVE_SECONDS, KEEPALIVE_COUNT) {
        // A driver inside this process has no peer to lose.
        Err(error) if error.code() != ErrorNumber::NoSupport.into() => return Err(error),
        Ok(()) | Err(_) => {}
    }
    Ok(connect)
}

/// Opens another connection to the same libvirt, for a rare call about storage. [`ConnectionManager::ask`] says why.
pub(super) fn reconnect(old: &Connect) -> Result<Connect, Error> {
    connect(&old.uri()?)
}

/// libvirt's storage, network and secret drivers are optional. A host without one has nothing of that kind.
pub(super) fn none_if_unsupported<T>(listed: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    match listed {
        Err(error) if error.code() == ErrorNumber::NoSupport.into() => Ok(Vec::new()),
        listed => listed,
    }
}

/// Returns a message of libvirt without the environment of a program that has failed, which would bury its words.
pub(super) fn reason(message: &str) -> String {
    const START: &str = "Child process (";
    let Some((before, command)) = message.split_once(START) else { return message.into() };
    let words = Vec::from_iter(command.split(' ').skip_while(|word| word.contains('=')));
    format!("{before}{START}{}", words.join(" "))
}

impl Fault {
    pub(super) fn of(error: &Error) -> Self {
        Self::sort(error.code(), error.domain())
    }

    fn sort(code: ErrorNumberEnum, domain: ErrorDomainEnum) -> Self {
        let is = |numbers: &[ErrorNumber]| numbers.iter().any(|number| code == (*number).into());
        let is_from = |domains: &[ErrorDomain]| domains.iter().any(|from| domain == (*from).into());
        if is(&[ErrorNumber::AuthFailed, ErrorNumber::AuthCancelled, ErrorNumber::AuthUnavailable]) {
            Self::Login
        } else if is(&[ErrorNumber::AccessDenied, ErrorNumber::OperationDenied]) {
            Self::Permission
        } else if is(&[ErrorNumber::OperationTimeout]) {
            Self::Late
        } else if is(&[ErrorNumber::NoConnect, ErrorNumber::InvalidConn, ErrorNumber::Rpc])
            // A failed system call is a connection fault only in the transport. Elsewhere it means a missing disk.
            || is_from(&[ErrorDomain::Rpc, ErrorDomain::Remote])
        {
            Self::Connection
        } else {
            Self::Answer
        }
    }
}

/// Returns what a failed call means.
///
/// A rejected login or permission says nothing about the instance, and an earlier order whose answer was lost may have
/// taken effect. So a mutating call is never refused here: only [`super::start::Start::run`] refuses, after it has seen
/// that the instance is absent.
fn outcome<T>(call: Call, fault: Fault) -> Outcome<T> {
    match (call, fault) {
        (Call::Read, Fault::Login) => Outcome::Refused(Refusal::Credentials),
        (Call::Read, Fault::Permission) => Outcome::Refused(Refusal::Privilege),
        (Call::Read | Call::Change, Fault::Late) => Outcome::Unknown(Doubt::Timeout),
        (Call::Change, Fault::Login) | (Call::Read | Call::Change, Fault::Connection) => {
            Outcome::Unknown(Doubt::Unreachable)
        }
        (Call::Change, Fault::Permission) | (Call::Read | Call::Change, Fault::Answer) => {
            Outcome::Unknown(Doubt::Internal)
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_machine::{Doubt, Outcome, Refusal};
    use virt::error::{ErrorDomain, ErrorNumber};

    use super::{Call, Fault, outcome};

    #[test]
    fn an_error_is_sorted_by_its_number_and_its_origin() {
        for (number, domain, fault) in [
            (ErrorNumber::AuthFailed, ErrorDomain::Rpc, Fault::Login),
            (ErrorNumber::AuthCancelled, ErrorDomain::Auth, Fault::Login),
            (ErrorNumber::AuthUnavailable, ErrorDomain::Polkit, Fault::Login),
            (ErrorNumber::AccessDenied, ErrorDomain::Access, Fault::Permission),
            (ErrorNumber::OperationDenied, ErrorDomain::Domain, Fault::Permission),
            (ErrorNumber::OperationDenied, ErrorDomain::Rpc, Fault::Permission),
            (ErrorNumber::OperationTimeout, ErrorDomain::Qemu, Fault::Late),
            (ErrorNumber::NoConnect, ErrorDomain::None, Fault::Connection),
            (ErrorNumber::InvalidConn, ErrorDomain::None, Fault::Connection),
            (ErrorNumber::Rpc, ErrorDomain::Remote, Fault::Connection),
            (ErrorNumber::SystemError, ErrorDomain::Rpc, Fault::Connection),
            (ErrorNumber::InternalError, ErrorDomain::Rpc, Fault::Connection),
            (ErrorNumber::InternalError, ErrorDomain::Remote, Fault::Connection),
            (ErrorNumber::SystemError, ErrorDomain::Storage, Fault::Answer),
            (ErrorNumber::InternalError, ErrorDomain::Qemu, Fault::Answer),
            (ErrorNumber::OperationFailed, ErrorDomain::Qemu, Fault::Answer),
            (ErrorNumber::ConfigUnsupported, ErrorDomain::Qemu, Fault::Answer),
            (ErrorNumber::XmlError, ErrorDomain::Domain, Fault::Answer),
            (ErrorNumber::NoMemory, ErrorDomain::None, Fault::Answer),
        ] {
            assert_eq!(Fault::sort(number.into(), domain.into()), fault, "{number:?} of {domain:?}");
        }
    }

    #[test]
    fn a_failed_look_may_be_refused_and_a_failed_order_is_never_known() {
        let refused = |refusal| Outcome::<()>::Refused(refusal);
        let unknown = |doubt| Outcome::<()>::Unknown(doubt);
        for (fault, poll, order) in [
            (Fault::Login, refused(Refusal::Credentials), unknown(Doubt::Unreachable)),
            (Fault::Permission, refused(Refusal::Privilege), unknown(Doubt::Internal)),
            (Fault::Late, unknown(Doubt::Timeout), unknown(Doubt::Timeout)),
            (Fault::Connection, unknown(Doubt::Unreachable), unknown(Doubt::Unreachable)),
            (Fault::Answer, unknown(Doubt::Internal), unknown(Doubt::Internal)),
        ] {
            assert_eq!((outcome(Call::Read, fault), outcome(Call::Change, fault)), (poll, order), "{fault:?}");
        }
    }

    #[test]
    fn the_reason_for_a_failed_hook_has_no_environment() {
        let said = super::reason("Child process (LC_ALL=C PATH=/bin /hook web) unexpected exit status 1: a=b");
        assert_eq!(said, "Child process (/hook web) unexpected exit status 1: a=b");
    }
}
