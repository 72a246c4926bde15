//! The first day of a site: protecting many guests, the console's certificate, and a bug report.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use crate::http::{Http, eventually};
use crate::lab::write;
use crate::site::{Site, own_ip, words};

/// Returns a site whose host2 also has the unprotected guests `mail` and `scratch`. The latter has a local disk.
fn with_unprotected_guests() -> Site {
    let guest = |name: &str, devices: &str| {
        format!(
            "<domain type='test'><name>{name}</name><memory>65536</memory><os><type>hvm</type></os>\
             <devices>{devices}</devices></domain>"
        )
    };
    let disk = "<disk><source file='/var/lib/libvirt/images/scratch.img'/><target dev='vda'/></disk>";
    let mut site = Site::start(1);
    site.add_hosts_with(&[guest("mail", ""), guest("scratch", disk)].concat());
    site.enrol(&[1, 2, 3]);
    site.lab.eventually(&words("instance list"), |ran| ran.out.contains("scratch"));
    site
}

fn is_protected(site: &Site, guest: &str) -> bool {
    site.lab.items(&["instance", "show", guest])[0]["haEnabled"].as_bool().expect("a guest says whether it is")
}

#[test]
#[ignore = "needs ipmi_sim"]
fn one_command_protects_many_guests_and_names_those_that_would_stay_down() {
    let site = with_unprotected_guests();
    site.must("arm --reason test --despite test-driver");
    assert_eq!(site.lab.run(&words("instance set mail scrtach --protection on")).code, 3);
    assert!(!is_protected(&site, "mail"), "a mistyped name changes nothing");

    let answer = site.must("instance set mail scratch --protection on");
    let warned: Vec<&str> = answer.lines().filter(|line| line.contains("NOT be recovered")).collect();
    assert!(warned.len() == 1 && warned[0].contains("scratch"), "{answer}");
    assert!(is_protected(&site, "mail") && is_protected(&site, "scratch"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_segment_protects_all_its_guests_except_those_that_opt_out() {
    let site = with_unprotected_guests();
    site.must("instance set scratch --protection off");
    site.must("segment set rack --protect-all on");
    eventually("mail is protected", || is_protected(&site, "mail").then_some(()));
    assert!(!is_protected(&site, "scratch"));
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_bug_report_has_the_answer_to_each_question_and_no_secret() {
    let site = Site::armed(1);
    write(&site.lab.path("url"), &format!("http://{}:9/hooks/t0ken\n", own_ip()));
    site.must("notify set chat --protocol slack --url-file url");
    let report = site.must("bug-report");
    for section in report.split("===== ").filter(|section| section.starts_with("quorumfence ")) {
        assert!(!section.contains("\nerror: "), "{section}");
    }
    for wanted in [env!("CARGO_PKG_VERSION"), "armed: test", "fence test host3", "firmware 9.08"] {
        assert!(report.contains(wanted), "{wanted} is missing in {report}");
    }
    assert!(!report.contains("s3cret") && !report.contains("t0ken"), "{report}");
}

#[test]
fn a_console_without_a_certificate_gets_one_from_the_clusters_ca() {
    let mut site = Site::start(1);
    site.kill_controller(1);
    // Only a loopback IP address is served without HTTPS.
    let free = TcpListener::bind("localhost:0").and_then(|listener| listener.local_addr()).expect("a free port");
    site.consoles.insert(1, format!("localhost:{}", free.port()));
    site.run_controller(1, "");
    let authority = std::fs::read_to_string(site.lab.path("c1/ca.pem")).expect("the cluster has a CA");
    let session = Http::log_in(&site.link(1), Some(&authority));
    assert!(session.base.starts_with("https://localhost:"), "{session:?}");
    assert_eq!(session.get("/").status, 200);
}

/// Writes a certificate and its key, and returns the configuration that names them.
pub(crate) fn write_certificate(site: &Site) -> String {
    let own = rcgen::generate_simple_self_signed([own_ip()]).expect("a certificate");
    write(&site.lab.path("console.pem"), &own.cert.pem());
    write(&site.lab.path("console.key"), &own.signing_key.serialize_pem());
    std::fs::set_permissions(site.lab.path("console.key"), PermissionsExt::from_mode(0o600)).expect("a file");
    let [certificate, key] = ["console.pem", "console.key"].map(|file| site.lab.path(file).display().to_string());
    format!("console_certificate = '{certificate}'\nconsole_key = '{key}'\n")
}

#[test]
fn a_console_whose_certificate_is_missing_is_named_by_validate_and_by_doctor() {
    let mut site = Site::start(1);
    let config = write_certificate(&site);
    std::fs::rename(site.lab.path("console.pem"), site.lab.path("away.pem")).expect("a file");
    site.kill_controller(1);
    site.run_controller(1, &config);

    let refused = site.lab.run(&words("config validate c1/controller.toml"));
    assert!(refused.code == 2 && refused.err.contains("console.pem"), "{refused:?}");
    let named = "controller-1 does not serve the console";
    site.lab.eventually(&["doctor"], |ran| ran.out.contains(named) && ran.out.contains("console.pem"));

    std::fs::rename(site.lab.path("away.pem"), site.lab.path("console.pem")).expect("a file");
    site.must("config validate c1/controller.toml");
    site.lab.eventually(&["doctor"], |ran| !ran.out.is_empty() && !ran.out.contains(named));
}

/// These tests run in a lane, not in the gate.
mod slow {
    use std::process::Command;

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn validate_refuses_a_key_that_only_root_can_read() {
        let mut site = Site::start(1);
        site.kill_controller(1);
        let config = format!("console_listen = '127.0.0.1:7422'\n{}", write_certificate(&site));
        write(&site.lab.path("c1/controller.d/console.toml"), &config);
        std::fs::set_permissions(site.lab.path(""), PermissionsExt::from_mode(0o755)).expect("a directory");
        let give_away = |name: &str| {
            let changed = Command::new("chown").args(["--recursive", "nobody"]).arg(site.lab.path(name)).status();
            assert!(changed.expect("chown runs").success());
        };
        give_away("c1");

        let refused = site.lab.run(&words("config validate c1/controller.toml"));
        assert!(refused.code == 2 && refused.err.contains("console.key"), "{refused:?}");
        assert!(refused.err.contains("read as the controller's user"), "{refused:?}");
        give_away("console.key");
        site.must("config validate c1/controller.toml");
    }
}
