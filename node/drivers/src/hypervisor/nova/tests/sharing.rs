//! Tests of batched evacuation polling.

use std::sync::Arc;
use std::time::Duration;

use quorumfence_machine::{Doubt, Ending, Outcome};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::troubles::{answer, login, nova_at, question};
use super::{ID, host, work};
use crate::hypervisor::nova::Nova;
use crate::order::{EvacuationStatus, Evacuator};

const OF_HOST: &str = "source_compute=CMP-1";

/// A mock Nova whose evacuation requests the test answers.
struct Bench {
    nova: Arc<Nova>,
    asked: mpsc::Receiver<(TcpStream, String)>,
    looks: JoinSet<Outcome<EvacuationStatus>>,
    _server: JoinSet<()>,
}

impl Bench {
    async fn open() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (nova, (lists, asked), mut server) = (Arc::new(nova_at(&address)), mpsc::channel(8), JoinSet::new());
        server.spawn(async move {
            let mut open = Vec::new();
            loop {
                let (mut stream, path) = question(&listener).await;
                let body = match path.split('?').next().unwrap() {
                    "/v2.1/os-migrations" => {
                        lists.send((stream, path)).await.unwrap();
                        continue;
                    }
                    "/v2.1/os-services" => r#"{"services": [{"id": "1", "host": "CMP-1"}]}"#.into(),
                    "/v2.1/" => r#"{"version": {"version": "2.100"}}"#.into(),
                    _ => login(&address, "compute"),
                };
                answer(&mut stream, 200, &body).await;
                open.push(stream);
            }
        });
        Self { nova, asked, looks: JoinSet::new(), _server: server }
    }

    fn poll(&mut self) {
        let nova = Arc::clone(&self.nova);
        self.looks.spawn(async move { nova.poll(&work(), Duration::from_secs(60)).await });
    }

    /// Accepts the next request, which MUST be for these evacuations.
    async fn asks(&mut self, filter: &str) -> TcpStream {
        let (stream, path) = self.asked.recv().await.unwrap();
        assert_eq!(path, format!("/v2.1/os-migrations?migration_type=evacuation&{filter}&limit=1000"));
        stream
    }
}

async fn says_done(stream: &mut TcpStream, to: &str) -> Outcome<EvacuationStatus> {
    let row = format!(r#""instance_uuid": "{ID}", "source_compute": "CMP-1", "dest_compute": "{to}""#);
    answer(stream, 200, &format!(r#"{{"migrations": [{{"id": 8, "status": "done", {row}}}]}}"#)).await;
    Outcome::Observed(EvacuationStatus::Ended(Ending::On(host(to))))
}

#[tokio::test]
async fn looks_that_wait_share_the_next_list_and_never_one_that_was_asked_for_before_them() {
    let mut bench = Bench::open().await;
    bench.poll();
    let mut first = bench.asks(OF_HOST).await;
    (0..7).for_each(|_| bench.poll());
    tokio::task::yield_now().await;
    let early = says_done(&mut first, "early").await;
    let late = says_done(&mut bench.asks(OF_HOST).await, "late").await;
    assert_eq!(bench.looks.join_all().await, [vec![early], vec![late; 7]].concat());
}

#[tokio::test]
async fn where_the_list_does_not_come_each_asks_for_its_own_instance() {
    let mut bench = Bench::open().await;
    bench.poll();
    let _unanswered = bench.asks(OF_HOST).await;
    for to in ["first", "next"] {
        let to_outcome = says_done(&mut bench.asks(&format!("instance_uuid={ID}")).await, to).await;
        assert_eq!(bench.looks.join_next().await.unwrap().unwrap(), to_outcome);
        bench.poll();
    }
}

#[tokio::test]
async fn where_no_list_can_be_had_nobody_is_taken_for_untouched() {
    let mut bench = Bench::open().await;
    bench.poll();
    for filter in [OF_HOST.into(), format!("instance_uuid={ID}")] {
        answer(&mut bench.asks(&filter).await, 500, "{}").await;
    }
    assert_eq!(bench.looks.join_all().await, [Outcome::Unknown(Doubt::Busy)]);
}
