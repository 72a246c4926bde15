//! gRPC adapter for the `Cluster` service, which operators and readers call.

use std::sync::Arc;

use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::{Reply, ReplyStream, auth, respond, respond_stream};
use crate::service::protection::observe::{CONSOLE_HEADER, own_console_url};
use crate::service::{
    Node, api_tokens, arming, audit, authority, backup, certificates, cluster_key, diagnostics, dry_run, enrolment,
    events, explain, fences, hosts, incidents, instances, lifecycle, logins, members, notify_targets, placement,
    protection, segments, servers, settings, status, tokens, upgrade, what_if,
};

#[derive(Debug)]
pub(super) struct ClusterService<E: Environment> {
    pub(super) node: Arc<Node<E>>,
}

/// Implements each `rpc(Request) -> Reply = operation;` by authenticating the caller and calling the operation.
macro_rules! rpcs {
    (
        unary { $($rpc:ident($request:ident) -> $reply:ident = $operation:path;)* }
        streaming { $($stream_rpc:ident($query:ident) -> $stream:ident<$item:ident> = $source:path;)* }
    ) => {
        #[tonic::async_trait]
        impl<E: Environment> pb::cluster_server::Cluster for ClusterService<E> {
            $(async fn $rpc(&self, request: Request<pb::$request>) -> Reply<pb::$reply> {
                let caller = auth::user(&self.node, &request)?;
                respond($operation(&self.node, &caller, request.into_inner()).await)
            })*

            // A login takes its end and its revocation from the caller's certificate.
            async fn console_login(&self, request: Request<pb::Unit>) -> Reply<pb::ConsoleLoginReply> {
                respond(logins::link(&self.node, auth::claims(&request)?))
            }

            async fn read_only_login(&self, request: Request<pb::ReadOnlyLoginRequest>) -> Reply<pb::ConsoleLoginReply> {
                respond(logins::read_only_link(&self.node, auth::claims(&request)?, request.get_ref()))
            }

            async fn observe(&self, request: Request<pb::Unit>) -> Reply<pb::ObserveReply> {
                let caller = auth::user(&self.node, &request)?;
                let mut response = respond(protection::observe(&self.node, &caller, request.into_inner()).await)?;
                if let Some(url) = own_console_url(&self.node) {
                    response.metadata_mut().insert_bin(CONSOLE_HEADER, MetadataValue::from_bytes(url.as_bytes()));
                }
                Ok(response)
            }

            $(type $stream = ReplyStream<pb::$item>;)*

            $(async fn $stream_rpc(&self, request: Request<pb::$query>) -> Reply<Self::$stream> {
                let caller = auth::user(&self.node, &request)?;
                respond_stream($source(&self.node, &caller, request.into_inner()).await)
            })*
        }
    };
}

rpcs! {
    unary {
        status(ReadRequest) -> StatusReply = status::show;
        member_list(ReadRequest) -> MemberListReply = members::list;
        member_add(MemberRequest) -> MutationReply = members::add;
        member_promote(MemberRequest) -> MutationReply = members::promote;
        member_demote(MemberRequest) -> MutationReply = members::demote;
        member_remove(MemberRequest) -> MutationReply = members::remove;
        member_replace(MemberReplaceRequest) -> MutationReply = members::replace;
        leader_transfer(LeaderTransferRequest) -> LeaderTransferReply = members::transfer;
        token_create(TokenCreateRequest) -> TokenCreateReply = tokens::create;
        token_list(ReadRequest) -> TokenListReply = tokens::list;
        token_revoke(TokenRevokeRequest) -> MutationReply = tokens::revoke;
        certificate_list(ReadRequest) -> CertificateListReply = certificates::list;
        certificate_end(CertificateEndRequest) -> MutationReply = certificates::end;
        authority_show(ReadRequest) -> AuthorityShowReply = authority::show;
        authority_rotate(AuthorityRotateRequest) -> MutationReply = authority::rotate;
        authority_retire(Mutation) -> MutationReply = authority::retire;
        cluster_key_show(ReadRequest) -> ClusterKeyShowReply = cluster_key::show;
        cluster_key_rotate(Mutation) -> MutationReply = cluster_key::rotate;
        cluster_key_fetch(ClusterKeyFetchRequest) -> ClearKey = cluster_key::fetch;
        host_enrol(HostEnrolRequest) -> MutationReply = enrolment::enrol;
        host_set(HostEnrolRequest) -> MutationReply = enrolment::enrol;
        host_act(HostActRequest) -> HostActReply = lifecycle::act;
        host_credentials(HostCredentialsRequest) -> MutationReply = enrolment::change_login;
        host_device(HostDeviceRequest) -> MutationReply = enrolment::devices::edit;
        host_list(ReadRequest) -> HostListReply = hosts::list;
        host_show(HostRequest) -> HostShowReply = hosts::show;
        host_maintenance(HostMaintenanceRequest) -> MutationReply = lifecycle::set_maintenance;
        host_confirm_dead(HostConfirmDeadRequest) -> MutationReply = lifecycle::confirm_dead;
        host_release(HostReleaseRequest) -> MutationReply = lifecycle::release;
        fence_test(HostRequest) -> FenceTestReply = fences::test;
        fence_status(FenceStatusRequest) -> FenceStatusReply = fences::list;
        segment_create(SegmentCreateRequest) -> MutationReply = segments::create;
        segment_set(SegmentSetRequest) -> MutationReply = segments::set_evacuation;
        policy_set(PolicySetRequest) -> MutationReply = segments::set_policy;
        location_list(ReadRequest) -> LocationListReply = segments::list_locations;
        placement_set(PlacementSetRequest) -> MutationReply = placement::change;
        host_restore_plan(HostRequest) -> HostDrainPlanReply = placement::restore_plan;
        segment_place(SegmentPlaceRequest) -> MutationReply = segments::set_placement;
        segment_recover(SegmentRecoverRequest) -> MutationReply = segments::set_recovery;
        host_place(HostPlaceRequest) -> MutationReply = lifecycle::place;
        host_reserve(HostReserveRequest) -> MutationReply = lifecycle::reserve;
        segment_delete(SegmentDeleteRequest) -> MutationReply = segments::delete;
        segment_list(ReadRequest) -> SegmentListReply = segments::list;
        instance_show(InstanceRequest) -> Instance = instances::show;
        instance_export(InstanceRequest) -> Instance = instances::export;
        host_drain_plan(HostDrainPlanRequest) -> HostDrainPlanReply = instances::drain_plan;
        instance_act(InstanceActRequest) -> MutationReply = instances::act;
        instance_forget(InstanceForgetRequest) -> MutationReply = instances::forget;
        server_migrate(ServerMigrateRequest) -> MutationReply = servers::migrate;
        explain(ExplainRequest) -> ExplainReply = explain::show;
        arm(Mutation) -> MutationReply = arming::arm;
        disarm(Mutation) -> MutationReply = arming::disarm;
        disarm_for(DisarmForRequest) -> MutationReply = arming::disarm_for;
        settings_set(SettingsSetRequest) -> MutationReply = settings::set;
        upgrade(Mutation) -> UpgradeReply = upgrade::upgrade;
        examine(ExamineRequest) -> ExamineReply = diagnostics::collect;
        foresee(ForeseeRequest) -> ForeseeReply = dry_run::run;
        what_if(WhatIfRequest) -> WhatIfReply = what_if::show;
        finding_set(FindingSetRequest) -> MutationReply = protection::set_finding;
        api_token_create(ApiTokenCreateRequest) -> MutationReply = api_tokens::create;
        api_token_list(ReadRequest) -> ApiTokenListReply = api_tokens::list;
        api_token_revoke(IntegrationRequest) -> MutationReply = api_tokens::revoke;
        notify_set(NotifySetRequest) -> MutationReply = notify_targets::set;
        notify_list(ReadRequest) -> NotifyListReply = notify_targets::list;
        notify_remove(IntegrationRequest) -> MutationReply = notify_targets::remove;
        notify_test(IntegrationRequest) -> Unit = notify_targets::test;
        site_plan(SitePlanRequest) -> SitePlanReply = enrolment::site::plan;
        device_match(DeviceMatchRequest) -> DeviceMatchReply = enrolment::matching::find_host;
        host_apply(HostApplyRequest) -> MutationReply = enrolment::site::apply;
    }
    streaming {
        instance_list(ReadRequest) -> InstanceListStream<Instance> = instances::list;
        instance_targets(InstanceTargetsRequest) -> InstanceTargetsStream<InstanceTargetsReply> = instances::targets;
        forecasts(ForecastRequest) -> ForecastsStream<GuestForecast> = protection::forecasts;
        incident_list(IncidentRequest) -> IncidentListStream<IncidentReport> = incidents::list;
        finding_list(ReadRequest) -> FindingListStream<ProtectionFinding> = protection::list_findings;
        rule_list(ReadRequest) -> RuleListStream<RuleReport> = placement::list_rules;
        servers(ServersRequest) -> ServersStream<ServersReply> = servers::list;
        event_list(EventListRequest) -> EventListStream<EventRecord> = events::list;
        backup(BackupRequest) -> BackupStream<BackupPart> = backup::take;
        audit_list(AuditListRequest) -> AuditListStream<AuditedEvent> = audit::list;
    }
}
