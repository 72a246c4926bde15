//! Notification channels: signed CloudEvents, Slack messages and mail.
//!
//! A URL's path may be a secret, as Slack's is, so no error names more than its server.

use std::sync::Arc;
use std::time::Duration;

use hmac::{Hmac, Mac};
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, Tls, TlsParameters};
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use prost::Message as _;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{NotifyTarget, WallMillis};
use quorumfence_node_pki::directory::ControllerDescription;
use quorumfence_proto::pb::{ClearTarget, TargetKind};
use reqwest::Url;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::json;
use sha2::Sha256;
use tokio::time::timeout;

use super::message::{Message, TOPICS};
use crate::net::https::with_causes;
use crate::service::view::instant;

/// Time limit of one request or one mail.
const TIMEOUT: Duration = Duration::from_secs(10);

const SIGNING_KEY_BYTES_MIN: usize = 16;

/// A checked target.
pub(crate) struct Channel {
    url: Url,
    protocol: Protocol,
}

enum Protocol {
    Webhook { client: reqwest::Client, key: String },
    Slack(reqwest::Client),
    Mail { server: Arc<AsyncSmtpTransport<Tokio1Executor>>, from: Mailbox, to: Vec<Mailbox> },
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
        let protocol = match target.kind() {
            TargetKind::Webhook if target.secret.len() < SIGNING_KEY_BYTES_MIN => {
                return Err(format!("a webhook needs a signing key of at least {SIGNING_KEY_BYTES_MIN} bytes"));
            }
            TargetKind::Webhook => Protocol::Webhook { client: http(&url, &authorities)?, key: target.secret.clone() },
            TargetKind::Slack => Protocol::Slack(http(&url, &authorities)?),
            TargetKind::Mail => mail(&url, &authorities, target)?,
            TargetKind::Unspecified => return Err("the target has no protocol".into()),
        };
        Ok(Self { url, protocol })
    }

    /// Says where messages go, without any secret.
    pub(crate) fn destination(&self) -> String {
        let port = self.url.port().map(|port| format!(":{port}")).unwrap_or_default();
        let server = format!("{}://{}{port}", self.url.scheme(), self.url.host_str().unwrap_or_default());
        let Protocol::Mail { to, .. } = &self.protocol else { return server };
        format!("{} through {server}", Vec::from_iter(to.iter().map(|to| to.email.to_string())).join(", "))
    }

    /// Sends messages in order: one request for each to a webhook, and one digest to people.
    pub(crate) async fn send(
        &self,
        from: &ControllerDescription,
        all: &[Message],
        now: WallMillis,
    ) -> Result<(), String> {
        let sent = match &self.protocol {
            Protocol::Webhook { client, key } => self.send_events(client, key, from, all, now).await,
            Protocol::Slack(client) => {
                let lines = all.iter().map(|message| format!("[{}] {}", from.cluster_name, line(message)));
                let body = json!({ "text": slack_text(&Vec::from_iter(lines).join("\n")), "mrkdwn": false });
                post(client.post(self.url.clone()).header("content-type", "application/json").body(body.to_string()))
                    .await
            }
            Protocol::Mail { server, from: sender, to } => match digest(&from.cluster_name, sender, to, all) {
                Ok(mail) => match timeout(TIMEOUT, server.send(mail)).await {
                    Ok(sent) => sent.map(drop).map_err(|error| error.to_string()),
                    Err(_) => Err("no answer in time".into()),
                },
                Err(error) => Err(error.to_string()),
            },
        };
        sent.map_err(|why| format!("sending to {} failed: {why}", self.destination()))
    }

    async fn send_events(
        &self,
        client: &reqwest::Client,
        key: &str,
        from: &ControllerDescription,
        all: &[Message],
        now: WallMillis,
    ) -> Result<(), String> {
        let began = tokio::time::Instant::now();
        for message in all {
            let event = json!({
                "specversion": "1.0",
                "id": message.id,
                "source": format!("urn:quorumfence:{}", from.cluster),
                "type": format!("dev.quorumfence.{}", message.topic),
                "time": instant(message.time),
                "subject": message.instance.as_ref().or(message.host.as_ref()).unwrap_or(&from.cluster_name),
                "cluster": from.cluster_name,
                "datacontenttype": "application/json",
                "data": message,
            });
            let (body, time) = (event.to_string(), now.0 / 1000 + began.elapsed().as_secs());
            let mac = Hmac::<Sha256>::new_from_slice(key.as_bytes()).expect("HMAC takes a key of any length");
            let signature = hex::encode(mac.chain_update(format!("{time}.{body}")).finalize().into_bytes());
            let request = client.post(self.url.clone()).header("content-type", "application/cloudevents+json");
            post(request.header("quorumfence-signature", format!("t={time},sha256={signature}")).body(body)).await?;
        }
        Ok(())
    }
}

fn http(url: &Url, authorities: &[CertificateDer<'_>]) -> Result<reqwest::Client, String> {
    if !matches!(url.scheme(), "http" | "https") {
        return Err("the URL must begin with https:// or http://".into());
    }
    let authorities: Result<Vec<_>, _> = authorities.iter().map(|der| reqwest::Certificate::from_der(der)).collect();
    let client = reqwest::Client::builder().timeout(TIMEOUT).redirect(reqwest::redirect::Policy::none());
    let client = client.user_agent(concat!("quorumfence/", env!("CARGO_PKG_VERSION")));
    // Plain HTTP must work on a machine without CA certificates.
    let is_plain = url.scheme() == "http";
    let built = authorities
        .and_then(|own| if is_plain { client.tls_certs_only(own) } else { client.tls_certs_merge(own) }.build());
    built.map_err(|error| with_causes(&error))
}

async fn post(request: reqwest::RequestBuilder) -> Result<(), String> {
    let status = request.send().await.map_err(|error| with_causes(&error.without_url()))?.status();
    if status.is_success() { Ok(()) } else { Err(format!("it answered {status}")) }
}

fn mail(url: &Url, authorities: &[CertificateDer<'_>], target: &ClearTarget) -> Result<Protocol, String> {
    let host = url.host_str().filter(|_| url.username().is_empty() && url.password().is_none());
    let host = host.ok_or("the URL needs a server, and takes no user or password")?.trim_matches(['[', ']']);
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
    let mut server =
        AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(host).port(url.port().unwrap_or(port)).tls(tls);
    if target.user.is_empty() != target.secret.is_empty() {
        return Err("an SMTP login needs both a user and a password".into());
    } else if !target.user.is_empty() {
        server = server.credentials(Credentials::new(target.user.clone(), target.secret.clone()));
    }
    let mailbox = |text: &String| text.parse::<Mailbox>().map_err(|_| format!("{text:?} is no mail address"));
    let to = target.to.iter().map(mailbox).collect::<Result<Vec<_>, _>>()?;
    if to.is_empty() {
        return Err("mail needs a recipient".into());
    }
    Ok(Protocol::Mail { server: Arc::new(server.build()), from: mailbox(&target.from)?, to })
}

/// Returns one mail for all messages. The most urgent one is its subject.
fn digest(
    cluster: &str,
    from: &Mailbox,
    to: &[Mailbox],
    all: &[Message],
) -> Result<lettre::Message, lettre::error::Error> {
    let urgent = all.iter().min_by_key(|message| TOPICS.iter().position(|topic| *topic == message.topic));
    let about = urgent.map(|message| {
        let subject = [&message.instance_name, &message.instance, &message.host].into_iter().find_map(Option::as_deref);
        one_line(format!("{} {}", message.topic, subject.unwrap_or_default()).trim_end())
    });
    let more = if all.len() > 1 { format!(" and {} more", all.len() - 1) } else { String::new() };
    let mail = to.iter().fold(lettre::Message::builder().from(from.clone()), |mail, to| mail.to(to.clone()));
    let body: String = all.iter().map(|message| format!("{} {}\n", instant(message.time), line(message))).collect();
    let subject = format!("[quorumfence {cluster}] {}{more}", about.unwrap_or_default());
    let id = format!("<{}@{}>", quorumfence_node_client::client::request_id(), from.email.domain());
    mail.subject(subject).message_id(Some(id)).header(ContentType::TEXT_PLAIN).body(body)
}

fn line(message: &Message) -> String {
    format!("{}: {}", message.topic, one_line(&message.text))
}

fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Escapes Slack's control characters. Zero-width spaces break the mentions and links of services that read Markdown.
fn slack_text(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    text.replace('@', "@\u{200b}").replace("](", "]\u{200b}(")
}
