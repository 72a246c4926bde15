//! Secret leak scan: logs, database, snapshots, a backup, arguments, environments, CLI output and port responses.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;

use super::town::{CONSOLE_PASSWORD, TestCluster, Verbosity};
use crate::lab::Lab;

/// Files that are there to hold a secret. Nobody but their owner can read them.
const HOLDERS: [&str; 6] = ["ca.key", "node.key", "agent.key", "cluster.key", "operator.toml", "password"];

/// The BMC's own files lie here.
const BMC: &str = "bmc";

/// Where a key of P-256 stands in its file, behind what all such keys begin with.
const SCALAR: std::ops::Range<usize> = 36..68;

/// A secret in one of its spellings.
struct Secret {
    name: String,
    bytes: Vec<u8>,
}

#[test]
#[ignore = "needs ipmi_sim"]
fn no_secret_stands_where_it_does_not_belong() {
    let mut town = TestCluster::build(4, Verbosity::Everything);
    let lab = &town.lab;
    fs::write(lab.path("spare"), "an0ther").expect("it can be written");
    lab.must(&["host", "credentials", "host3", "--user", "spare", "--password-file", "spare"]);
    fs::remove_file(lab.path("spare")).expect("it was written");
    town.recover_next();
    let secrets = planted(&town);
    let mut found = Vec::new();
    let mut look = |place: &str, text: &[u8]| {
        let here = secrets.iter().filter(|secret| holds(text, &secret.bytes));
        found.extend(here.map(|secret| format!("{} in {place}", secret.name)));
    };

    let lab = &town.lab;
    lab.must(&["cluster", "backup", "town.backup"]);
    for words in said(&town) {
        look("the command line", &words);
    }
    for process in &town.processes {
        for file in ["cmdline", "environ"] {
            let path = format!("/proc/{process}/{file}");
            match fs::read(&path) {
                Ok(text) => look(&path, &text),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{path}: nobody else may look either")
                }
            }
        }
    }
    for port in &town.monitoring {
        look("metrics", &scrape(port));
    }
    let files = files(&lab.path(""));
    for file in &files {
        look(&file.display().to_string(), &fs::read(file).unwrap_or_default());
    }
    assert_eq!(found, Vec::<String>::new());

    let names = |part: &str| files.iter().any(|file| file.to_string_lossy().contains(part));
    for part in ["c2/store/rocksdb/", "c2/store/snapshots/", "town.backup", "c2.log", "host2.log"] {
        assert!(names(part), "{part} was not looked into: {files:?}");
    }
}

#[test]
fn a_crash_writes_no_key_to_the_disk() {
    let cores = getrlimit(Resource::Core);
    setrlimit(Resource::Core, Rlimit { current: cores.maximum, ..cores }).expect("everybody may use what it may");
    let mut lab = Lab::empty();
    lab.found();
    let controller = lab.start_controller("c1");
    lab.eventually(&["status"], |ran| ran.code == 0);
    let mut other = Command::new("sleep").arg("60").current_dir(lab.path("")).spawn().expect("it is everywhere");
    kill_process(Pid::from_child(&other), Signal::ABORT).expect("it runs");
    assert!(other.wait().expect("it ends").core_dumped(), "this machine writes no core dumps, so nothing can be shown");
    assert!(Command::new("mkfifo").arg(lab.path("password")).status().expect("it is everywhere").success());
    let command = lab.start(&["host", "credentials", "host1", "--password-file", "password"], "command");
    // It opens once the command reads.
    let _typing = fs::File::create(lab.path("password")).expect("it was made");
    assert!(!lab.signal(command, Signal::ABORT).wait().expect("it ends").core_dumped(), "it is given a password");
    assert!(!lab.signal(controller, Signal::ABORT).wait().expect("it ends").core_dumped());
}

/// Returns every secret that the cluster was given or made, and fails where its holder does not have it.
fn planted(town: &TestCluster) -> Vec<Secret> {
    let mut secrets: Vec<Secret> = [("a BMC's password", "s3cret"), ("a BMC's next password", "an0ther")]
        .into_iter()
        .chain([("a console's password", CONSOLE_PASSWORD)])
        .map(|(name, text)| Secret { name: name.into(), bytes: text.into() })
        .collect();
    for token in &town.tokens {
        let secret = token.trim().rsplit('.').next().expect("a token ends in its secret");
        secrets.push(Secret { name: "a join token".into(), bytes: secret.into() });
    }
    let read = |name: &str| fs::read_to_string(town.lab.path(name)).expect("it was written");
    let cluster_key = read("c1/cluster.key").trim().to_string();
    secrets.push(Secret { name: "the cluster key".into(), bytes: unhex(&cluster_key) });
    secrets.push(Secret { name: "the cluster key".into(), bytes: cluster_key.into() });
    let operator: toml::Table = read("operator.toml").parse().expect("a context");
    let operator = operator["key"].as_str().expect("a key").to_string();
    let keys = ["c1/ca.key", "c1/node.key", "c2/node.key", "host2/agent.key"].map(|name| (name, read(name)));
    for (name, pem) in keys.into_iter().chain([("operator.toml", operator)]) {
        let second_line = pem.lines().nth(2).expect("a key has three lines").to_string();
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
        let scalar = key.secret_der()[SCALAR].to_vec();
        secrets.push(Secret { name: format!("the key of {name}"), bytes: second_line.into() });
        secrets.push(Secret { name: format!("the key of {name}"), bytes: scalar });
    }
    secrets
}

/// Output that users see, errors included.
fn said(town: &TestCluster) -> Vec<Vec<u8>> {
    let token = town.tokens[0].trim();
    let used_up = ["agent", "join", "--token", token, "--controller", "127.0.0.1:1", "--host", "x", "--data-dir", "x"];
    let wrong = ["host", "credentials", "host3", "--user", "admin", "--password-file", "c1/cluster.key"];
    let commands: [&[&str]; 12] = [
        &["status"],
        &["host", "show", "host3"],
        &["instance", "list"],
        &["event", "list"],
        &["explain", "host", "host1"],
        &["token", "list"],
        &["settings", "show"],
        &["fence", "status"],
        &["config", "show", "c1/controller.toml"],
        &["cluster", "backup", "--verify", "town.backup"],
        &used_up,
        &wrong,
    ];
    let formats = ["table", "json"].into_iter();
    let all = formats.flat_map(|format| commands.iter().map(move |command| [&["-o", format][..], command].concat()));
    all.map(|command| {
        let ran = town.lab.run(&command);
        [ran.out, ran.err].concat().into_bytes()
    })
    .collect()
}

fn scrape(port: &str) -> Vec<u8> {
    let mut stream = TcpStream::connect(port).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a time");
    write!(stream, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n").expect("it listens");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("an answer");
    answer
}

/// Returns every file below a directory but the holders of secrets.
fn files(place: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(place).expect("a directory") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
        if path.is_dir() && name != BMC {
            files.extend(self::files(&path));
        } else if path.is_file() && !HOLDERS.contains(&name) {
            files.push(path);
        }
    }
    files
}

fn holds(text: &[u8], secret: &[u8]) -> bool {
    let first = secret[0];
    text.windows(secret.len()).any(|window| window[0] == first && window == secret)
}

fn unhex(text: &str) -> Vec<u8> {
    let digits = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("two digits");
    (0..text.len()).step_by(2).map(digits).collect()
}
