//! Sends a change through the call that carries it. The same description serves its dry run.

use quorumfence_machine::{AuthorityStep, Change, HostId, IntegrationChange, KeyStep, ServiceStep};
use quorumfence_proto::pb::member_wish;
use quorumfence_proto::{convert, pb};

use crate::client::Client;
use crate::{Exit, Failure, rpc};

/// Commits an operator's change, and returns its entry.
pub async fn change(client: &mut Client, change: Change, mutation: pb::Mutation) -> Result<u64, Failure> {
    let because = |reason| Some(pb::Mutation { reason, ..mutation.clone() });
    let given = Some(mutation.clone());
    macro_rules! send {
        ($method:ident, $request:ident { $($fields:tt)* }) => {
            rpc!(client.change, $method, pb::$request { $($fields)* })?.at
        };
    }
    #[expect(clippy::wildcard_enum_match_arm, reason = "operators propose few kinds of change")]
    Ok(match change {
        Change::Arm { reason } => send!(arm, Mutation { reason, request: mutation.request }),
        Change::Disarm { reason } => send!(disarm, Mutation { reason, request: mutation.request }),
        Change::DisarmFor { reason, lasts } => {
            send!(disarm_for, DisarmForRequest { mutation: because(reason), lasts_ms: lasts.0 })
        }
        Change::SegmentCreate { segment } => {
            send!(segment_create, SegmentCreateRequest { mutation: given, segment: Some(segment.into()) })
        }
        Change::SegmentRecovery { segment, method, rules } => {
            let method = method.map(|method| pb::RecoveryMethod::from(method).into());
            let recovery = Some(pb::SegmentRecovery { segment: segment.into(), method, rules: rules.map(Into::into) });
            send!(segment_recover, SegmentRecoverRequest { mutation: given, recovery })
        }
        Change::SegmentPlacement { segment, overcommit_percent, shared_storage } => {
            let (segment, shared_storage) = (segment.into(), shared_storage.map(Into::into));
            send!(segment_place, SegmentPlaceRequest { mutation: given, segment, overcommit_percent, shared_storage })
        }
        Change::SegmentSwitch { segment, evacuation_enabled } => {
            let evacuation_enabled = Some(evacuation_enabled);
            send!(segment_set, SegmentSetRequest { mutation: given, segment: segment.into(), evacuation_enabled })
        }
        Change::Authority(AuthorityStep::Retire) => rpc!(client.change, authority_retire, mutation)?.at,
        Change::Key(KeyStep::Begin) => rpc!(client.change, cluster_key_rotate, mutation)?.at,
        Change::SegmentDelete { segment } => {
            send!(segment_delete, SegmentDeleteRequest { mutation: given, segment: segment.into() })
        }
        Change::Policy(change) => send!(policy_set, PolicySetRequest { mutation: given, change: Some(change.into()) }),
        Change::Placement(change) => {
            send!(placement_set, PlacementSetRequest { mutation: given, change: Some(change.into()) })
        }
        Change::Finding(change) => {
            send!(finding_set, FindingSetRequest { mutation: given, change: Some(change.into()) })
        }
        Change::InstanceRequest { instance, action } => {
            let (instance, action) = (instance.0.into(), Some(action.into()));
            send!(instance_act, InstanceActRequest { mutation: given, instance, action })
        }
        Change::InstanceForget { instance } => {
            send!(instance_forget, InstanceForgetRequest { mutation: given, instance: instance.0.into() })
        }
        Change::JoinTokenRevoke { id } => send!(token_revoke, TokenRevokeRequest { mutation: given, id: id.into() }),
        Change::CertificatesEnd { of, end } => {
            let (of, end) = (Some(of.into()), pb::CertificatesEnd::from(end).into());
            send!(certificate_end, CertificateEndRequest { mutation: given, of, end })
        }
        Change::Integration(IntegrationChange::TokenRevoke(id)) => {
            send!(api_token_revoke, IntegrationRequest { mutation: given, id: id.into() })
        }
        Change::Integration(IntegrationChange::TargetRemove(id)) => {
            send!(notify_remove, IntegrationRequest { mutation: given, id: id.into() })
        }
        other => of_host(client, other, mutation).await?,
    })
}

async fn of_host(client: &mut Client, change: Change, mutation: pb::Mutation) -> Result<u64, Failure> {
    let because = |reason| Some(pb::Mutation { reason, ..mutation.clone() });
    let given = Some(mutation.clone());
    macro_rules! send {
        ($method:ident, $host:ident, $request:ident { $($fields:tt)* }) => {
            rpc!(client.change, $method, pb::$request { host: HostId::into($host), $($fields)* })?.at
        };
    }
    #[expect(clippy::wildcard_enum_match_arm, reason = "operators propose few kinds of change")]
    Ok(match change {
        Change::Host { host, step } => {
            send!(host_act, host, HostActRequest { mutation: given, step: Some(step.into()), only_if_empty: false })
        }
        Change::HostMaintenance { host, reason } => {
            let (start, mutation) = (reason.is_some(), reason.map_or(given, because));
            send!(host_maintenance, host, HostMaintenanceRequest { mutation, start, is_drained: false })
        }
        Change::HostConfirmDead { host, reason, boot } => {
            let boot = boot.map(|boot| boot.0.into());
            send!(host_confirm_dead, host, HostConfirmDeadRequest { mutation: because(reason), boot })
        }
        Change::HostRelease { host } => send!(host_release, host, HostReleaseRequest { mutation: given }),
        Change::HostService { host, step: step @ (ServiceStep::Reserve | ServiceStep::Unreserve) } => {
            send!(host_reserve, host, HostReserveRequest { mutation: given, end: step == ServiceStep::Unreserve })
        }
        Change::HostPlace { host, segment, label, .. } => {
            let (segment, label) = (segment.into(), convert::label_message(label));
            send!(host_place, host, HostPlaceRequest { mutation: given, segment, label })
        }
        other => return Err(Failure::new(Exit::Failed, format!("no call carries the change '{other}'"))),
    })
}

/// Changes the members, and returns the entry.
pub async fn members(client: &mut Client, wish: member_wish::Wish, mutation: pb::Mutation) -> Result<u64, Failure> {
    let mutation = Some(mutation);
    let reply = match wish {
        member_wish::Wish::Add(controller) => {
            rpc!(client.change, member_add, pb::MemberRequest { mutation, controller })
        }
        member_wish::Wish::Promote(controller) => {
            rpc!(client.change, member_promote, pb::MemberRequest { mutation, controller })
        }
        member_wish::Wish::Demote(controller) => {
            rpc!(client.change, member_demote, pb::MemberRequest { mutation, controller })
        }
        member_wish::Wish::Remove(controller) => {
            rpc!(client.change, member_remove, pb::MemberRequest { mutation, controller })
        }
        member_wish::Wish::Replace(request) => {
            rpc!(client.change, member_replace, pb::MemberReplaceRequest { mutation, ..request })
        }
    };
    Ok(reply?.at)
}
