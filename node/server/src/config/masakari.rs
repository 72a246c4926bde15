//! Validation of the `masakari_*` configuration keys.

use std::net::SocketAddr;

use super::{Controller, check_address};

/// A client of the Masakari API can turn HA off for hosts, so the API must authenticate or listen on loopback only.
pub(super) fn check(config: &Controller) -> Result<(), String> {
    let others = [
        ("masakari_tokens", &config.masakari_tokens),
        ("masakari_certificate", &config.masakari_certificate),
        ("masakari_key", &config.masakari_key),
        ("masakari_client_ca", &config.masakari_client_ca),
    ];
    let Some(address) = &config.masakari_listen else {
        let idle = others.iter().find(|(_, file)| file.is_some());
        return idle.map_or(Ok(()), |(key, _)| {
            Err(format!("{key} is set, and no masakari_listen; add it, such as 0.0.0.0:15868, or take {key} out"))
        });
    };
    if config.masakari_certificate.is_some() != config.masakari_key.is_some() {
        let why = "masakari_certificate and masakari_key belong together; set both, or neither for plain HTTP";
        return Err(why.into());
    }
    if config.masakari_client_ca.is_some() && config.masakari_certificate.is_none() {
        let why = "masakari_client_ca is set, and clients show a certificate over HTTPS only; add masakari_certificate and \
                   masakari_key, or take masakari_client_ca out";
        return Err(why.into());
    }
    check_address("masakari_listen", address)?;
    if config.masakari_keystone && config.openstack.is_none() {
        let why =
            "masakari_keystone is set, but the [openstack] table is missing; add it, or take masakari_keystone out";
        return Err(why.into());
    }
    let is_loopback = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    let is_guarded =
        config.masakari_tokens.is_some() || config.masakari_client_ca.is_some() || config.masakari_keystone;
    if is_loopback || is_guarded {
        return Ok(());
    }
    Err(format!(
        "masakari_listen is {address}, which other machines can reach, but no authentication is set; add masakari_tokens, \
         masakari_client_ca or masakari_keystone, or listen on 127.0.0.1:15868"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masakaris_api_is_for_those_with_a_token_or_for_this_machine_alone() {
        let check = |listen: Option<&str>, tokens: Option<&str>| {
            let usual = Controller::new("/d".into(), "l:1".into(), "a:1".into());
            let (masakari_listen, masakari_tokens) = (listen.map(Into::into), tokens.map(Into::into));
            check(&Controller { masakari_listen, masakari_tokens, ..usual }).is_ok()
        };
        for loopback in ["127.0.0.1:15868", "127.8.8.8:1", "[::1]:15868"] {
            assert!(check(Some(loopback), None) && check(Some(loopback), Some("/t")), "{loopback}");
        }
        for open in ["0.0.0.0:15868", "192.0.2.1:15868", "[::]:15868", "localhost:15868", "controller1:15868"] {
            assert!(!check(Some(open), None) && check(Some(open), Some("/t")), "{open}");
        }
        assert!(check(None, None) && !check(None, Some("/t")) && !check(Some("127.0.0.1"), None));
    }

    #[test]
    fn clients_show_certificates_over_https() {
        let check = |certificate: Option<&str>| {
            let usual = Controller::new("/d".into(), "l:1".into(), "a:1".into());
            check(&Controller {
                masakari_listen: Some("0.0.0.0:15868".into()),
                masakari_certificate: certificate.map(Into::into),
                masakari_key: certificate.map(Into::into),
                masakari_client_ca: Some("/a".into()),
                ..usual
            })
        };
        assert_eq!(check(Some("/c")), Ok(()), "nobody else is let in");
        assert!(check(None).is_err_and(|why| why.starts_with("masakari_client_ca is set, and clients show")));
    }

    #[test]
    fn a_certificate_has_a_key_and_a_port() {
        let check = |listen: Option<&str>, certificate: Option<&str>, key: Option<&str>| {
            let usual = Controller::new("/d".into(), "l:1".into(), "a:1".into());
            let (masakari_certificate, masakari_key) = (certificate.map(Into::into), key.map(Into::into));
            let masakari_listen = listen.map(Into::into);
            check(&Controller { masakari_listen, masakari_certificate, masakari_key, ..usual }).is_ok()
        };
        let listen = Some("127.0.0.1:15868");
        assert!(check(listen, Some("/c"), Some("/k")) && check(listen, None, None));
        assert!(
            !check(listen, Some("/c"), None)
                && !check(listen, None, Some("/k"))
                && !check(None, Some("/c"), Some("/k"))
        );
    }
}
