//! Tests of the copy of Nova's list of servers.

use std::cell::Cell;
use std::sync::Mutex;

use quorumfence_machine::{InstanceId, NovaState, Rules, WallMillis};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::super::inventory::{Inventory, Lister, RulesByHost, ServerStatus, WHOLE_LIST_INTERVAL};
use super::super::obstacles::{Obstacle, RETRY_INTERVAL};
use super::host;
use super::troubles::{answer, login, nova_at, question};

const WHOLE: &str = "/v2.1/servers/detail?all_tenants=1&limit=1000";

/// What Nova answers, and which lists of servers it was asked for.
struct Cloud {
    pages: Vec<Vec<Value>>,
    has_cell_down: bool,
    asked: Vec<String>,
}

fn server(number: u8, state: &str, image: &str) -> Value {
    json!({"id": InstanceId([number; 16]), "name": format!("vm{number}"), "image": {"id": image}, "flavor": {"ram": 64},
        "OS-EXT-SRV-ATTR:host": "Cmp-1", "OS-EXT-STS:vm_state": state, "fault": {"message": "No valid\nhost"}})
}

async fn serve(listener: TcpListener, cloud: &Mutex<Cloud>) {
    let address = listener.local_addr().unwrap().to_string();
    let mut open = Vec::new();
    for _ in 0..100 {
        let (mut stream, path) = question(&listener).await;
        let body = match path.split('?').next().unwrap() {
            "/v3/auth/tokens" => login(&address, "compute"),
            "/v2.1/" => json!({"version": {"version": "2.100"}}).to_string(),
            "/v2.1/images/plain" => json!({"image": {}}).to_string(),
            "/v2.1/images/windows" => json!({"image": {"metadata": {"hw_tpm_version": "2.0"}}}).to_string(),
            "/v2.1/os-services" => {
                let id = (!cloud.lock().unwrap().has_cell_down).then_some("1");
                json!({"services": [{"id": id, "host": "Cmp-1"}]}).to_string()
            }
            _ => {
                let mut cloud = cloud.lock().unwrap();
                cloud.asked.push(path.clone());
                let page = cloud.pages.remove(0);
                json!({"servers": page, "servers_links": vec![0; cloud.pages.len()]}).to_string()
            }
        };
        answer(&mut stream, 200, &body).await;
        open.push(stream);
    }
}

#[tokio::test]
async fn after_one_whole_list_only_changes_are_asked_for_and_none_is_lost_while_a_cell_is_down() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut lister = Lister::new(nova_at(&listener.local_addr().unwrap().to_string()).into());
    let cloud = Mutex::new(Cloud { pages: Vec::new(), has_cell_down: false, asked: Vec::new() });
    let shows = |pages, has_cell_down| *cloud.lock().unwrap() = Cloud { pages, has_cell_down, asked: Vec::new() };
    let asked = || cloud.lock().unwrap().asked.clone();
    let (minute, id) = (|count: u64| WallMillis(count * 60_000), |number| InstanceId([number; 16]));
    let play = async {
        shows(vec![vec![server(1, "active", "plain")], vec![server(2, "active", "windows")]], false);
        let first = lister.refresh(&Inventory::new(), RulesByHost::new(), minute(10)).await.unwrap();
        assert_eq!(asked(), [WHOLE.into(), format!("{WHOLE}&marker={}", id(1))]);
        assert_eq!(Vec::from_iter(first.values().map(|row| row.obstacle)), [None, Some(Obstacle::Tpm)]);

        shows(vec![vec![]], true);
        let failure = lister.refresh(&first, RulesByHost::new(), minute(20)).await.unwrap_err();
        assert_eq!(failure, "a cell of Nova is down");
        shows(vec![vec![server(1, "deleted", "plain"), server(3, "error", "plain")]], false);
        let second = lister.refresh(&first, RulesByHost::new(), minute(30)).await.unwrap();
        assert!(asked()[0].contains("&changes-since=1970-01-01T00:08:00"), "{:?}", asked());
        assert_eq!(Vec::from_iter(second.keys().copied()), [id(2), id(3)]);
        assert_eq!((second[&id(3)].status, second[&id(3)].fault.as_str()), (ServerStatus::Error, "No valid host"));

        shows(vec![vec![server(2, "active", "plain")]], false);
        let rules = [(host("cmp-1"), Rules { evacuate_all_instances: false, ..Rules::default() })].into();
        let third = lister.refresh(&second, rules, minute(31)).await.unwrap();
        assert_eq!(asked(), [WHOLE], "other rules need the tags again");
        assert_eq!(Vec::from_iter(third.values().map(|row| row.instance.state)), [NovaState::NotOptedIn]);
    };
    tokio::select! {
        () = play => {}
        () = serve(listener, &cloud) => panic!("too many requests"),
    }
}

/// Serves two servers that never change: one from an image with a vTPM, and one with an encrypted volume.
async fn serve_with_outage(listener: TcpListener, is_down: &Cell<bool>, failed: &Cell<u32>) {
    let address = listener.local_addr().unwrap().to_string();
    let mut open = Vec::new();
    let mut token: Value = serde_json::from_str(&login(&address, "compute")).unwrap();
    let catalog = token["token"]["catalog"].as_array_mut().unwrap();
    catalog.push(json!({"type": "block-storage", "endpoints": catalog[0]["endpoints"]}));
    let mut encrypted = server(2, "active", "plain");
    encrypted["os-extended-volumes:volumes_attached"] = json!([{"id": "secret"}]);
    for _ in 0..100 {
        let (mut stream, path) = question(&listener).await;
        let (status, body) = match path.split('?').next().unwrap() {
            "/v3/auth/tokens" => (200, token.clone()),
            "/v2.1/" => (200, json!({"version": {"version": "2.100"}})),
            "/v2.1/os-services" => (200, json!({"services": []})),
            "/v2.1/servers/detail" if path == WHOLE => {
                (200, json!({"servers": [server(1, "active", "windows"), encrypted]}))
            }
            "/v2.1/servers/detail" => (200, json!({"servers": []})),
            "/v2.1/images/plain" => (200, json!({"image": {}})),
            // The question for changed volumes, which would otherwise count as one for an obstacle.
            "/v2.1/volumes/detail" => (200, json!({"volumes": []})),
            _ if is_down.get() => {
                failed.set(failed.get() + 1);
                (500, json!({}))
            }
            "/v2.1/images/windows" => (200, json!({"image": {"metadata": {"hw_tpm_version": "2.0"}}})),
            "/v2.1/volumes/secret" => (200, json!({"volume": {"id": "secret", "encrypted": true}})),
            other => panic!("unexpected request {other}"),
        };
        answer(&mut stream, status, &body.to_string()).await;
        open.push(stream);
    }
}

async fn skip(time: std::time::Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn an_outage_leaves_obstacles_unknown_until_it_ends_and_a_later_one_does_not_hide_them() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut lister = Lister::new(nova_at(&listener.local_addr().unwrap().to_string()).into());
    let is_down = Cell::new(true);
    let failed = Cell::new(0);
    let play = async {
        let mut refresh =
            async |known: Inventory| lister.refresh(&known, RulesByHost::new(), WallMillis(0)).await.unwrap();
        let first = refresh(Inventory::new()).await;
        let unread = Vec::from_iter(first.values().map(|row| row.unread.as_deref().unwrap()));
        assert!(unread[0].starts_with("its image windows could not"), "{unread:?}");
        assert!(unread[1].starts_with("its volume secret could not"), "{unread:?}");
        let failed_at_first = failed.get();
        let second = refresh(first).await;
        assert_eq!(failed.get(), failed_at_first, "what failed is not asked for at each refresh");

        is_down.set(false);
        skip(RETRY_INTERVAL).await;
        let read = refresh(second).await;
        assert!(read.values().all(|row| row.unread.is_none()));
        let obstacles = Vec::from_iter(read.values().map(|row| row.obstacle));
        assert_eq!(obstacles, [Some(Obstacle::Tpm), Some(Obstacle::Encryption)]);

        is_down.set(true);
        for _ in 0..2 {
            failed.set(0);
            skip(WHOLE_LIST_INTERVAL).await;
            assert_eq!(refresh(read.clone()).await, read);
            assert!(failed.get() > 0, "a whole list asks again");
        }
    };
    tokio::select! {
        () = play => {}
        () = serve_with_outage(listener, &is_down, &failed) => panic!("too many requests"),
    }
}
