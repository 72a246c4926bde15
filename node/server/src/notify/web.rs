//! Notifications over HTTP: signed CloudEvents, chat messages, and the calls to a dead man's switch.

use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use quorumfence_machine::WallMillis;
use quorumfence_node_pki::directory::ControllerDescription;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::{RequestBuilder, Url};
use rustls::pki_types::CertificateDer;
use serde_json::json;
use sha2::Sha256;

use super::channel::{Failure, FailureKind};
use super::message::Message;
use crate::net::client;
use crate::net::https::with_causes;
use crate::service::view::instant;

/// A longer `Retry-After` is taken for a mistake.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// A part of a URL that is this long may be a secret.
const SECRET_CHARS_MIN: usize = 8;

pub(super) struct Endpoint {
    url: Url,
    client: reqwest::Client,
}

impl Endpoint {
    pub(super) fn open(url: &Url, authorities: &[CertificateDer<'_>]) -> Result<Self, String> {
        if !matches!(url.scheme(), "http" | "https") {
            return Err("the URL must begin with https:// or http://".into());
        }
        Ok(Self { url: url.clone(), client: client::for_url(url, authorities)? })
    }

    fn post(&self, content_type: &str, body: String) -> RequestBuilder {
        self.client.post(self.url.clone()).header(CONTENT_TYPE, content_type).body(body)
    }

    pub(super) async fn send_event(
        &self,
        key: &str,
        from: &ControllerDescription,
        message: &Message,
        now: WallMillis,
    ) -> Result<(), Failure> {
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
        let (id, body, time) = (&message.id, event.to_string(), now.0 / 1000);
        let own = hex::encode(signature(key.as_bytes(), &format!("{time}.{body}")));
        let standard = STANDARD.encode(signature(&standard_key(key), &format!("{id}.{time}.{body}")));
        let request = self
            .post("application/cloudevents+json", body)
            .header("quorumfence-signature", format!("t={time},sha256={own}"))
            .header("webhook-id", id)
            .header("webhook-timestamp", time)
            .header("webhook-signature", format!("v1,{standard}"));
        self.send(request).await
    }

    pub(super) async fn send_chat(&self, body: serde_json::Value) -> Result<(), Failure> {
        self.send(self.post("application/json", body.to_string())).await
    }

    pub(super) async fn send_heartbeat(&self, from: &ControllerDescription) -> Result<(), Failure> {
        let body = json!({ "cluster": from.cluster_name, "controller": from.controller.0 });
        self.send(self.post("application/json", body.to_string())).await
    }

    async fn send(&self, request: RequestBuilder) -> Result<(), Failure> {
        let mut response = request.send().await.map_err(|error| Failure::later(with_causes(&error.without_url())))?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let header = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        let kind = kind(status.as_u16(), header.and_then(|text| retry_after(text, SystemTime::now())));
        let body = response.chunk().await.ok().flatten().unwrap_or_default();
        let words = self.without_secrets(String::from_utf8_lossy(&body).trim());
        // A page of HTML says no more than its status.
        let answer =
            if words.is_empty() || words.starts_with('<') { status.to_string() } else { format!("{status}: {words}") };
        Err(Failure::answered(kind, &answer))
    }

    /// Some receivers repeat the URL in their answer.
    fn without_secrets(&self, answer: &str) -> String {
        let parts = [self.url.path(), self.url.query().unwrap_or_default(), self.url.password().unwrap_or_default()];
        let secrets = parts
            .into_iter()
            .flat_map(|part| part.split(['/', '&', '=']))
            .filter(|part| part.len() >= SECRET_CHARS_MIN);
        secrets.fold(answer.into(), |answer, secret| answer.replace(secret, "…"))
    }
}

/// A wrong address or credential is no reason to give a message up: it is sent once the target is corrected.
fn kind(status: u16, retry_after: Option<Duration>) -> FailureKind {
    match (status, retry_after) {
        (_, Some(wait)) => FailureKind::Later(wait),
        (400 | 413, None) => FailureKind::TooLarge,
        (415 | 422, None) => FailureKind::Refused,
        (403 | 406 | 409 | 500, None) => FailureKind::Error,
        (_, None) => FailureKind::Later(Duration::ZERO),
    }
}

/// Reads the header, which is a number of seconds or a date.
fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    let date = || Some(httpdate::parse_http_date(text).ok()?.duration_since(now).unwrap_or_default());
    text.trim().parse().ok().map(Duration::from_secs).or_else(date).map(|wait| wait.min(RETRY_AFTER_MAX))
}

fn signature(key: &[u8], text: &str) -> [u8; 32] {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(text).finalize().into_bytes().into()
}

/// Standard Webhooks writes a key as `whsec_` and Base64. Any other text is the key as it is.
fn standard_key(key: &str) -> Vec<u8> {
    key.strip_prefix("whsec_").and_then(|encoded| STANDARD.decode(encoded).ok()).unwrap_or_else(|| key.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_at_most_an_hour() {
        let now = httpdate::parse_http_date("Fri, 01 May 2026 14:00:00 GMT").unwrap();
        let seconds = |text| retry_after(text, now).map(|wait| wait.as_secs());
        let texts = ["30", "Fri, 01 May 2026 14:02:00 GMT", "Fri, 01 May 2026 13:00:00 GMT", "999999999", "soon"];
        assert_eq!(texts.map(seconds), [Some(30), Some(120), Some(0), Some(3600), None]);
    }

    #[test]
    fn an_answer_that_repeats_the_url_shows_no_secret() {
        quorumfence_node_pki::install_crypto();
        let endpoint =
            Endpoint::open(&"http://chat.example.org/hooks/T0PSECRET123?token=abcdefgh1".parse().unwrap(), &[])
                .unwrap();
        assert_eq!(
            endpoint.without_secrets("Cannot POST /hooks/T0PSECRET123?token=abcdefgh1"),
            "Cannot POST /hooks/…?token=…"
        );
    }
}
