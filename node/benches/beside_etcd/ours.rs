//! Three controllers on loopback.

use std::path::Path;
use std::time::Duration;

use quorumfence_machine::ControllerId;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_demo::bench::commits::{Commits, Footprint};
use quorumfence_node_demo::controllers::{Controllers, Site};
use quorumfence_node_pki::operator::Context;
use quorumfence_node_server::config::Profile;
use quorumfence_proto::pb;

use crate::{Group, REQUEST_TIMEOUT};

pub(crate) struct Ours(Controllers);

impl Ours {
    pub(crate) async fn start(program: &Path) -> Result<Self, Failure> {
        Controllers::open(program, Profile::Default, Site::Production).await.map(Self)
    }

    fn id(&self, member: usize) -> ControllerId {
        self.0.ids()[member]
    }
}

impl Group for Ours {
    type Target = Commits;

    async fn wait_for_leader(&self) -> Result<(Commits, usize), Failure> {
        let path = self.0.context();
        let context = Context::load(&path).map_err(|error| Failure::of(Exit::Failed, &error))?;
        let mut client = Client::new(context.clone(), path, REQUEST_TIMEOUT);
        let request = pb::ReadRequest { local: false };
        let status = client.read(request, |mut client, request| async move { client.status(request).await }).await?;
        let target = Commits::of(context, &status, Footprint::RowPerCommit);
        let target = target.ok_or_else(|| Failure::new(Exit::Failed, "the controllers have no leader"))?;
        let leader = self.0.ids().iter().position(|id| *id == target.leader());
        Ok((target, leader.expect("it is one of them")))
    }

    fn processes(&self) -> Vec<u32> {
        self.0.ids().into_iter().filter_map(|id| self.0.process(id)).collect()
    }

    fn kill(&mut self, member: usize) {
        self.0.kill(self.id(member));
    }

    async fn restart(&mut self, member: usize) -> Result<(), Failure> {
        self.0.start(self.id(member)).await?;
        for _ in 0..300 {
            let members = self.0.operate(&["-o", "json", "member", "list"]).await?;
            if members.matches("\"answers\": true").count() == self.0.ids().len() {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(Failure::new(Exit::TimedOut, "a controller that was started again does not follow"))
    }
}
