//! The `console_*` configuration keys.

use std::net::SocketAddr;

use super::{Controller, check_address, is_unspecified};

/// Logins and API tokens cross this port, so it needs HTTPS unless only this machine can reach it.
pub(super) fn check(config: &Controller) -> Result<(), String> {
    let (certificate, key) = (config.console_certificate.is_some(), config.console_key.is_some());
    let Some(address) = &config.console_listen else {
        let is_idle = certificate || key || config.console_url.is_some();
        return if is_idle { Err("a console_* key is set, but console_listen is not; add it".into()) } else { Ok(()) };
    };
    check_address("console_listen", address)?;
    if certificate != key {
        return Err("console_certificate and console_key belong together; set both".into());
    }
    if !certificate && !address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback()) {
        return Err(format!(
            "console_listen is {address}, which is no loopback IP address, so it needs HTTPS; add console_certificate and \
             console_key, or listen on 127.0.0.1:7422"
        ));
    }
    let is_origin = |url: &String| {
        let parsed = reqwest::Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        parsed.is_some_and(|url| url.as_str() == url.origin().ascii_serialization() + "/")
    };
    if config.console_url.as_ref().is_some_and(|url| !is_origin(url)) {
        return Err("console_url must be a URL without a path, such as https://controller1.example.org:7422".into());
    }
    Ok(())
}

impl Controller {
    /// Returns where browsers reach the console, without a slash at the end.
    pub(crate) fn console_origin(&self) -> Option<String> {
        let listen = self.console_listen.as_ref()?;
        let scheme = if self.console_certificate.is_some() { "https" } else { "http" };
        let host = if is_unspecified(listen) { &self.advertise } else { listen }.rsplit_once(':')?.0;
        let given = self.console_url.as_ref().map(|url| url.trim_end_matches('/').into());
        given.or(Some(format!("{scheme}://{host}:{}", listen.rsplit_once(':')?.1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_needs_https_except_on_loopback() {
        let origin = |listen: &str, has_files: bool, url: Option<&str>| {
            let config = Controller {
                console_listen: Some(listen.into()),
                console_certificate: has_files.then(|| "/c".into()),
                console_key: has_files.then(|| "/k".into()),
                console_url: url.map(Into::into),
                ..Controller::new("/d".into(), "0.0.0.0:7420".into(), "c1.example:7420".into())
            };
            check(&config).ok().and_then(|()| config.console_origin())
        };
        assert_eq!(origin("[::1]:7422", false, None).as_deref(), Some("http://[::1]:7422"));
        assert_eq!(origin("0.0.0.0:7422", true, None).as_deref(), Some("https://c1.example:7422"));
        assert_eq!(origin("127.0.0.1:1", false, Some("https://ha.example/")).as_deref(), Some("https://ha.example"));
        assert_eq!(origin("0.0.0.0:7422", false, None), None);
        assert_eq!(origin("127.0.0.1:1", false, Some("https://ha.example/console")), None);
    }
}
