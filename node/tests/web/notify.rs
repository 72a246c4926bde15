//! Notifications, received by an HTTP server of the test and by aiosmtpd.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use hmac::{Hmac, Mac};
use serde_json::{Value, json};

use crate::http::{Http, eventually};
use crate::lab::{free_address, write};
use crate::site::{GUEST, Site, own_ip, words};

const KEY: &str = "a signing key of the test";

/// Accepted requests: the signature header and the body.
type Received = Arc<Mutex<Vec<(String, String)>>>;

struct Receiver {
    url: String,
    received: Received,
    is_failing: Arc<AtomicBool>,
}

impl Receiver {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/hidden-path", listener.local_addr().expect("an address"));
        let (received, is_failing) = (Received::default(), Arc::new(AtomicBool::new(false)));
        let (all, fails) = (Arc::clone(&received), Arc::clone(&is_failing));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(1000) {
                let Some(request) = read(&stream) else { continue };
                let fails = fails.load(Ordering::SeqCst);
                all.lock().expect("a lock").extend((!fails).then_some(request));
                drop(write!(
                    stream,
                    "HTTP/1.1 {} -\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
                    if fails { 503 } else { 200 }
                ));
            }
        });
        Self { url, received, is_failing }
    }

    /// Waits for a request with this text, and returns all so far.
    fn until(&self, text: &str) -> Vec<(String, String)> {
        let has = |all: &Vec<(String, String)>| all.iter().any(|(_, body)| body.contains(text));
        eventually(&format!("{text} is received"), || Some(self.received.lock().expect("a lock").clone()).filter(has))
    }
}

fn read(stream: &TcpStream) -> Option<(String, String)> {
    let mut reader = BufReader::new(stream);
    let head = Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
    let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
    let mut body = vec![0; header("content-length: ")?.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    Some((header("quorumfence-signature: ").unwrap_or_default().into(), String::from_utf8(body).ok()?))
}

/// Starts an SMTP server that requires STARTTLS and keeps its mail in `mail/new`, and returns its address.
fn start_smtp(site: &mut Site) -> String {
    let own = rcgen::generate_simple_self_signed([own_ip()]).expect("a certificate");
    write(&site.lab.path("smtp.pem"), &own.cert.pem());
    write(&site.lab.path("smtp.key"), &own.signing_key.serialize_pem());
    let address = free_address();
    let line =
        format!("-m aiosmtpd -n -l {address} --tlscert smtp.pem --tlskey smtp.key -c aiosmtpd.handlers.Mailbox mail");
    site.lab.start_program(Path::new("/usr/bin/python3"), &words(&line), "smtp", &[]);
    eventually("aiosmtpd listens", || TcpStream::connect(&address).ok());
    address
}

fn mail(site: &Site) -> String {
    let files = std::fs::read_dir(site.lab.path("mail/new")).into_iter().flatten().flatten();
    files.map(|file| std::fs::read_to_string(file.path()).expect("a mail")).collect()
}

#[test]
fn every_protocol_is_tested_and_no_secret_is_shown() {
    let mut site = Site::start(1);
    let (hook, smtp) = (Receiver::start(), start_smtp(&mut site));
    write(&site.lab.path("key"), &format!("\u{feff}{KEY}\r\n"));
    site.must(&format!("notify set hook --protocol webhook --url {} --secret-file key", hook.url));
    assert_eq!(site.must("notify test hook"), "controller-1: accepted\n");
    let (header, body) = hook.until("dev.quorumfence.test").remove(0);
    let (time, signature) = header.trim_start_matches("t=").split_once(",sha256=").expect("a signature");
    let mac =
        Hmac::<sha2::Sha256>::new_from_slice(KEY.as_bytes()).expect("a key").chain_update(format!("{time}.{body}"));
    assert_eq!(signature, hex::encode(mac.finalize().into_bytes()));

    let by_mail = format!(
        "notify set ops --protocol mail --url smtp+starttls://{smtp} --from ha@example.org --to ops@example.org"
    );
    site.must(&by_mail);
    let untrusted = site.lab.run(&words("notify test ops"));
    assert!(untrusted.code == 1 && untrusted.out.contains("certificate"), "{untrusted:?}");
    site.must(&format!("{by_mail} --ca-file smtp.pem"));
    site.must("notify test ops");
    assert!(mail(&site).contains("Subject: [quorumfence lab] test"), "{}", mail(&site));

    hook.is_failing.store(true, Ordering::SeqCst);
    let failed = site.lab.run(&words("notify test hook"));
    assert!(failed.code == 1 && failed.out.contains("it answered 503"), "{failed:?}");
    let page = Http::log_in(&site.link(1), None).get("/settings").text;
    let shown = [failed.out, page, site.must("notify list -o json"), site.must("event list -o json")].concat();
    assert!(!shown.contains("hidden-path") && !shown.contains(KEY), "{shown}");
    for (rest, cause) in [
        ("webhook --url ftp://a --secret-file key", "https://"),
        ("webhook --url http://a --secret-file password", "16 bytes"),
        ("slack --url http://a --topic host.dwon", "choose from"),
        ("mail --url smtp://a --from a@b --to c@d --user u --secret-file key", "in clear"),
        ("mail --url smtp://a --from a@b --to nobody", "no mail address"),
    ] {
        let ran = site.lab.run(&words(&format!("notify set bad --protocol {rest}")));
        assert!(ran.code == 2 && ran.err.contains(cause), "{ran:?}");
    }
}

#[test]
#[ignore = "needs ipmi_sim"]
fn a_failure_reaches_every_receiver_across_an_outage_and_a_change_of_leader() {
    let mut site = Site::armed(3);
    let (hook, chat, smtp) = (Receiver::start(), Receiver::start(), start_smtp(&mut site));
    let hung = TcpListener::bind("127.0.0.1:0").expect("a port");
    write(&site.lab.path("key"), KEY);
    site.must(&format!("notify set hook --protocol webhook --url {} --secret-file key", hook.url));
    site.must(&format!("notify set chat --protocol slack --url {} --topic instance.evacuated,person.needed", chat.url));
    site.must(&format!("notify set hung --protocol slack --url http://{}", hung.local_addr().expect("an address")));
    let server = format!("--url smtp+starttls://{smtp} --ca-file smtp.pem");
    site.must(&format!("notify set ops --protocol mail {server} --from ha@example.org --to ops@example.org"));
    hook.is_failing.store(true, Ordering::SeqCst);

    site.cut_power(2);
    let said = chat.until("instance.evacuated").remove(0).1;
    assert!(said.contains("&lt;script&gt;") && !said.contains("@here") && !said.contains("host.down"), "{said}");
    eventually("the mail comes", || mail(&site).contains("host.fenced: host host2 fenced").then_some(()));
    let list = words("notify list --columns name,pending,failure");
    let lines = site.lab.eventually(&list, |ran| ran.out.contains("503") && ran.out.contains("chat  0")).out;
    assert!(lines.contains("hook  3"), "{lines}");

    site.kill_controller(site.leader());
    hook.is_failing.store(false, Ordering::SeqCst);
    let events =
        hook.until("instance.evacuated").into_iter().map(|(_, body)| serde_json::from_str(&body).expect("JSON"));
    let events: Vec<Value> = events.collect();
    let types = Vec::from_iter(events.iter().map(|event| event["type"].as_str().expect("a type")));
    assert_eq!(
        types,
        ["dev.quorumfence.host.down", "dev.quorumfence.host.fenced", "dev.quorumfence.instance.evacuated"]
    );
    assert_eq!([&events[2]["specversion"], &events[2]["data"]["instanceName"]], [&json!("1.0"), &json!(GUEST)]);

    // No event says that this fence is held back.
    site.must("disarm --reason test");
    site.cut_power(1);
    let said = chat.until("person.needed");
    assert!(said.len() == 2 && said[1].1.contains("host1"), "{said:?}");
}
