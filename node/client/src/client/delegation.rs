//! Delegation: a controller calls the cluster for a user of its console or REST API, with that user's rights.

use prost::Message;
use quorumfence_machine::{Actor, ControllerId, LogIndex};
use quorumfence_proto::pb::cluster_client::ClusterClient;
use quorumfence_proto::{CLUSTER_REPLY_BYTES_MAX, CONTROL_MESSAGE_BYTES_MAX, pb};
use tonic::metadata::BinaryMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::{Client, Target};

/// Holds a [`pb::Delegation`]. It counts only beside a controller's certificate.
pub const DELEGATION_HEADER: &str = "quorumfence-on-behalf-of-bin";

/// A connection to one controller, on which the client of any of its services can be made.
pub(crate) type Connection = InterceptedService<Channel, OnBehalf>;

/// The generated gRPC client for one controller.
pub type Stub = ClusterClient<InterceptedService<Channel, OnBehalf>>;

/// Adds the delegation header to each request, if there is one.
#[derive(Debug, Clone, Default)]
pub struct OnBehalf(Option<BinaryMetadataValue>);

impl OnBehalf {
    /// Returns whether the client acts for the holder of its certificate, whose context file it then keeps up to date.
    pub(super) fn is_own(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn connection(&self, channel: Channel) -> Connection {
        InterceptedService::new(channel, self.clone())
    }

    pub(super) fn stub(&self, channel: Channel) -> Stub {
        cluster_stub(self.connection(channel))
    }
}

pub(crate) fn cluster_stub(connection: Connection) -> Stub {
    ClusterClient::new(connection)
        .max_decoding_message_size(CLUSTER_REPLY_BYTES_MAX)
        .max_encoding_message_size(CONTROL_MESSAGE_BYTES_MAX)
}

impl Interceptor for OnBehalf {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert_bin(DELEGATION_HEADER, header.clone());
        }
        Ok(request)
    }
}

impl Client {
    /// Returns a client that shares this controller's connections and acts for `user`. It asks `leader` first.
    #[must_use]
    pub fn on_behalf_of(&self, user: Actor, as_of: Option<LogIndex>, leader: Option<ControllerId>) -> Self {
        let header = pb::Delegation { user: Some(user.into()), as_of: as_of.map(|at| at.0) }.encode_to_vec();
        let leader = leader.and_then(|id| Some(Target { id, address: self.context.controllers.get(&id)?.clone() }));
        Self { on_behalf: OnBehalf(Some(BinaryMetadataValue::from_bytes(&header))), leader, ..self.clone() }
    }
}
