//! Operations on guests, which are given by name or by UUID.

use std::str::FromStr;

use super::{Context, Outcome};
use crate::client::{Client, from_proto};
use crate::view::instance::InstanceView;
use crate::view::server;
use crate::{Exit, Failure, rpc};
use quorumfence_drivers::hypervisor::correction::removed_paths;
use quorumfence_machine::{Change, Correction, GuestAction, Instance, InstanceId};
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

/// Corrects the stored definition of a guest that is down with its host.
#[derive(Debug, Clone)]
pub struct Define {
    pub guest: Guest,
    pub definition: String,
}

impl Define {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        let client = &mut context.client;
        let request = self.guest.request(false);
        let guest: Instance = from_proto(rpc!(client.read, instance_export, request)?)?;
        let name = &guest.name;
        let definition = self.definition.trim().to_string();
        // The controller checks this again, except in a dry run.
        let removed = removed_paths(&guest.definition, &definition).map_err(|why| {
            let message = format!("{name} cannot get this definition: {why}. Begin with 'quorumfence instance export'");
            Failure::new(Exit::Usage, message)
        })?;
        if !removed.is_empty() {
            let paths = Vec::from_iter(removed.iter().map(String::as_str)).join(", ");
            context
                .confirm(name, &format!("{name} starts without {paths}. That can be added again only once it runs."))?;
        }
        let replaces = guest.details.as_ref().map_or(0, |details| details.digest);
        let action = GuestAction::Correct(Box::new(Correction { definition, replaces, removed }));
        context.commit(Change::InstanceRequest { instance: guest.id, action }).await?;
        context.done(format!(
            "the recovery of {name} goes on with the new definition; 'quorumfence status' shows whether it starts"
        ))
    }
}

/// Deletes the cluster's record of a guest, or dismisses a server of Nova that is down.
#[derive(Debug, Clone)]
pub struct Forget(pub Guest);

impl Forget {
    pub async fn run(self, context: &mut Context) -> Result<Outcome, Failure> {
        if let Some(server) = self.down_server(&mut context.client).await? {
            let name = server.printable_name();
            context.confirm(&name, "It is no longer shown as down, and is not restarted when its host is back.")?;
            context.commit(Change::InstanceForget { instance: server.id }).await?;
            return context.done(format!("{name} is dismissed; nothing was changed in Nova"));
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
    async fn down_server(&self, client: &mut Client) -> Result<Option<InstanceView>, Failure> {
        if !self.0.row(client, false).await.is_err_and(|failure| failure.exit == Exit::NotFound) {
            return Ok(None);
        }
        let pb::InstanceRequest { instance, name, local } = self.0.request(false);
        let mut found = server::read(client, pb::ServersRequest { local, instance, name }).await?;
        found.retain(|server| server.problem.is_some());
        if found.len() > 1 {
            let ids = Vec::from_iter(found.iter().map(|server| server.id.to_string())).join(", ");
            return Err(Failure::new(Exit::Usage, format!("several servers have that name; name one of {ids}")));
        }
        Ok(found.pop())
    }
}
