//! Routine work on a busy machine raises no alarm.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::drain::connected;
use crate::site::{PROGRAM, Site, guest, printed, until};

/// The threads beside the test end after this long, even if it has failed.
const DAY_MAX: Duration = Duration::from_secs(500);

/// A notification target that takes every topic.
pub(crate) struct Webhook(Arc<Mutex<Vec<String>>>);

impl Webhook {
    pub(crate) fn of(site: &Site) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        site.run(&format!("notify set chat --protocol slack --url http://{}/", listener.local_addr().unwrap()));
        let received: Arc<Mutex<Vec<String>>> = Arc::default();
        let all = Arc::clone(&received);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(100) {
                let mut request = Vec::new();
                let mut part = [0; 4096];
                while !request.ends_with(b"}") {
                    let Ok(length @ 1..) = stream.read(&mut part) else { break };
                    request.extend(&part[..length]);
                }
                all.lock().unwrap().push(String::from_utf8_lossy(&request).into());
                drop(stream.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"));
            }
        });
        Self(received)
    }

    pub(crate) fn received(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }
}

/// Repeats something until the day is over, and returns what it has found.
fn all_day(
    is_over: &Arc<AtomicBool>,
    once: impl Fn() -> Option<String> + Send + 'static,
) -> thread::JoinHandle<Vec<String>> {
    let is_over = Arc::clone(is_over);
    let began = Instant::now();
    thread::spawn(move || {
        let mut found = Vec::new();
        while !is_over.load(Ordering::Relaxed) && began.elapsed() < DAY_MAX {
            found.extend(once());
        }
        found
    })
}

fn migrate_and_drain(site: &Site) {
    for (from, to) in [(1, 2), (2, 1)].repeat(3) {
        site.sh(from, &format!("virsh migrate --live --persistent --p2p web qemu+tcp://host{to}/system"));
        site.runs_on("web", &[to]);
    }
    let uri = "--uri qemu+tcp://{host}/system";
    // host3 takes no migrations.
    site.run("host maintenance on host3 --reason test");
    site.run(&format!("host drain host1 {uri}"));
    site.run("host maintenance off host3 --reason test");
    site.run("host maintenance off host1 --reason test");
    site.run(&format!("instance move web --to host1 {uri}"));
}

fn reboot_host3(site: &Site) {
    let host = site.host(3);
    let command = std::fs::read_to_string(host.directory().join("command")).unwrap();
    host.set_command("").unwrap();
    site.sh(3, &format!("kill -TERM $(cat {}/command.pid)", host.directory().display()));
    site.says("host list -o json", "agent_stopped");
    host.set_command(&command).unwrap();
    host.reset().unwrap();
    site.wait_for_admission(3);
    site.runs_on("db", &[3]);
}

fn restart_every_daemon(site: &mut Site) {
    for id in site.0.controllers() {
        site.0.kill(id).unwrap();
        site.0.start(id).unwrap();
        until(|| site.attempt("doctor").1, |said| said.matches(", can fence").count() == 9);
    }
    for host in 1..=3 {
        site.configure_agent(host, "");
        site.stop_libvirtd(host);
        site.start_libvirtd(host);
    }
}

#[test]
#[ignore = "needs root, libvirt and QEMU"]
fn migrations_a_drain_a_reboot_and_restarts_fail_no_check_and_send_nothing() {
    let mut site = connected(Site::armed());
    site.run("segment set demo --failure-threshold 3 --check-interval 30s");
    site.start(1, "web", &guest("web", ""));
    site.start(3, "db", &guest("db", ""));
    site.turns_green();
    let webhook = Webhook::of(&site);
    let is_over = Arc::default();
    let busy = [(); 2].map(|()| all_day(&is_over, || None));
    let context = site.0.context();
    let checks = all_day(&is_over, move || {
        thread::sleep(Duration::from_millis(200));
        let (code, said) = printed(Command::new(PROGRAM).args(["status", "--check", "--context"]).arg(&context));
        (code != 0).then_some(said)
    });

    migrate_and_drain(&site);
    reboot_host3(&site);
    restart_every_daemon(&mut site);
    site.says("status", "2 of 2 guests would be recovered");
    is_over.store(true, Ordering::Relaxed);
    busy.into_iter().for_each(|thread| drop(thread.join()));
    let failed = checks.join().unwrap();
    assert!(failed.is_empty(), "{}", failed.join("\n"));

    // Messages arrive in order, so this one shows that none is on its way.
    site.run("disarm --reason last");
    until(|| webhook.received().concat(), |sent| sent.contains("disarmed"));
    assert_eq!(webhook.received().len(), 1, "{:#?}", webhook.received());
}
