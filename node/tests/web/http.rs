//! A blocking HTTP client that follows no redirect.

use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;
use tokio::runtime::Runtime;

pub(crate) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: reqwest::header::HeaderMap,
    pub(crate) text: String,
}

/// Sends one header with every request: a cookie or a token.
#[derive(Debug, Clone)]
pub(crate) struct Http {
    pub(crate) base: String,
    pub(crate) credential: (&'static str, String),
    client: reqwest::Client,
}

impl Http {
    pub(crate) fn new(base: &str, credential: (&'static str, String), ca_pem: Option<&str>) -> Self {
        quorumfence_node_pki::install_crypto();
        let roots = ca_pem.map(|pem| reqwest::Certificate::from_pem(pem.as_bytes()).expect("a certificate"));
        let client = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        let client = client.tls_certs_only(roots).timeout(Duration::from_secs(60)).build().expect("a client");
        Self { base: base.into(), credential, client }
    }

    /// Uses a link of `console login`, and returns the session.
    pub(crate) fn log_in(link: &str, ca_pem: Option<&str>) -> Self {
        let (base, secret) = link.trim().split_once("/login/").expect("a link");
        let visitor = Self::new(base, ("cookie", String::new()), ca_pem);
        let answer = visitor.send("POST", &format!("/login/{secret}"), &[], "");
        assert_eq!(answer.status, 303, "{answer:?}");
        let cookie = answer.header("set-cookie").split(';').next().expect("a cookie").into();
        Self { credential: ("cookie", cookie), ..visitor }
    }

    pub(crate) fn open(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> reqwest::Response {
        let request = self.client.request(method.parse().expect("a method"), format!("{}{path}", self.base));
        let request = request.header(self.credential.0, &self.credential.1).body(body.to_string());
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        RUNTIME.block_on(async { request.send().await }).expect("the port answers")
    }

    pub(crate) fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let response = self.open(method, path, headers, body);
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        Answer { status, headers, text: RUNTIME.block_on(response.text()).expect("a body") }
    }

    pub(crate) fn get(&self, path: &str) -> Answer {
        self.send("GET", path, &[], "")
    }

    /// Fetches a page until it has a text.
    pub(crate) fn until(&self, path: &str, text: &str) -> Answer {
        eventually(&format!("{path} has {text:?}"), || Some(self.get(path)).filter(|page| page.text.contains(text)))
    }
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("text"))
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }
}

pub(crate) fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    for _ in 0..900 {
        if let Some(found) = found() {
            return found;
        }
        std::thread::park_timeout(Duration::from_millis(100));
    }
    panic!("waited in vain until {what}");
}
