//! Three consoles behind HAProxy, set up as the manual says: logins, logouts and single sign-on.

use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::json;

use crate::browser::play;
use crate::form::Form;
use crate::http::{Http, eventually};
use crate::lab::{BINARY, free_address, write};
use crate::receiver::cached;
use crate::site::{Site, own_ip};

const CLIENT_SECRET: &str = "a secret with spaces, + and %";

/// Returns the manual's configuration with this test's addresses, and without TLS.
fn haproxy_configuration(site: &Site, address: &str) -> String {
    let manual = std::fs::read_to_string("../deploy/docs/operations/console-proxy.md").expect("the manual");
    let block = manual.split("```haproxy\n").nth(1).and_then(|rest| rest.split("```").next()).expect("a block");
    let plain = block.lines().map(|line| format!("{}\n", line.split(" ssl ").next().unwrap_or(line)));
    let mut text = String::from_iter(plain).replace("bind :443", &format!("bind {address}"));
    for (id, console) in &site.consoles {
        text = text.replace(&format!("controller{id}.example.org:7422"), console);
    }
    text
}

/// Starts three controllers and HAProxy. Returns the site and the controllers' configuration.
fn behind_haproxy(address: &str, more: impl FnOnce(&Site) -> String) -> (Site, String) {
    let mut site = Site::start(3);
    let proxies = format!("console_proxies = ['127.0.0.1', '{}']", own_ip());
    let configuration = format!("console_url = 'http://{address}/ha'\n{proxies}\n{}", more(&site));
    for id in 1..=3 {
        restart(&mut site, id, &configuration);
    }
    write(&site.lab.path("haproxy.cfg"), &haproxy_configuration(&site, address));
    site.lab.start_program(&cached("haproxy/usr/sbin/haproxy"), &["-db", "-f", "haproxy.cfg"], "haproxy", &[]);
    eventually("HAProxy listens", || TcpStream::connect(address).ok());
    (site, configuration)
}

fn restart(site: &mut Site, id: u64, configuration: &str) {
    site.kill_controller(id);
    site.run_controller(id, configuration);
    site.link(id);
    at(site, id, &stranger()).until("/readyz", "ok");
}

fn stranger() -> Http {
    Http::new("", ("cookie", String::new()), None)
}

/// Returns a browser's session at one controller, past the proxy.
fn at(site: &Site, id: u64, session: &Http) -> Http {
    Http::new(&format!("http://{}", site.consoles[&id]), session.credential.clone(), None)
}

fn log_out(session: &Http) -> u16 {
    let csrf = Form::open(session, "/events").fields["csrf"].clone();
    session.send("POST", "/logout", &[], &format!("csrf={csrf}")).status
}

fn logs(site: &Site) -> String {
    (1..=3).map(|id| std::fs::read_to_string(site.lab.path(&format!("c{id}.log"))).expect("a log")).collect()
}

#[test]
#[ignore = "needs HAProxy"]
fn logins_and_their_ends_hold_at_every_controller_and_across_restarts() {
    let (mut site, configuration) = behind_haproxy(&free_address(), |_| String::new());
    let links = [1, 1, 1, 1, 1, 1].map(|id| site.link(id));
    let sessions = links.each_ref().map(|link| Http::log_in(link, None));
    let reader = Http::log_in(&site.readers_link(2), None);
    let unused = site.link(3);
    assert_eq!(log_out(&sessions[0]), 303);
    site.must("cert revoke bob.reader --yes");

    for id in 1..=3 {
        restart(&mut site, id, &configuration);
    }
    let used = format!("/login/{}", links[1].split_once("/login/").expect("a link").1);
    for id in 1..=3 {
        let statuses = sessions.each_ref().map(|session| at(&site, id, session).get("/").status);
        assert_eq!(statuses, [401, 200, 200, 200, 200, 200]);
        assert_eq!(at(&site, id, &reader).get("/").status, 401);
        assert_eq!(at(&site, id, &stranger()).send("POST", &used, &[], "").status, 401);
    }
    eventually("the log has the causes", || {
        let log = logs(&site);
        (log.contains("its link: it was used already") && log.contains("bob.reader was revoked")).then_some(())
    });
    assert_eq!(Http::log_in(&unused, None).get("/").status, 200);
}

#[test]
#[ignore = "needs HAProxy"]
fn without_a_quorum_the_address_serves_logins_and_a_logout_reaches_the_others_later() {
    let (mut site, configuration) = behind_haproxy(&free_address(), |_| String::new());
    let early = Http::log_in(&site.link(1), None);
    site.kill_controller(2);
    site.kill_controller(3);
    // HAProxy takes a few checks to notice.
    eventually("only controller 1 is used", || {
        (0..6).all(|_| early.get("/").text.contains("reaches no quorum")).then_some(())
    });
    let late = Http::log_in(&site.link(1), None);
    assert_eq!([log_out(&early), early.get("/").status], [202, 401]);

    site.run_controller(2, &configuration);
    site.link(2);
    at(&site, 2, &early).until("/", "your login has ended");
    assert_eq!(at(&site, 2, &late).get("/").status, 200);
}

#[test]
#[ignore = "needs HAProxy and Chromium"]
fn single_sign_on_gives_roles_by_group_refuses_bad_tokens_and_is_not_needed_for_a_link() {
    let [address, issuer] = [free_address(), free_address()];
    let (mut site, _) = behind_haproxy(&address, |site| {
        let file = site.lab.path("client-secret");
        write(&file, &format!("{CLIENT_SECRET}\n"));
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).expect("a file");
        format!(
            "[console_sso]\nissuer = 'http://{issuer}'\nclient_id = 'quorumfence'\nclient_secret_file = '{}'\n\
             operator_groups = ['ops']\nreader_groups = ['staff']",
            file.display()
        )
    });
    let console = format!("http://{address}/ha");
    let down = Http::new(&console, ("cookie", String::new()), None).until("/sso", "the provider cannot be used");
    assert!(down.status == 502 && down.text.contains("quorumfence console login"), "{down:?}");
    assert_eq!(Http::log_in(&site.link(1), None).get("/").status, 200);

    let script = std::fs::canonicalize("tests/web/provider.mjs").expect("the script").display().to_string();
    let given = json!({"address": issuer, "callback": format!("{console}/sso/callback"), "secret": CLIENT_SECRET});
    let packages = cached("web").display().to_string();
    site.lab.start_program(
        Path::new("node"),
        &[&script, &given.to_string()],
        "provider",
        &[("QUORUMFENCE_TEST_WEB", &packages)],
    );
    eventually("the provider listens", || TcpStream::connect(&issuer).ok());
    let refusals = [
        ("eve", "is in no group that has a role here"),
        ("other-audience", "Invalid audiences"),
        ("other-issuer", "Invalid issuer"),
        ("other-nonce", "Invalid nonce"),
        ("other-key", "Signature verification failed"),
        ("expired", "Expired"),
    ];
    let context = site.lab.path("operator.toml");
    play("signOn", &json!({"console": console, "refusals": refusals, "program": BINARY, "context": context}));
    let log = logs(&site);
    assert!(refusals.iter().all(|(_, cause)| log.contains(cause)) && !log.contains(CLIENT_SECRET), "{log}");
}
