//! Guest argument: a name or a UUID.

use std::str::FromStr;

use crate::Failure;
use crate::client::{Client, from_proto};
use quorumfence_machine::{Instance, InstanceId};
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
        client.read(self.request(local), |mut client, request| async move { client.instance_show(request).await }).await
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
