//! Notifications by mail. Each recipient gets a transaction of its own, so that a refused address affects no other.

use std::time::Duration;

use lettre::address::Envelope;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use quorumfence_machine::address::without_brackets;
use quorumfence_machine::text::one_line;
use quorumfence_node_pki::directory::ControllerDescription;
use quorumfence_proto::pb::ClearTarget;
use reqwest::Url;
use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use tokio::time::timeout;

use super::channel::{Failure, FailureKind, line, shortened};
use super::message::{Message, TOPICS};
use crate::service::view::instant;

/// A server may take ten minutes to accept a mail (RFC 5321, 4.5.3.2). A client that gives up earlier sends copies.
const TIMEOUT: Duration = Duration::from_secs(660);

/// The body has the whole line.
const SUBJECT_CHARS_MAX: usize = 150;

pub(super) struct Relay {
    server: AsyncSmtpTransport<Tokio1Executor>,
    from: Mailbox,
    to: Vec<Mailbox>,
}

/// Returns this machine's name for the greeting. Many servers refuse one without a domain.
fn own_name(sender: &Mailbox) -> ClientId {
    let mut name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if !name.contains('.') {
        let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
        let mut aliases = hosts.lines().filter_map(|line| line.split('#').next()).flat_map(str::split_whitespace);
        name = match aliases.find(|alias| alias.starts_with(&format!("{name}."))) {
            Some(full) => full.into(),
            None => format!("{name}.{}", sender.email.domain()),
        };
    }
    let is_valid = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    if is_valid { ClientId::Domain(name) } else { ClientId::default() }
}

impl Relay {
    pub(super) fn open(url: &Url, authorities: &[CertificateDer<'_>], target: &ClearTarget) -> Result<Self, String> {
        let host = url.host_str().filter(|_| url.username().is_empty() && url.password().is_none());
        let host = without_brackets(host.ok_or("the URL needs a server, and takes no user or password")?);
        let tls = || {
            let add = |builder: lettre::transport::smtp::client::TlsParametersBuilder, der: &CertificateDer<'_>| {
                Certificate::from_der(der.to_vec()).map(|certificate| builder.add_root_certificate(certificate))
            };
            let builder = authorities.iter().try_fold(TlsParameters::builder(host.into()), add);
            builder.and_then(|builder| builder.build_rustls()).map_err(|error| error.to_string())
        };
        let (tls, port) = match url.scheme() {
            "smtps" => (Tls::Wrapper(tls()?), 465),
            "smtp+starttls" => (Tls::Required(tls()?), 587),
            "smtp" if target.secret.is_empty() => (Tls::None, 25),
            "smtp" => return Err("smtp:// would send the password in clear; use smtp+starttls:// or smtps://".into()),
            _ => return Err("the URL must begin with smtp+starttls://, smtps:// or smtp://".into()),
        };
        let mailbox = |text: &String| text.parse::<Mailbox>().map_err(|_| format!("{text:?} is no mail address"));
        let from = mailbox(&target.from)?;
        let mut server = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host)
            .port(url.port().unwrap_or(port))
            .tls(tls)
            .hello_name(own_name(&from));
        if target.user.is_empty() != target.secret.is_empty() {
            return Err("an SMTP login needs both a user and a password".into());
        } else if !target.user.is_empty() {
            server = server.credentials(Credentials::new(target.user.clone(), target.secret.clone()));
        }
        let to = target.to.iter().map(mailbox).collect::<Result<Vec<_>, _>>()?;
        if to.is_empty() {
            return Err("mail needs a recipient".into());
        }
        Ok(Self { server: server.build(), from, to })
    }

    /// Returns each address once, in the order in which they were given.
    pub(super) fn recipients(&self) -> Vec<String> {
        let mut seen = std::collections::BTreeSet::new();
        self.to.iter().map(|to| to.email.to_string()).filter(|address| seen.insert(address.clone())).collect()
    }

    pub(super) async fn send(
        &self,
        from: &ControllerDescription,
        recipient: &str,
        messages: &[Message],
    ) -> Result<(), Failure> {
        let mail = self.digest(from, recipient, messages).map_err(|error| Failure::later(error.to_string()))?;
        let sent = timeout(TIMEOUT, self.server.send(mail)).await.map_err(|_| Failure::later("no answer in time"))?;
        sent.map(drop).map_err(|error| match error.status() {
            Some(code) => {
                let words = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
                Failure::answered(kind(code.into(), &words), &format!("{code} {words}"))
            }
            None => Failure::later(error.to_string()),
        })
    }

    /// Returns one mail for all messages. The most urgent one is its subject.
    fn digest(
        &self,
        from: &ControllerDescription,
        recipient: &str,
        all: &[Message],
    ) -> Result<lettre::Message, lettre::error::Error> {
        let cluster = &from.cluster_name;
        let urgent = all.iter().min_by_key(|message| TOPICS.iter().position(|topic| *topic == message.topic));
        // Only a double run is more urgent than the latest word about an incident.
        let double_run = urgent.filter(|message| message.topic == TOPICS[0]);
        let about = double_run.or(all.iter().rfind(|message| message.is_about_incidents())).or(urgent).map(|message| {
            if message.is_about_incidents() {
                return shortened(line(message).lines().next().unwrap_or_default(), SUBJECT_CHARS_MAX);
            }
            let subject =
                [&message.instance_name, &message.instance, &message.host].into_iter().find_map(Option::as_deref);
            one_line(format!("{} {}", message.topic, subject.unwrap_or_default()).trim_end())
        });
        let more = if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
        let mail =
            self.to.iter().fold(lettre::Message::builder().from(self.from.clone()), |mail, to| mail.to(to.clone()));
        let mut body = String::new();
        for message in all {
            body += &format!("{} {}\n", instant(message.time), line(message));
            body.extend(message.link.iter().map(|link| format!("  {link}\n")));
        }
        let subject = format!("[quorumfence {cluster}] {}{more}", about.unwrap_or_default());
        // A mail that a new leader repeats has the same id, and mail stores drop it.
        let hash = all
            .iter()
            .fold(Sha256::new().chain_update(from.cluster.to_string()), |hash, message| hash.chain_update(&message.id));
        let id = format!("<{}@{}>", hex::encode(&hash.finalize()[..16]), self.from.email.domain());
        let addresses = self.to.iter().map(|to| to.email.clone()).filter(|address| address.to_string() == recipient);
        let envelope = Envelope::new(Some(self.from.email.clone()), addresses.take(1).collect())?;
        mail.envelope(envelope).subject(subject).message_id(Some(id)).header(ContentType::TEXT_PLAIN).body(body)
    }
}

/// A mail counts as refused only if the server clearly refuses its recipient or its content. The same codes also refuse a
/// relay, a sender or a greeting.
fn kind(code: u16, words: &str) -> FailureKind {
    let is_about_mail = ["5.1.1", "5.1.3", "5.1.6", "5.2.1", "5.6."].iter().any(|status| words.starts_with(status));
    let is_about_setup = ["relay", "sender"].iter().any(|word| words.to_lowercase().contains(word));
    match code {
        _ if words.starts_with("5.7.") => FailureKind::Error,
        552 => FailureKind::TooLarge,
        550 | 551 | 553 | 554 | 556 if is_about_mail && !is_about_setup => FailureKind::Refused,
        550 | 551 | 553 | 554 | 556 => FailureKind::Error,
        _ => FailureKind::Later(Duration::ZERO),
    }
}
