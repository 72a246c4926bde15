//! Dry runs: applies a change to a copy of the state and reports what the leader would decide next.

use quorumfence_machine::{Actor, Change, Event, GuestAction, Rejected, RequestId, Version};
use quorumfence_node_core::controller::{Controller, DryRunResult};
use quorumfence_node_core::environment::Environment;
use quorumfence_proto::pb::foresee_request::Wish;
use quorumfence_proto::{convert, pb};
use quorumfence_raft::Runtime;

use super::mutation::checked_reason;
use super::{Caller, Error, Node, arming, authority, enrolment, lifecycle, members, upgrade};

/// The longest operation has four changes that depend on each other.
const EARLIER_MAX: usize = 16;

/// Returns what a change would do, without making it.
pub async fn run<E: Environment>(
    node: &Node<E>,
    caller: &Caller,
    request: pb::ForeseeRequest,
) -> Result<pb::ForeseeReply, Error> {
    let by = caller.authorize_change()?;
    node.leader_read_barrier(false).await?;
    let known = Version(request.known_version);
    if request.after.len() > EARLIER_MAX {
        return Err(Error::InvalidArgument(format!("a dry run follows at most {EARLIER_MAX} changes")));
    }
    let mut reply = dispatch(node, by, convert::list(request.after, "after")?, request.wish).await?;
    // An older client fails on an event that it cannot read.
    let is_known = |event: &pb::Event| Event::try_from(event.clone()).is_ok_and(|event| event.is_known_in(known));
    reply.events.retain(is_known);
    reply.next.retain(is_known);
    Ok(reply)
}

async fn dispatch<E: Environment>(
    node: &Node<E>,
    by: Actor,
    earlier: Vec<Change>,
    wish: Option<Wish>,
) -> Result<pb::ForeseeReply, Error> {
    let mut steps = Vec::new();
    let change: Change = match wish {
        Some(Wish::Change(change)) => change.try_into()?,
        Some(Wish::HostEnrol(enrolment)) => enrolment::change(node, enrolment).await?,
        Some(Wish::Request(name)) => return check_unused_id(node, RequestId(convert::uuid(name, "request")?)),
        Some(Wish::HostCredentials(request)) => enrolment::login_change(node, request).await?,
        Some(Wish::HostDevice(request)) => enrolment::devices::change(node, request).await?,
        Some(Wish::AuthorityRotate(request)) => authority::begin_rotation(node, request.brought)?,
        Some(Wish::Member(pb::MemberWish { wish: Some(wish) })) => return members::dry_run(node, by, wish).await,
        Some(Wish::Upgrade(_)) => match upgrade::next(node).await? {
            Some(to) => {
                steps = upgrade::consequences(node, to);
                Change::ClusterUpgrade { to }
            }
            None => return Ok(pb::ForeseeReply::default()),
        },
        Some(Wish::LeaderTransfer(pb::LeaderTransferRequest { wish: Some(wish), .. })) => {
            return members::dry_run_transfer(node, wish).await;
        }
        Some(Wish::Member(pb::MemberWish { wish: None }) | Wish::LeaderTransfer(_)) | None => {
            return Err(Error::missing_field("wish"));
        }
    };
    if let Change::Arm { reason }
    | Change::Disarm { reason }
    | Change::DisarmFor { reason, .. }
    | Change::HostMaintenance { reason: Some(reason), .. }
    | Change::HostConfirmDead { reason, .. } = &change
    {
        checked_reason(reason)?;
    }
    if let Change::HostConfirmDead { host, .. } = &change {
        lifecycle::check_no_fresh_writes(node, host)?;
    }
    if let Change::InstanceRequest { action: GuestAction::ConfirmDisks, .. } = &change {
        super::instances::check_no_unknown_host(node).await?;
    }
    if let Change::Placement(change) = &change {
        super::placement::check(node, change).await?;
    }
    if let Change::Finding(change) = &change {
        super::protection::check(change)?;
    }
    if let Change::Host { step, .. } = &change {
        lifecycle::check_step(step)?;
    }
    steps.extend(enrolment::steps(node, &change));
    let is_arming = matches!(change, Change::Arm { .. });
    let mut reply = evaluate(node, steps, move |controller| controller.dry_run_after(by, earlier, change)).await?;
    if is_arming {
        reply.survival = arming::survival(node).await?;
    }
    Ok(reply)
}

/// Refuses a request id that was used before, and reports its outcome.
fn check_unused_id<E: Environment>(node: &Node<E>, request: RequestId) -> Result<pb::ForeseeReply, Error> {
    let Some(first) = node.controller.replica().read(|state| state.answered(&request).cloned()) else {
        return Ok(pb::ForeseeReply::default());
    };
    let outcome = first.reply.map_or_else(|why| format!("refused ({why})"), |_| "carried out".into());
    Err(Error::AlreadyExists(format!(
        "this request was {outcome} before (log {}), so nothing was done now. Things may have changed since: \
         'quorumfence event list' shows how, and another --request-id makes a new request",
        first.at
    )))
}

/// Runs a dry run on the blocking pool, because it can be slow.
pub(super) async fn evaluate<E: Environment>(
    node: &Node<E>,
    steps: Vec<String>,
    run: impl FnOnce(&Controller<E>) -> Result<DryRunResult, Rejected> + Send + 'static,
) -> Result<pb::ForeseeReply, Error> {
    let controller = node.controller.clone();
    let result = E::Runtime::spawn_blocking(move || run(&controller)).await;
    let result = result.map_err(|error| Error::Internal(error.to_string()))?;
    let outcome = result?;
    Ok(pb::ForeseeReply {
        events: outcome.events.into_iter().map(Into::into).collect(),
        next: outcome.next.into_iter().map(Into::into).collect(),
        steps,
        arm_effects: outcome.arm_effects,
        survival: Vec::new(),
    })
}
