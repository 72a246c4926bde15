//! The face to operators: who may call, what is read how, and what is proposed. The rest is one file per subject.

mod mutation;

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, stream};
use quorumfence_machine::{
    Actor, BootId, Change, ControllerId, HostId, InstanceId, Millis, RequestId, Segment, ServiceStep,
};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::{convert, pb, status as detail};
use sha2::{Digest, Sha256};
use tonic::{Request, Response, Status};

use self::mutation::reason;
pub(super) use self::mutation::{checked_reason, propose, request_id};
use super::super::Node;
use super::audit::AuditStream;
use super::backup::BackupStream;
use super::events::EventStream;
use super::idempotency::Receipt;
use super::{
    audit, authority, backup, caller, certificates, diagnostics, dry_run, enrolment, events, explain, fences, hosts,
    instances, lifecycle, members, refusal, settings, status, tokens, upgrade,
};

/// Answers operators.
#[derive(Debug)]
pub(super) struct Face<E: Environment> {
    node: Arc<Node<E>>,
}

type Answer<T> = Result<Response<T>, Status>;

impl<E: Environment> Face<E> {
    pub(super) fn new(node: Arc<Node<E>>) -> Self {
        Self { node }
    }

    /// Waits until this controller has everything that was acknowledged before, unless its own state is enough.
    async fn fresh(&self, local: bool) -> Result<(), Status> {
        if local {
            return Ok(());
        }
        self.node.linearizable().await.map_err(refusal::of_read).map(|_| ())
    }

    /// As [`Self::fresh`], for what only the leader knows.
    async fn fresh_at_leader(&self, local: bool) -> Result<(), Status> {
        let raft = self.node.controller.replica().status();
        if !local && !raft.leads {
            return Err(detail::not_leader(raft.leader.as_ref().map(refusal::peer)));
        }
        self.fresh(local).await
    }

    async fn change(&self, by: Actor, mutation: Option<&pb::Mutation>, change: Change) -> Answer<pb::MutationReply> {
        propose(&self.node, by, mutation, change).await.map(Response::new)
    }

    /// As [`Self::change`], for what takes something away and has no place for a reason of its own.
    async fn take_away(&self, by: Actor, mutation: Option<&pb::Mutation>, change: Change) -> Answer<pb::MutationReply> {
        self.give_reason(&by, mutation, || change.to_string()).await?;
        self.change(by, mutation, change).await
    }

    /// As [`Self::take_away`], for what consensus changes and not the state machine.
    async fn change_members(
        &self,
        by: Actor,
        mutation: Option<&pb::Mutation>,
        wish: String,
        change: impl Future<Output = Result<pb::MutationReply, Status>>,
    ) -> Answer<pb::MutationReply> {
        self.give_reason(&by, mutation, || wish.clone()).await?;
        Receipt::new(&self.node, by, mutation, wish)?.once(change).await.map(Response::new)
    }

    /// Commits why somebody asks, where they say so. It goes first: no crash leaves a change without its reason.
    async fn give_reason(
        &self,
        by: &Actor,
        mutation: Option<&pb::Mutation>,
        wish: impl FnOnce() -> String,
    ) -> Result<(), Status> {
        if mutation.is_none_or(|mutation| mutation.reason.is_empty()) {
            return Ok(());
        }
        // Another name than that of the change, and the same whenever the request is repeated for the same reason.
        let reason = reason(mutation)?;
        let hash = Sha256::new().chain_update(request_id(mutation)?.0).chain_update(&reason).finalize();
        let request = RequestId(*hash.first_chunk().expect("SHA-256 has 32 bytes"));
        let change = Change::ReasonGive { wish: wish(), reason };
        if self.node.controller.replica().version() < change.since() {
            tracing::warn!(%by, %change, "the history takes no reason before 'quorumfence cluster upgrade'");
            return Ok(());
        }
        let proposed = self.node.controller.replica().propose(by.clone(), Some(request), change).await;
        proposed.map(drop).map_err(refusal::of_proposal)
    }
}

#[tonic::async_trait]
impl<E: Environment> pb::cluster_server::Cluster for Face<E> {
    type InstanceTargetsStream = Pin<Box<dyn Stream<Item = Result<pb::InstanceTargetsReply, Status>> + Send>>;
    type InstanceListStream = Pin<Box<dyn Stream<Item = Result<pb::Instance, Status>> + Send>>;
    type EventListStream = EventStream;
    type BackupStream = BackupStream;
    type AuditListStream = AuditStream;

    async fn status(&self, request: Request<pb::ReadRequest>) -> Answer<pb::StatusReply> {
        caller::person(&request)?;
        self.fresh(request.get_ref().local).await?;
        Ok(Response::new(status::reply(&self.node)))
    }

    async fn member_list(&self, request: Request<pb::ReadRequest>) -> Answer<pb::MemberListReply> {
        caller::person(&request)?;
        self.fresh_at_leader(request.get_ref().local).await?;
        Ok(Response::new(pb::MemberListReply { members: members::list(&self.node) }))
    }

    async fn member_add(&self, request: Request<pb::MemberRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let (id, mutation) = (ControllerId(request.get_ref().controller), request.get_ref().mutation.as_ref());
        self.change_members(by, mutation, format!("make {id} a member"), members::add(&self.node, id)).await
    }

    async fn member_promote(&self, request: Request<pb::MemberRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let (id, mutation) = (ControllerId(request.get_ref().controller), request.get_ref().mutation.as_ref());
        self.change_members(by, mutation, format!("give {id} a vote"), members::promote(&self.node, id)).await
    }

    async fn member_demote(&self, request: Request<pb::MemberRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let (id, mutation) = (ControllerId(request.get_ref().controller), request.get_ref().mutation.as_ref());
        self.change_members(by, mutation, format!("take the vote of {id}"), members::demote(&self.node, id)).await
    }

    async fn member_remove(&self, request: Request<pb::MemberRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        tracing::info!(controller = %ControllerId(request.controller), %by, "asked to take a controller out of the cluster");
        let wish = || format!("remove {}", ControllerId(request.controller));
        self.give_reason(&by, request.mutation.as_ref(), wish).await?;
        members::remove(&self.node, by, request).await.map(Response::new)
    }

    async fn member_replace(&self, request: Request<pb::MemberReplaceRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let (old, new) = (ControllerId(request.old), ControllerId(request.new));
        let change = members::replace(&self.node, old, new);
        self.change_members(by, request.mutation.as_ref(), format!("replace {old} by {new}"), change).await
    }

    async fn leader_transfer(&self, request: Request<pb::LeaderTransferRequest>) -> Answer<pb::LeaderTransferReply> {
        let by = caller::operator(&request)?;
        let pb::LeaderTransferRequest { mutation, wish } = request.into_inner();
        let wish = wish.ok_or_else(|| Status::invalid_argument("field 'wish': it is missing"))?;
        self.fresh_at_leader(false).await?;
        members::transfer(&self.node, by, mutation.as_ref(), wish).await.map(Response::new)
    }

    async fn token_create(&self, request: Request<pb::TokenCreateRequest>) -> Answer<pb::TokenCreateReply> {
        let by = caller::operator(&request)?;
        tokens::create(&self.node, by, request.into_inner()).await.map(Response::new)
    }

    async fn token_list(&self, request: Request<pb::ReadRequest>) -> Answer<pb::TokenListReply> {
        caller::person(&request)?;
        self.fresh_at_leader(request.get_ref().local).await?;
        Ok(Response::new(tokens::list(&self.node)))
    }

    async fn token_revoke(&self, request: Request<pb::TokenRevokeRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let id = convert::name(request.id, "id")?;
        self.take_away(by, request.mutation.as_ref(), Change::JoinTokenRevoke { id }).await
    }

    async fn certificate_list(&self, request: Request<pb::ReadRequest>) -> Answer<pb::CertificateListReply> {
        caller::person(&request)?;
        self.fresh_at_leader(request.get_ref().local).await?;
        Ok(Response::new(pb::CertificateListReply { certificates: certificates::list(&self.node) }))
    }

    async fn certificate_end(&self, request: Request<pb::CertificateEndRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let of = convert::required(request.of, "of")?;
        let end = convert::number::<pb::CertificatesEnd, _>(request.end, "end")?;
        self.take_away(by, request.mutation.as_ref(), Change::CertificatesEnd { of, end }).await
    }

    async fn authority_show(&self, request: Request<pb::ReadRequest>) -> Answer<pb::AuthorityShowReply> {
        caller::person(&request)?;
        self.fresh(request.get_ref().local).await?;
        authority::show(&self.node).map(Response::new)
    }

    async fn authority_rotate(&self, request: Request<pb::AuthorityRotateRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        self.fresh_at_leader(false).await?;
        authority::rotate(&self.node, by, request.into_inner()).await.map(Response::new)
    }

    async fn authority_retire(&self, request: Request<pb::Mutation>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        self.fresh_at_leader(false).await?;
        authority::retire(&self.node, by, request.get_ref()).await.map(Response::new)
    }

    async fn host_enrol(&self, request: Request<pb::HostEnrolRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        enrolment::enrol(&self.node, by, request.into_inner()).await.map(Response::new)
    }

    async fn host_set(&self, request: Request<pb::HostEnrolRequest>) -> Answer<pb::MutationReply> {
        self.host_enrol(request).await
    }

    async fn host_act(&self, request: Request<pb::HostActRequest>) -> Answer<pb::HostActReply> {
        let by = caller::operator(&request)?;
        let pb::HostActRequest { mutation, host, step } = request.into_inner();
        let (host, step): (HostId, _) = (convert::name(host, "host")?, convert::required(step, "step")?);
        lifecycle::check_step(&step)?;
        let mutation = mutation.map(|mutation| lifecycle::with_one_reason(mutation, &step));
        self.fresh_at_leader(false).await?;
        let at = self.take_away(by, mutation.as_ref(), Change::Host { host: host.clone(), step }).await?.get_ref().at;
        Ok(Response::new(pb::HostActReply { at, delay_ms: lifecycle::power_delay(&self.node, &host).0 }))
    }

    async fn host_credentials(&self, request: Request<pb::HostCredentialsRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        enrolment::change_login(&self.node, by, request.into_inner()).await.map(Response::new)
    }

    async fn host_list(&self, request: Request<pb::ReadRequest>) -> Answer<pb::HostListReply> {
        caller::person(&request)?;
        self.fresh_at_leader(request.get_ref().local).await?;
        Ok(Response::new(pb::HostListReply { hosts: hosts::list(&self.node) }))
    }

    async fn host_show(&self, request: Request<pb::HostRequest>) -> Answer<pb::HostShowReply> {
        caller::person(&request)?;
        let request = request.into_inner();
        let host: HostId = convert::name(request.host, "host")?;
        self.fresh_at_leader(request.local).await?;
        hosts::show(&self.node, &host).map(Response::new)
    }

    async fn host_maintenance(&self, request: Request<pb::HostMaintenanceRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let why = reason(request.mutation.as_ref())?;
        let host = convert::name(request.host, "host")?;
        let change = Change::HostMaintenance { host, reason: request.start.then_some(why) };
        self.change(by, request.mutation.as_ref(), change).await
    }

    async fn host_confirm_dead(&self, request: Request<pb::HostConfirmDeadRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let reason = reason(request.mutation.as_ref())?;
        let host: HostId = convert::name(request.host, "host")?;
        let said = request.boot.map(|boot| convert::uuid(boot, "boot")).transpose()?.map(BootId);
        let known =
            || self.node.controller.replica().read(|state| state.host(&host)?.agent.as_ref().map(|agent| agent.boot));
        let boot = said.or_else(known);
        let change = Change::HostConfirmDead { host, reason, boot };
        self.change(by, request.mutation.as_ref(), change).await
    }

    async fn host_release(&self, request: Request<pb::HostReleaseRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let host = convert::name(request.host, "host")?;
        self.take_away(by, request.mutation.as_ref(), Change::HostRelease { host }).await
    }

    async fn fence_test(&self, request: Request<pb::HostRequest>) -> Answer<pb::FenceTestReply> {
        caller::operator(&request)?;
        let request = request.into_inner();
        let host: HostId = convert::name(request.host, "host")?;
        self.fresh(request.local).await?;
        fences::test(&self.node, &host).await.map(Response::new)
    }

    async fn fence_status(&self, request: Request<pb::FenceStatusRequest>) -> Answer<pb::FenceStatusReply> {
        caller::person(&request)?;
        let request = request.into_inner();
        let host: Option<HostId> = request.host.map(|host| convert::name(host, "host")).transpose()?;
        self.fresh(request.local).await?;
        let fences = fences::status(&self.node, host.as_ref())?;
        let paused_fences = status::paused_fences(&self.node, &fences);
        Ok(Response::new(pb::FenceStatusReply { fences: fences.into_iter().map(Into::into).collect(), paused_fences }))
    }

    async fn segment_create(&self, request: Request<pb::SegmentCreateRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let segment: Segment = convert::required(request.segment, "segment")?;
        self.change(by, request.mutation.as_ref(), Change::SegmentCreate { segment }).await
    }

    async fn segment_set(&self, request: Request<pb::SegmentSetRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let pb::SegmentSetRequest { mutation, segment, evacuation_enabled } = request.into_inner();
        let segment = convert::name(segment, "segment")?;
        let evacuation_enabled =
            evacuation_enabled.ok_or_else(|| Status::invalid_argument("field 'evacuation_enabled': it is missing"))?;
        self.take_away(by, mutation.as_ref(), Change::SegmentSwitch { segment, evacuation_enabled }).await
    }

    async fn policy_set(&self, request: Request<pb::PolicySetRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let pb::PolicySetRequest { mutation, change } = request.into_inner();
        self.take_away(by, mutation.as_ref(), Change::Policy(convert::required(change, "change")?)).await
    }

    async fn location_list(&self, request: Request<pb::ReadRequest>) -> Answer<pb::LocationListReply> {
        caller::person(&request)?;
        self.fresh(request.get_ref().local).await?;
        let locations =
            self.node.controller.replica().read(|state| state.locations().cloned().map(Into::into).collect());
        Ok(Response::new(pb::LocationListReply { locations }))
    }

    async fn segment_place(&self, request: Request<pb::SegmentPlaceRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let pb::SegmentPlaceRequest { mutation, segment, overcommit_percent, shared_storage } = request.into_inner();
        let segment = convert::name(segment, "segment")?;
        let shared_storage = convert::optional(shared_storage, "shared_storage")?;
        let change = Change::SegmentPlacement { segment, overcommit_percent, shared_storage };
        self.take_away(by, mutation.as_ref(), change).await
    }

    async fn segment_recover(&self, request: Request<pb::SegmentRecoverRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        self.change(by, request.mutation.as_ref(), convert::required(request.recovery, "recovery")?).await
    }

    async fn host_reserve(&self, request: Request<pb::HostReserveRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let host = convert::name(request.host, "host")?;
        let step = if request.end { ServiceStep::Unreserve } else { ServiceStep::Reserve };
        self.change(by, request.mutation.as_ref(), Change::HostService { host, step }).await
    }

    async fn segment_delete(&self, request: Request<pb::SegmentDeleteRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let request = request.into_inner();
        let segment = convert::name(request.segment, "segment")?;
        self.take_away(by, request.mutation.as_ref(), Change::SegmentDelete { segment }).await
    }

    async fn segment_list(&self, request: Request<pb::ReadRequest>) -> Answer<pb::SegmentListReply> {
        caller::person(&request)?;
        self.fresh(request.get_ref().local).await?;
        let segments: Vec<Segment> = self.node.controller.replica().read(|state| state.segments().cloned().collect());
        Ok(Response::new(pb::SegmentListReply { segments: segments.into_iter().map(Into::into).collect() }))
    }

    async fn instance_list(&self, request: Request<pb::ReadRequest>) -> Answer<Self::InstanceListStream> {
        caller::person(&request)?;
        self.fresh(request.get_ref().local).await?;
        let rows = instances::list(&self.node);
        Ok(Response::new(Box::pin(stream::iter(rows.map(Ok)))))
    }

    async fn instance_show(&self, request: Request<pb::InstanceRequest>) -> Answer<pb::Instance> {
        caller::person(&request)?;
        self.fresh(request.get_ref().local).await?;
        instances::show(&self.node, request.get_ref()).map(Response::new)
    }

    async fn instance_export(&self, request: Request<pb::InstanceRequest>) -> Answer<pb::Instance> {
        let by = caller::operator(&request)?;
        self.fresh(request.get_ref().local).await?;
        let guest = instances::export(&self.node, request.get_ref())?;
        tracing::info!(%by, guest.name, "exported a definition");
        Ok(Response::new(guest))
    }

    async fn instance_targets(
        &self,
        request: Request<pb::InstanceTargetsRequest>,
    ) -> Answer<Self::InstanceTargetsStream> {
        caller::person(&request)?;
        let pb::InstanceTargetsRequest { instance, local } = request.into_inner();
        let one = instance.map(|id| convert::uuid(id, "instance").map(InstanceId)).transpose()?;
        self.fresh(local).await?;
        Ok(Response::new(Box::pin(stream::iter(instances::targets(Arc::clone(&self.node), one).map(Ok)))))
    }

    async fn host_drain_plan(&self, request: Request<pb::HostDrainPlanRequest>) -> Answer<pb::HostDrainPlanReply> {
        caller::person(&request)?;
        self.fresh(false).await?;
        instances::drain_plan(&self.node, request.into_inner()).map(Response::new)
    }

    async fn instance_act(&self, request: Request<pb::InstanceActRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let pb::InstanceActRequest { mutation, instance, action } = request.into_inner();
        let instance = InstanceId(convert::uuid(instance, "instance")?);
        let change = Change::InstanceRequest { instance, action: convert::required(action, "action")? };
        self.take_away(by, mutation.as_ref(), change).await
    }

    async fn instance_forget(&self, request: Request<pb::InstanceForgetRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let pb::InstanceForgetRequest { mutation, instance } = request.into_inner();
        let instance = InstanceId(convert::uuid(instance, "instance")?);
        self.take_away(by, mutation.as_ref(), Change::InstanceForget { instance }).await
    }

    async fn event_list(&self, request: Request<pb::EventListRequest>) -> Answer<Self::EventListStream> {
        caller::person(&request)?;
        let request = request.into_inner();
        self.fresh(false).await?;
        Ok(Response::new(events::list(Arc::clone(&self.node), request)))
    }

    async fn explain(&self, request: Request<pb::ExplainRequest>) -> Answer<pb::ExplainReply> {
        caller::person(&request)?;
        self.fresh_at_leader(false).await?;
        explain::reply(&self.node, request.into_inner()).map(Response::new)
    }

    async fn arm(&self, request: Request<pb::Mutation>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let mutation = request.into_inner();
        self.change(by, Some(&mutation), Change::Arm { reason: reason(Some(&mutation))? }).await
    }

    async fn disarm(&self, request: Request<pb::Mutation>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let mutation = request.into_inner();
        self.change(by, Some(&mutation), Change::Disarm { reason: reason(Some(&mutation))? }).await
    }

    async fn disarm_for(&self, request: Request<pb::DisarmForRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        let pb::DisarmForRequest { mutation, lasts_ms } = request.into_inner();
        let change = Change::DisarmFor { reason: reason(mutation.as_ref())?, lasts: Millis(lasts_ms) };
        self.change(by, mutation.as_ref(), change).await
    }

    async fn settings_set(&self, request: Request<pb::SettingsSetRequest>) -> Answer<pb::MutationReply> {
        let by = caller::operator(&request)?;
        settings::set(&self.node, by, request.into_inner()).await.map(Response::new)
    }

    async fn upgrade(&self, request: Request<pb::Mutation>) -> Answer<pb::UpgradeReply> {
        let by = caller::operator(&request)?;
        self.fresh_at_leader(false).await?;
        upgrade::upgrade(&self.node, by, request.get_ref()).await.map(Response::new)
    }

    async fn backup(&self, request: Request<pb::BackupRequest>) -> Answer<Self::BackupStream> {
        let by = caller::operator(&request)?;
        tracing::info!(%by, "asked for a backup");
        backup::take(&self.node).await.map(Response::new)
    }

    async fn audit_list(&self, request: Request<pb::AuditListRequest>) -> Answer<Self::AuditListStream> {
        caller::person(&request)?;
        let pb::AuditListRequest { from, local } = request.into_inner();
        self.fresh(local).await?;
        Ok(Response::new(audit::list(Arc::clone(&self.node), from)))
    }

    async fn examine(&self, request: Request<pb::ExamineRequest>) -> Answer<pb::ExamineReply> {
        caller::person(&request)?;
        Ok(Response::new(diagnostics::reply(&self.node).await))
    }

    async fn foresee(&self, request: Request<pb::ForeseeRequest>) -> Answer<pb::ForeseeReply> {
        let by = caller::operator(&request)?;
        self.fresh_at_leader(false).await?;
        dry_run::reply(&self.node, by, request.into_inner()).await.map(Response::new)
    }
}
