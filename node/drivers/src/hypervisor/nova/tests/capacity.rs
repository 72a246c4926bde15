//! Tests of the forecast's questions, for answers that a real cloud cannot be made to give.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorumfence_machine::InstanceId;
use quorumfence_machine::protection::cloud::{CloudAnswers, ServerKind, ServerNeeds};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::super::capacity::{Answers, Inquirer};
use super::super::inventory::{ServerDetail, ServerDetails};
use super::host;
use super::troubles::{answer, nova_at, question};

fn kind() -> Arc<ServerKind> {
    Arc::new(ServerKind { resources: [("MEMORY_MB".into(), 64), ("VGPU".into(), 1)].into(), ..ServerKind::default() })
}

/// Placement gives the answer that is set. Its questions are counted.
async fn serve(listener: TcpListener, placement: &Mutex<(u16, Value, usize)>) {
    let address = listener.local_addr().unwrap();
    let entry = |kind, path| json!({"type": kind, "endpoints": [{"interface": "public", "url": format!("http://{address}{path}")}]});
    let mut open = Vec::new();
    for _ in 0..100 {
        let (mut stream, path) = question(&listener).await;
        let (status, body) = match path.split('?').next().unwrap() {
            "/v3/auth/tokens" => {
                (201, json!({"token": {"catalog": [entry("compute", "/v2.1"), entry("placement", "/placement")]}}))
            }
            "/v2.1/" => (200, json!({"version": {"version": "2.100"}})),
            "/v2.1/os-services" => {
                (200, json!({"services": [{"host": "ctl", "binary": "nova-conductor", "state": "up"}]}))
            }
            "/v2.1/os-hypervisors/detail" => {
                (200, json!({"hypervisors": [{"id": "root", "service": {"host": "Cmp-2"}}]}))
            }
            "/v2.1/os-server-groups" => (200, json!({"server_groups": []})),
            "/v2.1/os-aggregates" => (200, json!({"aggregates": []})),
            _ => {
                let mut placement = placement.lock().unwrap();
                placement.2 += 1;
                (placement.0, placement.1.clone())
            }
        };
        answer(&mut stream, status, &body.to_string()).await;
        open.push(stream);
    }
}

async fn ask_all_that_are_due(inquirer: &mut Inquirer, servers: &ServerDetails) -> Answers {
    let mut last = Answers::default();
    while let Some(answers) = inquirer.ask_next(servers).await {
        last = answers;
    }
    last
}

async fn pass(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

fn failures(answers: &CloudAnswers) -> Vec<(&str, bool)> {
    answers.failures.iter().map(|failure| (failure.service, failure.is_refusal)).collect()
}

#[tokio::test]
async fn a_kind_is_asked_about_once_and_its_answer_outlasts_failures_for_five_minutes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut inquirer = Inquirer::new(nova_at(&listener.local_addr().unwrap().to_string()).into());
    let summaries = json!({"provider_summaries": {
        "root": {"resources": {"MEMORY_MB": {"capacity": 1500, "used": 1000}}, "root_provider_uuid": "root"},
        "card": {"resources": {"VGPU": {"capacity": 4, "used": 1}}, "root_provider_uuid": "root"},
    }});
    let placement = Mutex::new((200, summaries, 0));
    let detail =
        Arc::new(ServerDetail { needs: ServerNeeds { kind: kind(), ..Default::default() }, ..Default::default() });
    let servers = ServerDetails::from_iter((0..100).map(|number| (InstanceId([number; 16]), Arc::clone(&detail))));
    let play = async {
        let first = ask_all_that_are_due(&mut inquirer, &servers).await.current();
        assert_eq!(*first.candidates[&kind()], [(host("cmp-2"), vec![500, 3])].into());
        assert_eq!(
            (placement.lock().unwrap().2, &first.services.as_ref().unwrap().missing),
            (1, &vec!["nova-scheduler"])
        );

        for (status, is_refusal) in [(200, false), (503, false), (401, true)] {
            *placement.lock().unwrap() = (status, json!({"provider_summaries": {}}), 0);
            pass(30).await;
            let later = ask_all_that_are_due(&mut inquirer, &servers).await.current();
            assert_eq!((failures(&later), &later.candidates), (vec![("Placement", is_refusal)], &first.candidates));
        }
        pass(211).await;
        assert!(ask_all_that_are_due(&mut inquirer, &servers).await.current().candidates.is_empty());
    };
    tokio::select! {
        () = play => {}
        () = serve(listener, &placement) => panic!("too many requests"),
    }
}
