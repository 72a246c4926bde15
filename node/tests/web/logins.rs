//! Logins beside other sites' cookies, for a screen on a wall, and through providers with habits of their own.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use reqwest::Url;
use serde_json::{Value, json};

use crate::http::{Answer, Http, eventually};
use crate::lab::{free_address, write};
use crate::site::{Site, words};

fn cookie(answer: &Answer) -> &str {
    answer.header("set-cookie").split(';').next().expect("a cookie")
}

#[test]
fn a_neighbours_cookie_in_utf_8_changes_nothing() {
    let site = Site::start(1);
    let mut session = Http::log_in(&site.link(1), None);
    session.credential.1.insert_str(0, "name=Jürgen; ");
    assert_eq!(session.get("/").status, 200);
}

#[test]
fn a_login_for_a_wall_lasts_for_weeks_changes_nothing_and_ends_with_its_users_certificate() {
    let site = Site::start(1);
    site.readers_link(1);
    let link = site.must("console login --read-only-for 30d");
    let answer = Http::new(link.trim(), ("cookie", String::new()), None).send("POST", "", &[], "");
    assert!(answer.header("set-cookie").ends_with("Max-Age=2592000"), "{answer:?}");
    let wall = Http::new(&format!("http://{}", site.consoles[&1]), ("cookie", cookie(&answer).into()), None);
    assert_eq!(["/", "/readiness", "/cluster/disarm"].map(|path| wall.get(path).status), [200, 200, 403]);
    assert!(site.lab.run(&words("console login --read-only-for 91d")).err.contains("at most 90 days"));

    let bobs = Http::log_in(&site.must("console login --read-only-for 30d --context bob.toml"), None);
    site.must("cert revoke bob.reader --yes");
    assert_eq!(bobs.get("/").status, 401);
}

/// Asks for a page without a login, and signs on with these claims, while another tab begins a login too.
fn sign_on(visitor: &Http, page: &str, mut claims: Value) -> Answer {
    let wanted = visitor.get(page);
    let begun = eventually("the provider answers", || Some(visitor.get("/sso")).filter(|answer| answer.status == 303));
    let asked: BTreeMap<_, _> =
        Url::parse(begun.header("location")).expect("a URL").query_pairs().into_owned().collect();
    let other_tab = Http::new(&visitor.base, ("cookie", cookie(&begun).into()), None).get("/sso");
    claims["nonce"] = json!(asked["nonce"]);
    let answer = [("state", asked["state"].clone()), ("code", claims.to_string())];
    let back = Url::parse_with_params(&asked["redirect_uri"], answer).expect("a URL");
    Http::new(back.as_str(), ("cookie", format!("{}; {}", cookie(&wanted), cookie(&other_tab))), None).get("")
}

/// These tests run in a lane, not in the gate.
mod slow {
    use super::*;

    #[test]
    #[ignore = "needs Node.js"]
    fn each_habit_of_a_provider_has_its_result_and_a_login_leads_to_the_page_that_was_wanted() {
        let mut site = Site::start(1);
        let issuer = free_address();
        let script = std::fs::canonicalize("tests/web/habits.mjs").expect("the script").display().to_string();
        site.lab.start_program(Path::new("node"), &[&script, &issuer], "provider", &[]);
        let secret = site.lab.path("secret");
        write(&secret, "secret");
        std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).expect("a file");
        site.kill_controller(1);
        let table = format!("issuer = 'http://{issuer}'\nclient_id = 'qf'\nclient_secret_file = {secret:?}");
        site.run_controller(1, &format!("[console_sso]\n{table}\noperator_groups = ['ops']"));
        site.link(1);
        let visitor = Http::new(&format!("http://{}", site.consoles[&1]), ("cookie", String::new()), None);

        for (page, claims, target) in [
            ("/hosts?name=a", json!({"groups": ["ops"], "aud": ["qf", "4711"], "azp": "qf"}), "/hosts?name=a"),
            ("//other.example", json!({"groups": {"ops": {"42": "example.org"}}}), "/"),
        ] {
            let answer = sign_on(&visitor, page, claims);
            assert_eq!(answer.header("location"), target, "{answer:?}");
        }
        for (claims, cause) in [
            (json!({"groups": ["ops"], "aud": ["qf", "4711"], "azp": "4711"}), "several audiences"),
            (json!({"groups": ["ops"], "aud": ["4711"], "azp": "qf"}), "Invalid audiences"),
            (json!({"groups": {"ops": false}}), "in no group"),
            (json!({"groups": ["/ops"]}), "in no group"),
            (json!({"_claim_names": {"groups": "elsewhere"}}), "because they are too many"),
        ] {
            let answer = sign_on(&visitor, "/", claims);
            assert!(answer.status == 403 && answer.text.contains(cause), "{answer:?}");
        }
        assert!(std::fs::read_to_string(site.lab.path("c1.log")).expect("a log").contains("/ops"));
    }
}
