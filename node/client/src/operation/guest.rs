//! Operations on guests, which are given by name or by UUID.

use std::str::FromStr;

use super::{Context, Outcome, read};
use crate::client::{Client, from_proto};
use crate::{Exit, Failure, rpc};
use quorumfence_machine::{Change, GuestAction, GuestProblem, Instance, InstanceId, ProblemKind};
use quorumfence_proto::pb;

/// A guest's name is part of a file's name.
const NAME_BYTES_MAX: usize = 255;

/// A guest's name or UUID.
#[derive(Debug, Clone)]
pub enum Guest {
    Id(InstanceId),
    Name(String),
}

impl FromStr for Guest {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() || text.len() > NAME_BYTES_MAX {
            return Err(format!("a guest's name has 1 to {NAME_BYTES_MAX} bytes"));
        }
        Ok(text.to_ascii_lowercase().parse().map_or_else(|_| Self::Name(text.into()), Self::Id))
    }
}

impl Guest {
    pub fn request(&self, local: bool) -> pb::InstanceRequest {
        match self {
            Self::Id(id) => pb::InstanceRequest { instance: id.0.into(), name: String::new(), local },
            Self::Name(name) => pb::InstanceRequest { instance: Vec::new(), name: name.clone(), local },
        }
    }

    pub async fn row(&self, client: &mut Client, local: bool) -> Result<pb::Instance, Failure> {
        rpc!(client.read, instance_show, self.request(local))
    }

    pub async fn find(&self, client: &mut Client) -> Result<Instance, Failure> {
        from_proto(self.row(client, false).await?)
    }

    pub async fn id(&self, client: &mut Client) -> Result<InstanceId, Failure> {
        match self {
            Self::Id(id) => Ok(*id),
            Self::Name(_) => Ok(self.find(client).await?.id),
        }
    }
}

/// Asks a guest's agent to start it, stop it or change its policy. The agent does so afterwards.
#[derive(Debug, Clone)]
pub struct GuestRequest<'a> {
    pub guest: &'a Instance,
    pub action: GuestAction,
}

impl GuestRequest<'_> {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let Self { guest, action } = self;
        let message = format!("requested {action} for {}", guest.name);
        context.commit(Change::InstanceRequest { instance: guest.id, action }).await?;
        context.done(message)
    }
}

/// Deletes the cluster's record of a guest, or dismisses a server of Nova that is down.
#[derive(Debug, Clone)]
pub struct Forget(pub Guest);

impl Forget {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        if let Some(server) = self.down_server(&mut context.client).await? {
            context
                .confirm(&server.name, "It is no longer shown as down, and is not restarted when its host is back.")?;
            context.commit(Change::InstanceForget { instance: server.instance }).await?;
            return context.done(format!("{} is dismissed; nothing was changed in Nova", server.name));
        }
        let instance = self.0.id(&mut context.client).await?;
        let change = Change::InstanceForget { instance };
        let name = match self.0.find(&mut context.client).await {
            Err(failure) if failure.exit == Exit::NotFound && context.is_replay(&change).await? => instance.to_string(),
            found => found?.name,
        };
        let consequences =
            format!("The cluster deletes its copy of the definition of {name}, which 'instance export' prints.");
        context.confirm(&name, &consequences)?;
        context.commit(change).await?;
        context.done(format!("{name} is forgotten; nothing was changed on any host"))
    }

    /// Returns the server that is meant, unless the registry has such a guest.
    async fn down_server(&self, client: &mut Client) -> Result<Option<GuestProblem>, Failure> {
        if !self.0.row(client, false).await.is_err_and(|failure| failure.exit == Exit::NotFound) {
            return Ok(None);
        }
        let problems = read::status(client, false).await?.guest_problems.into_iter().map(from_proto);
        let mut found = problems.collect::<Result<Vec<GuestProblem>, _>>()?;
        found.retain(|problem| {
            problem.kind == ProblemKind::Down
                && match &self.0 {
                    Guest::Id(id) => problem.instance == *id,
                    Guest::Name(name) => problem.name == *name,
                }
        });
        if found.len() > 1 {
            let ids = Vec::from_iter(found.iter().map(|problem| problem.instance.to_string())).join(", ");
            return Err(Failure::new(Exit::Usage, format!("several servers have that name; name one of {ids}")));
        }
        Ok(found.pop())
    }
}
