//! Measures what it costs three controllers to know 20,000 servers of a Nova that answers at once.
#![expect(clippy::unwrap_used, reason = "a benchmark that cannot go on should stop")]
#![expect(clippy::disallowed_methods, reason = "real processes run by the real clock")]
#![expect(clippy::print_stdout, reason = "the figures are its output")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorumfence_node_demo::controllers::{Controllers, Site};
use quorumfence_node_server::config::Profile;
use serde_json::{Value, json};

const SERVERS: usize = 20_000;
const HOSTS: usize = 1000;
const FLAVORS: usize = 60;
const PAGE: usize = 1000;
const IDLE: Duration = Duration::from_secs(300);

static REQUESTS: AtomicUsize = AtomicUsize::new(0);
static PLACEMENT_REQUESTS: AtomicUsize = AtomicUsize::new(0);
static ROWS: AtomicUsize = AtomicUsize::new(0);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let program = Path::new(env!("CARGO_BIN_EXE_quorumfence"));
    let mut controllers = Controllers::open(program, Profile::Default, Site::Laboratory).await.unwrap();
    connect(&mut controllers, start_nova()).await;
    let before = memory_mib(&controllers);
    controllers.operate(&["segment", "create", "north", "--instances", "nova"]).await.unwrap();
    let began = Instant::now();
    while status(&controllers).await["instances"] != SERVERS {
        assert!(began.elapsed() < IDLE, "the servers are not listed: {}", status(&controllers).await["servers"]);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    println!("known after {:.1?}", began.elapsed());
    tokio::time::sleep(IDLE / 2).await;
    println!("until then: {} requests, {} rows", REQUESTS.swap(0, Ordering::SeqCst), ROWS.swap(0, Ordering::SeqCst));

    let applied = status(&controllers).await["applied"].as_u64().unwrap();
    PLACEMENT_REQUESTS.store(0, Ordering::SeqCst);
    tokio::time::sleep(IDLE).await;
    let entries = status(&controllers).await["applied"].as_u64().unwrap() - applied;
    println!("in {IDLE:?} without a change: {REQUESTS:?} requests, {ROWS:?} rows, {entries} log entries");
    let rounds = PLACEMENT_REQUESTS.load(Ordering::SeqCst) as f64 / (FLAVORS * controllers.ids().len()) as f64;
    println!("each controller asked about each of {FLAVORS} flavors {rounds:.1} times");
    println!("memory of each controller: {before:?} MiB before, {:?} MiB now", memory_mib(&controllers));
    for command in [&["status"][..], &["instance", "list"]] {
        let began = Instant::now();
        controllers.operate(command).await.unwrap();
        println!("{}: {:.2?}", command.join(" "), began.elapsed());
    }
    println!("after those: {:?} MiB", memory_mib(&controllers));
}

async fn status(controllers: &Controllers) -> Value {
    let printed = controllers.operate(&["status", "-o", "json"]).await.unwrap();
    serde_json::from_str::<Value>(&printed).unwrap()["items"][0].take()
}

async fn connect(controllers: &mut Controllers, nova: SocketAddr) {
    let clouds = controllers.context().with_file_name("clouds.yaml");
    let auth = json!({"auth_url": format!("http://{nova}/v3"), "application_credential_id": "a", "application_credential_secret": "b"});
    std::fs::write(
        &clouds,
        json!({"clouds": {"north": {"auth_type": "v3applicationcredential", "auth": auth}}}).to_string(),
    )
    .unwrap();
    std::fs::set_permissions(&clouds, std::fs::Permissions::from_mode(0o600)).unwrap();
    for id in controllers.ids() {
        let drop_ins = controllers.context().with_file_name(format!("{id}/controller.d"));
        std::fs::create_dir_all(&drop_ins).unwrap();
        std::fs::write(drop_ins.join("openstack.toml"), format!("[openstack]\nclouds = '{}'\n", clouds.display()))
            .unwrap();
        controllers.kill(id);
        controllers.start(id).await.unwrap();
    }
    status(controllers).await;
}

fn memory_mib(controllers: &Controllers) -> Vec<u64> {
    let of = |process: u32| {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        status.split("RssAnon:").nth(1).unwrap().split_whitespace().next().unwrap().parse::<u64>().unwrap() / 1024
    };
    controllers.ids().into_iter().map(|id| of(controllers.process(id).unwrap())).collect()
}

/// Serves as much of Keystone, Nova and Placement as the list and the forecast need, until this process ends.
fn start_nova() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        listener.incoming().take(100_000).flatten().for_each(|stream| drop(serve(stream, address)))
    });
    address
}

fn serve(stream: TcpStream, address: SocketAddr) -> std::io::Result<()> {
    let mut reader = BufReader::new(&stream);
    let head = Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    REQUESTS.fetch_add(1, Ordering::SeqCst);
    let body = answer(head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default(), address).to_string();
    let head =
        format!("HTTP/1.1 200 OK\r\nX-Subject-Token: t\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
    (&stream).write_all((head + &body).as_bytes())
}

fn answer(path: &str, address: SocketAddr) -> Value {
    if path.starts_with("/v3") {
        let entry = |kind, root| json!({"type": kind, "endpoints": [{"interface": "public", "url": format!("http://{address}{root}")}]});
        json!({"token": {"user": {"name": "admin"}, "catalog": [entry("compute", "/v2.1"), entry("placement", "/placement")]}})
    } else if path.contains("os-services") {
        let service =
            |binary, host| json!({"id": "1", "binary": binary, "host": host, "state": "up", "status": "enabled"});
        let mut all = Vec::from_iter((0..HOSTS).map(|host| service("nova-compute", format!("compute-{host}"))));
        if !path.contains("binary") {
            all.extend(["nova-conductor", "nova-scheduler"].map(|binary| service(binary, "control".into())));
        }
        json!({"services": all})
    } else if path.contains("os-hypervisors") {
        let row = |host: usize| json!({"id": host.to_string(), "service": {"host": format!("compute-{host}")}});
        json!({"hypervisors": Vec::from_iter((0..HOSTS).map(row))})
    } else if path.contains("allocation_candidates") {
        PLACEMENT_REQUESTS.fetch_add(1, Ordering::SeqCst);
        let usage = json!({"capacity": 500_000, "used": 100_000});
        let summary = |host: usize| (host.to_string(), json!({"resources": {"MEMORY_MB": usage, "VCPU": usage}}));
        json!({"provider_summaries": Value::from_iter((0..HOSTS).map(summary))})
    } else if path.contains("os-server-groups") || path.contains("os-aggregates") {
        json!({"server_groups": [], "aggregates": []})
    } else if path.contains("/servers/detail") {
        let first = path.split_once("marker=").map_or(0, |(_, id)| id[24..].parse::<usize>().unwrap() + 1);
        let end = if path.contains("changes-since") { 0 } else { SERVERS.min(first + PAGE) };
        ROWS.fetch_add(end - first, Ordering::SeqCst);
        json!({"servers": Vec::from_iter((first..end).map(server)), "servers_links": vec![0; usize::from((1..SERVERS).contains(&end))]})
    } else if path.contains("/images/") {
        json!({"image": {}})
    } else {
        json!({"version": {"version": "2.100"}})
    }
}

/// With the fields that are not read, a row has about the 3 KB of a real one.
fn server(number: usize) -> Value {
    json!({
        "id": format!("00000000-0000-0000-0000-{number:012}"),
        "name": format!("application-server-{number}.project.example.org"),
        "image": {"id": format!("image-{}", number % 20)},
        "flavor": {"ram": 512 * (1 + number % FLAVORS), "vcpus": 2, "extra_specs": {"hw:cpu_policy": "shared", "hw_rng:allowed": "true"}},
        "metadata": {"HA_Enabled": "True", "owner": "a team", "role": "application"},
        "OS-EXT-SRV-ATTR:host": format!("compute-{}", number % HOSTS),
        "OS-EXT-STS:vm_state": "active",
        "description": "x".repeat(2700),
    })
}
