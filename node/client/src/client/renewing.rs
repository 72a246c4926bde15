//! Renews an operator's certificate after a call, and saves it in the context.

use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_proto::pb;
use quorumfence_proto::pb::join_client::JoinClient;
use tokio::time::timeout;

use super::{CONNECT_TIMEOUT, Client, Renewal, Target};
use crate::dial::connect_as;
use crate::renewal;

impl Client {
    /// Renews the operator's certificate if due. The call itself succeeded, so a failure is only logged.
    pub(super) async fn renew(&mut self, target: &Target) {
        let present = self.context.identity.clone();
        let is_time = match self.renewal {
            Renewal::WhenDue => present.validity().is_due(SystemTime::now()),
            Renewal::Now => true,
            Renewal::Tried => false,
        };
        if !is_time || !self.on_behalf.is_own() {
            return;
        }
        let Some(channel) = self.channel(target) else { return };
        self.renewal = Renewal::Tried;
        let until = present.validity().until();
        match renewal::request_certificate(&present, channel).await {
            Ok(next) => {
                let is_of_another = next.authority_pem() != present.authority_pem();
                self.context.identity = next;
                if !self.save_context() && is_of_another {
                    // Presenting it would complete the renewal and lock out the certificate on disk.
                    self.context.identity = present;
                } else if let Err(error) = self.present_certificate(target).await {
                    tracing::debug!(%error, "the next command shows the renewed certificate");
                }
            }
            // The cluster has a finding for that.
            Err(error) if !present.validity().has_begun(SystemTime::now()) => {
                tracing::debug!(%error, "this machine's clock is behind the beginning of your certificate");
            }
            Err(error) => tracing::warn!(until, %error, "your certificate could not be renewed"),
        }
    }

    /// Switches to the renewed certificate and presents it: the old CA cannot be retired before that.
    async fn present_certificate(&mut self, target: &Target) -> Result<(), renewal::RenewalError> {
        self.channels = Arc::default();
        let channel = connect_as(&self.context.identity, target.id, &target.address, CONNECT_TIMEOUT).await?;
        timeout(CONNECT_TIMEOUT, JoinClient::new(channel).authority(pb::AuthorityRequest {})).await??;
        Ok(())
    }
}
