//! Notification channels: a checked target, and what its receiver can answer.
//!
//! A URL's path may be a secret, as Slack's is, so no error names more than its server.

use std::time::Duration;

use prost::Message as _;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::text::one_line;
use quorumfence_machine::{Millis, NotifyTarget, WallMillis};
use quorumfence_node_client::output::printable;
use quorumfence_node_pki::directory::ControllerDescription;
use quorumfence_proto::pb::{ClearTarget, TargetKind};
use reqwest::Url;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::chat::Format;
use super::mail::Relay;
use super::message::Message;
use super::web::Endpoint;

const SIGNING_KEY_BYTES_MIN: usize = 16;

/// The intervals of a dead man's switch, in milliseconds.
const HEARTBEAT_INTERVALS: std::ops::RangeInclusive<u64> = 1000..=86_400_000;

/// Often enough to reach the next person on call, and seldom enough to be read.
const USUAL_REPEAT: Millis = Millis(3_600_000);

/// Characters of a receiver's answer that are kept.
const ANSWER_CHARS_MAX: usize = 200;

const OWN_CERTIFICATE: &str = "; its certificate is marked as a CA's, as 'openssl req -x509' does by default. Make it again with \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:NAME, and give that as the CA file";

/// A checked target.
pub(crate) struct Channel {
    url: Url,
    protocol: Protocol,
    /// The time between reminders; `None` for none.
    pub(super) repeat: Option<Millis>,
}

enum Protocol {
    Webhook { endpoint: Endpoint, key: String },
    Chat(Endpoint, Format),
    Heartbeat(Endpoint),
    Mail(Box<Relay>),
}

/// Why a delivery failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(super) kind: FailureKind,
    pub(super) why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The receiver is down, busy or wrongly addressed. It is not tried again before this time has passed.
    Later(Duration),
    /// It has failed on this message, and may or may not fail on others.
    Error,
    /// It refuses these messages, and may refuse all others too.
    Refused,
    /// The same, but it may take fewer at a time.
    TooLarge,
}

impl Failure {
    pub(super) fn later(why: impl Into<String>) -> Self {
        let why = why.into();
        let hint = if why.contains("CaUsedAsEndEntity") { OWN_CERTIFICATE } else { "" };
        Self { kind: FailureKind::Later(Duration::ZERO), why: why + hint }
    }

    /// Takes a receiver's own words.
    pub(super) fn answered(kind: FailureKind, answer: &str) -> Self {
        Self { kind, why: format!("it answered {}", shortened(one_line(answer).trim(), ANSWER_CHARS_MAX)) }
    }

    /// Returns whether it says nothing about the message.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.kind, FailureKind::Later(_))
    }

    pub(super) fn retry_after(&self) -> Duration {
        if let FailureKind::Later(wait) = self.kind { wait } else { Duration::ZERO }
    }
}

impl Channel {
    /// Opens a stored target.
    pub(crate) fn of(key: &ClusterKey, target: &NotifyTarget) -> Result<Self, String> {
        let bytes = key.open_target(target.id.as_str(), &target.sealed).map_err(|error| error.to_string())?;
        Self::open(&ClearTarget::decode(bytes.expose()).map_err(|error| error.to_string())?)
    }

    /// Checks a target. Nothing is sent.
    pub(crate) fn open(target: &ClearTarget) -> Result<Self, String> {
        let url = Url::parse(target.url.trim()).map_err(|error| format!("the URL is not valid: {error}"))?;
        let authorities: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(target.ca_pem.as_bytes()).collect();
        let authorities = authorities.ok().filter(|found| found.is_empty() == target.ca_pem.is_empty());
        let authorities = authorities.ok_or("the CA file holds no certificate in PEM form")?;
        let endpoint = || Endpoint::open(&url, &authorities);
        let protocol = match (target.kind(), target.heartbeat_ms) {
            (TargetKind::Webhook, Some(interval)) if !HEARTBEAT_INTERVALS.contains(&interval) => {
                return Err("the interval of a heartbeat is from a second to a day".into());
            }
            (TargetKind::Webhook, Some(_)) if !target.secret.is_empty() => {
                return Err("a heartbeat takes no secret beside its URL".into());
            }
            (TargetKind::Webhook, Some(_)) => Protocol::Heartbeat(endpoint()?),
            (_, Some(_)) => return Err("only a heartbeat has an interval".into()),
            (TargetKind::Webhook, None) if target.secret.len() < SIGNING_KEY_BYTES_MIN => {
                return Err(format!("a webhook needs a signing key of at least {SIGNING_KEY_BYTES_MIN} bytes"));
            }
            (TargetKind::Webhook, None) => Protocol::Webhook { endpoint: endpoint()?, key: target.secret.clone() },
            (TargetKind::Slack, None) => Protocol::Chat(endpoint()?, Format::for_slack_target(&url)),
            (TargetKind::Teams, None) => Protocol::Chat(endpoint()?, Format::Teams),
            (TargetKind::GoogleChat, None) => Protocol::Chat(endpoint()?, Format::GoogleChat),
            (TargetKind::Mail, None) => Protocol::Mail(Box::new(Relay::open(&url, &authorities, target)?)),
            (TargetKind::Unspecified, None) => return Err("the target has no protocol".into()),
        };
        let repeat = match target.repeat_ms {
            Some(_) if target.heartbeat_ms.is_some() => return Err("a heartbeat gets no reminders".into()),
            None => Some(USUAL_REPEAT),
            Some(0) => None,
            Some(1..1000) => return Err("the time between reminders is at least a second, or 0 for none".into()),
            Some(interval) => Some(Millis(interval)),
        };
        Ok(Self { url, protocol, repeat })
    }

    /// Returns the addresses of mail, and otherwise one empty name.
    pub(crate) fn recipients(&self) -> Vec<String> {
        if let Protocol::Mail(relay) = &self.protocol { relay.recipients() } else { vec![String::new()] }
    }

    /// Says where messages go, without any secret.
    pub(crate) fn destination(&self) -> String {
        self.route(&self.recipients().join(", "))
    }

    fn route(&self, recipient: &str) -> String {
        let port = self.url.port().map(|port| format!(":{port}")).unwrap_or_default();
        let server = format!("{}://{}{port}", self.url.scheme(), self.url.host_str().unwrap_or_default());
        if recipient.is_empty() { server } else { format!("{recipient} through {server}") }
    }

    /// Returns a failure in words.
    pub(crate) fn describe(&self, recipient: &str, failure: &Failure) -> String {
        format!("sending to {} failed: {}", self.route(recipient), failure.why)
    }

    /// Returns how many of the messages go into the next request or mail: at least one.
    pub(super) fn fitting(&self, cluster: &str, messages: &[Message]) -> usize {
        match self.protocol {
            Protocol::Webhook { .. } => 1,
            Protocol::Chat(_, format) => format.text(cluster, messages).0,
            Protocol::Heartbeat(_) | Protocol::Mail(_) => messages.len(),
        }
    }

    /// Sends one request or mail to one recipient, with at most as many messages as are [`Self::fitting`].
    pub(crate) async fn send(
        &self,
        from: &ControllerDescription,
        recipient: &str,
        messages: &[Message],
        now: WallMillis,
    ) -> Result<(), Failure> {
        match &self.protocol {
            Protocol::Webhook { endpoint, key } => endpoint.send_event(key, from, &messages[0], now).await,
            Protocol::Chat(endpoint, format) => endpoint.send_chat(format.body(&from.cluster_name, messages)).await,
            Protocol::Heartbeat(endpoint) => endpoint.send_heartbeat(from).await,
            Protocol::Mail(relay) => relay.send(from, recipient, messages).await,
        }
    }
}

/// Returns a message as people read it.
pub(super) fn line(message: &Message) -> String {
    if message.is_about_incidents() {
        return printable(&format!("{}: {}", message.topic, message.text));
    }
    printable(&format!("{}: {}", message.topic, one_line(message.plain_text.as_ref().unwrap_or(&message.text))))
}

/// Returns at most so many characters, the last of which shows that there were more.
pub(crate) fn shortened(text: &str, most: usize) -> String {
    if text.chars().count() <= most { text.into() } else { text.chars().take(most - 1).chain(['…']).collect() }
}
