//! The views that need no argument, and how each is read. The command line and REST both use them.

use quorumfence_machine::WallMillis;
use quorumfence_proto::pb::{ReadRequest, ServersRequest};
use quorumfence_raft::{Clock, SystemClock};

use super::integration::{ApiTokenView, NotifyTargetView};
use super::{authority, certificate, desired, host, instance, join_token, location, member, segment, server, status};
use crate::client::{Client, from_proto};
use crate::operation::read;
use crate::{Failure, rpc};

type Items<T> = Result<Vec<T>, Failure>;

/// A view of all objects of one kind.
pub trait Fetch: Sized {
    /// With `local`, one controller answers without a quorum.
    fn fetch(client: &mut Client, local: bool) -> impl Future<Output = Items<Self>> + Send;
}

impl Fetch for status::StatusView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        Ok(vec![read::status_view(client, local).await?])
    }
}

impl Fetch for member::MemberView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let members = read::members(client, local).await?;
        client.learn(&Vec::from_iter(members.iter().filter_map(|member| member.peer.clone())));
        Ok(members.into_iter().map(Self::from).collect())
    }
}

impl Fetch for host::HostView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        rpc!(client.read, host_list, ReadRequest { local })?.hosts.into_iter().map(Self::of).collect()
    }
}

impl Fetch for segment::SegmentView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        Ok(read::segments(client, local).await?.into_iter().map(Self::from).collect())
    }
}

impl Fetch for location::LocationView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let segments = read::segments(client, local).await?;
        Ok(read::locations(client, local).await?.into_iter().map(|location| Self::of(location, &segments)).collect())
    }
}

impl Fetch for super::rule::RuleView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        read::rules(client, local).await
    }
}

impl Fetch for super::finding::FindingView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let findings = match read::findings(client, local).await? {
            Some(findings) => findings,
            None => status::earlier_findings(&read::status_with_members(client, local).await?)?,
        };
        Ok(findings.into_iter().map(Into::into).collect())
    }
}

impl Fetch for super::incident::IncidentView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        read::incidents(client, None, local).await
    }
}

impl Fetch for super::downtime::DowntimeView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let mut incidents = Vec::new();
        let mut now = WallMillis(0);
        for report in read::incident_reports(client, None, local).await?.into_iter().rev() {
            now = WallMillis(report.now_ms);
            incidents.push(from_proto(super::required_field(report.incident)?)?);
        }
        Ok(Self::all(&incidents, now))
    }
}

impl Fetch for instance::InstanceView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let mut all = read::instances(client, local, Self::of).await?;
        all.extend(server::read(client, ServersRequest { local, ..ServersRequest::default() }).await?);
        read::add_forecasts(client, &mut all, local).await?;
        Ok(all)
    }
}

impl Fetch for desired::GuestView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let instances = instance::InstanceView::fetch(client, local).await?;
        Self::of_all(client, instances, local).await
    }
}

impl Fetch for join_token::JoinTokenView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        Ok(rpc!(client.read, token_list, ReadRequest { local })?.tokens.iter().map(Self::of).collect())
    }
}

impl Fetch for ApiTokenView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        let tokens = rpc!(client.read, api_token_list, ReadRequest { local })?.tokens;
        tokens.into_iter().map(|token| Ok(Self::of(&from_proto(token)?, SystemClock.wall()))).collect()
    }
}

impl Fetch for certificate::CertificateView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        certificate::views(&rpc!(client.read, certificate_list, ReadRequest { local })?.certificates)
    }
}

impl Fetch for authority::AuthorityView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        Ok(vec![Self::of(rpc!(client.read, authority_show, ReadRequest { local })?)?])
    }
}

impl Fetch for super::cluster_key::ClusterKeyView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        Ok(vec![Self::of(rpc!(client.read, cluster_key_show, ReadRequest { local })?)?])
    }
}

impl Fetch for NotifyTargetView {
    async fn fetch(client: &mut Client, local: bool) -> Items<Self> {
        rpc!(client.read, notify_list, ReadRequest { local })?.targets.into_iter().map(Self::of).collect()
    }
}
