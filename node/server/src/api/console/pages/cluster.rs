//! Segments, controllers and settings.

use std::collections::BTreeMap;

use quorumfence_machine::{Host, Reserve, Segment};
use quorumfence_node_client::duration::written;
use quorumfence_node_client::view::integration::{ApiTokenView, NotifyTargetView};
use quorumfence_node_client::view::member::MemberView;
use quorumfence_node_client::view::problem::named;
use quorumfence_node_client::view::segment::SegmentView;
use quorumfence_node_client::view::{age, dash};
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;
use tokio::time::timeout;

use super::PageRequest;
use crate::api::console::forms;
use crate::api::console::page::{ActionKind, Block, Cell, Page, Tone, switch, text};
use crate::api::web::LEADER_TIMEOUT;
use crate::service::{notify_targets, tolerance};

pub(in crate::api::console) fn segments(request: &PageRequest) -> Result<Page, Failure> {
    let state = &*request.snapshot.state;
    let losses = BTreeMap::from_iter(
        tolerance::losses(state, &request.snapshot.tolerances)
            .into_iter()
            .map(|(segment, losses)| (&segment.id, losses)),
    );
    let row = |segment: &&Segment| {
        let (id, members) =
            (&segment.id, Vec::from_iter(state.hosts().filter(|host| host.segment() == Some(&segment.id))));
        let reserved = members.iter().filter(|host| host.service.reserve == Reserve::Reserved);
        let reserved = named(&Vec::from_iter(reserved.map(|host: &&Host| host.id.to_string())));
        let mut buttons = vec![ActionKind::Form.to("Edit", format!("/segments/{id}/edit"))];
        buttons.extend(members.is_empty().then(|| ActionKind::Danger.to("Delete", format!("/segments/{id}/delete"))));
        vec![
            text(id).to(format!("/hosts?segment={id}")),
            switch(segment.policy.enabled),
            switch(segment.evacuation_enabled),
            text(format!("{} x {}", segment.failure_threshold, written(segment.check_interval.0))),
            text(segment.method),
            text(SegmentView::from((*segment).clone()).instances),
            text(members.len()),
            text(dash(Some(reserved).filter(|names| !names.is_empty()))),
            text(dash(losses.get(id).map(|losses| losses.figure()))),
            Cell::buttons(buttons),
        ]
    };
    let columns =
        ["Segment", "HA", "Evacuation", "Threshold", "Method", "Instances", "Hosts", "Reserved", "May lose", "Actions"];
    let empty = "There is no segment yet. A segment is a group of hosts that take each other's guests.";
    let block = request
        .paged(&Vec::from_iter(state.segments()), |rows| Block::table("", &columns, rows.iter().map(row), empty));
    Ok(Page {
        actions: vec![ActionKind::Form.to("Create segment", "/cluster/new-segment")],
        ..Page::new("Segments", vec![block])
    })
}

pub(in crate::api::console) fn controllers(request: &PageRequest) -> Result<Page, Failure> {
    let (snapshot, cluster) = (&*request.snapshot, request.cluster()?);
    let rows = snapshot.members.iter().cloned().map(MemberView::from).map(|member| {
        let leads = snapshot.leader.is_some_and(|leader| leader.0 == member.id);
        let answers = match member.answers.filter(|_| !snapshot.is_stale) {
            None => Tone::Idle.cell("not known"),
            Some(true) => Tone::Ok.cell("answers"),
            Some(false) => Tone::Bad.cell("does not answer"),
        };
        let mut buttons = vec![ActionKind::Danger.to("Change role", format!("/controllers/{}/role", member.id))];
        buttons.extend(
            (!leads && member.role == "voter")
                .then(|| ActionKind::Form.to("Make leader", format!("/controllers/{}/lead", member.id))),
        );
        let role = text(if leads { "leader" } else { member.role });
        vec![
            text(member.name),
            role,
            answers,
            text(age(member.answered_ms)),
            text(dash(member.behind)),
            text(member.address),
            Cell::buttons(buttons),
        ]
    });
    let facts = [
        ("Name", text(&cluster.name)),
        ("Id", text(cluster.id)),
        ("Served by", text(format!("{}, release {}", snapshot.controller, env!("CARGO_PKG_VERSION")))),
        ("Cluster version", text(cluster.version)),
        ("Last entry applied", text(cluster.applied)),
    ];
    let columns = ["Controller", "Role", "State", "Last answer", "Entries behind", "Address", "Actions"];
    Ok(Page::new(
        "Controllers",
        vec![Block::table("", &columns, rows, "No controller is known."), Block::facts("Cluster", facts)],
    ))
}

pub(in crate::api::console) async fn settings(request: &PageRequest) -> Result<Page, Failure> {
    let snapshot = &*request.snapshot;
    let fields = forms::cluster::settings(&request.cluster()?.settings);
    let rows = fields.into_iter().map(|field| vec![text(field.label), text(field.value), text(field.help)]);
    let settings = Block::table("Timings and limits", &["Setting", "Value", "Meaning"], rows, "");
    // Only the leader knows why a delivery fails.
    let mut client = request.web.client(&request.session.user);
    let asked = async {
        if snapshot.is_stale { None } else { rpc!(client.read, notify_list, pb::ReadRequest { local: false }).ok() }
    };
    let targets = timeout(LEADER_TIMEOUT, asked)
        .await
        .ok()
        .flatten()
        .map_or_else(|| notify_targets::reports(&snapshot.state), |reply| reply.targets);
    let targets = targets.into_iter().map(NotifyTargetView::of).collect::<Result<Vec<_>, _>>()?;
    let rows = targets.into_iter().map(|target| {
        let state = target.trouble().map_or_else(|| Tone::Ok.cell("no failure known"), |why| Tone::Bad.cell(why));
        let topics = target.subscription().replace(',', ", ");
        let test = Cell::buttons(vec![ActionKind::Post.to("Send test", format!("/targets/{}/test", target.name))]);
        vec![
            text(target.name),
            text(target.protocol),
            text(target.destination),
            text(topics),
            text(target.pending),
            state,
            test,
        ]
    });
    let columns = ["Name", "Protocol", "Destination", "Topics", "Pending", "Delivery", "Actions"];
    let none = "Nobody is notified of a failure. 'quorumfence notify set --help' shows how to add a target.";
    let tokens = Vec::from_iter(snapshot.state.api_tokens().map(|token| ApiTokenView::of(token, snapshot.taken)));
    let blocks = vec![
        settings.with(ActionKind::Form.to("Edit", "/cluster/settings")),
        Block::table("Notification targets", &columns, rows, none),
        Block::listing("API tokens", &tokens),
    ];
    Ok(Page::new("Settings", blocks))
}
