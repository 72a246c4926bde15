//! Removes the volume attachments that a live migration has left on a dead host.
//!
//! A live migration makes a second attachment for its target, and Nova remembers only that one. If the source then dies,
//! nobody removes the first, and Cinder refuses to connect the volume anywhere else: every evacuation fails.

use quorumfence_machine::EvacuateWork;
use serde::Deserialize;

use super::Nova;
use super::dependencies::CINDER_TYPES;
use super::diagnostics::AccessCheck;
use super::session::Error;
use crate::order::SendDeadline;

/// The first microversion in which Nova says which attachment it uses.
const WITH_ATTACHMENT_IDS: ((u32, u32), &str) = ((2, 89), "compute 2.89");

#[derive(Deserialize)]
struct NovaAttachments {
    #[serde(rename = "volumeAttachments")]
    rows: Vec<NovaAttachment>,
}

#[derive(Deserialize)]
struct NovaAttachment {
    #[serde(rename = "volumeId")]
    volume: String,
    attachment_id: Option<String>,
}

#[derive(Deserialize)]
struct OneVolume {
    volume: Volume,
}

#[derive(Deserialize)]
struct Volume {
    attachments: Vec<CinderAttachment>,
}

#[derive(Deserialize)]
struct CinderAttachment {
    attachment_id: String,
    server_id: Option<String>,
    host_name: Option<String>,
}

impl CinderAttachment {
    /// Returns whether it connects this server on its dead host, and is not the one that Nova uses.
    fn is_orphan(&self, work: &EvacuateWork, in_use: &str) -> bool {
        let (Some(server), Some(host)) = (&self.server_id, &self.host_name) else { return false };
        *server == work.instance.to_string()
            && host.eq_ignore_ascii_case(work.host.as_str())
            && self.attachment_id != in_use
    }
}

impl Nova {
    /// Checks that this login could remove an attachment. Returns `None` for a cloud without Cinder.
    pub(super) async fn check_attachment_removal(&self) -> Option<AccessCheck> {
        const WHAT: &str = "remove an attachment that a live migration has left";
        self.endpoint_among(&CINDER_TYPES).await?;
        let (version, _) = WITH_ATTACHMENT_IDS;
        let why = match (self.session.has_version(version).await, self.session.has_service_role().await) {
            (Ok(true), Ok(true)) => return Some(AccessCheck::passed(WHAT)),
            (Ok(false), _) => "it needs Nova Xena or later".into(),
            (Ok(true), Ok(false)) => {
                "this login lacks the role 'service', so a server whose host dies during its live \
                                      migration may stay down; add the role, and create a new credential"
                    .into()
            }
            (Err(error), _) | (_, Err(error)) => error.with_causes(),
        };
        Some(AccessCheck::untested(WHAT, why))
    }

    /// Returns whether it has removed any. The server's host MUST be proven dead.
    pub(super) async fn remove_orphaned_attachments(
        &self,
        work: &EvacuateWork,
        send_deadline: &SendDeadline,
    ) -> Result<bool, Error> {
        let (version, header) = WITH_ATTACHMENT_IDS;
        if !self.session.has_version(version).await? {
            tracing::warn!(
                instance = %work.instance,
                "Nova before Xena does not say which volume attachment it uses, so none is removed; see 'When an \
                 evacuation fails' in the manual"
            );
            return Ok(false);
        }
        let path = format!("/servers/{}/os-volume_attachments", work.instance);
        let NovaAttachments { rows } = self.session.get_in(Some(header), &path).await?;
        let mut has_removed = false;
        for row in rows {
            let Some(in_use) = &row.attachment_id else { continue };
            let cinder = self.cinder().await?;
            let OneVolume { volume } = self.session.read(&format!("{cinder}/volumes/{}", row.volume), None).await?;
            for orphan in volume.attachments.iter().filter(|attachment| attachment.is_orphan(work, in_use)) {
                let url = format!("{cinder}/attachments/{}", orphan.attachment_id);
                self.session.delete(&url, Some("volume 3.27"), send_deadline).await?;
                tracing::info!(
                    host = %work.host,
                    instance = %work.instance,
                    volume = row.volume,
                    "removed the attachment that a live migration had left on the dead host"
                );
                has_removed = true;
            }
        }
        Ok(has_removed)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::work;
    use super::*;

    #[test]
    fn only_an_unused_attachment_of_this_server_on_its_dead_host_is_an_orphan() {
        let own = work().instance.to_string();
        let is_orphan = |id: &str, server: &str, host: Option<&str>| {
            let attachment = CinderAttachment {
                attachment_id: id.into(),
                server_id: Some(server.into()),
                host_name: host.map(Into::into),
            };
            attachment.is_orphan(&work(), "used")
        };
        assert!(is_orphan("old", &own, Some("Cmp-1")));
        assert!(!is_orphan("used", &own, Some("Cmp-1")));
        assert!(!is_orphan("old", &own, Some("cmp-2")));
        assert!(!is_orphan("old", &own, None));
        assert!(!is_orphan("old", "another server", Some("Cmp-1")));
    }
}
