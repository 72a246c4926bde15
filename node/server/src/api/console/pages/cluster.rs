//! Controllers and settings.

use quorumfence_machine::Version;
use quorumfence_node_client::view::dash;
use quorumfence_node_client::view::integration::{ApiTokenView, NotifyTargetView};
use quorumfence_node_client::view::member::MemberView;
use quorumfence_node_client::{Failure, rpc};
use quorumfence_proto::pb;
use tokio::time::timeout;

use super::PageRequest;
use crate::api::console::forms;
use crate::api::console::page::{ActionKind, Block, Cell, Page, Tone, age, text};
use crate::api::web::LEADER_TIMEOUT;
use crate::service::notify_targets;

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
        ("Cluster key", text(key_status(&snapshot.state))),
        ("Last entry applied", text(cluster.applied)),
    ];
    let columns = ["Controller", "Role", "State", "Last answer", "Entries behind", "Address", "Actions"];
    let mut details = Block::facts("Cluster", facts);
    if cluster.version < Version::NEWEST {
        details = details.with(ActionKind::Danger.to("Raise the cluster version", "/cluster/upgrade"));
    }
    if cluster.version >= Version::ROTATES_KEYS {
        details = details.with(ActionKind::Danger.to("Replace the cluster key", "/cluster/rotate-key"));
    }
    Ok(Page::new("Controllers", vec![Block::table("", &columns, rows, "No controller is known."), details]))
}

fn key_status(state: &quorumfence_machine::State) -> String {
    let Some(rotation) = state.key_rotation() else { return "never replaced".into() };
    let unready = Vec::from_iter(state.unready_for_key().iter().map(ToString::to_string));
    match rotation.key.filter(|_| rotation.stage == quorumfence_machine::KeyStage::Finished) {
        Some(key) => key.to_string(),
        None if unready.is_empty() => "being replaced".into(),
        None => format!("being replaced, which waits for {}", unready.join(", ")),
    }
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
        let path = format!("/targets/{}", target.name);
        let buttons = Cell::buttons(vec![
            ActionKind::Post.to("Send test", format!("{path}/test")),
            ActionKind::Form.to("Edit", format!("{path}/edit")),
            ActionKind::Danger.to("Remove", format!("{path}/remove")),
        ]);
        vec![
            text(target.name),
            text(target.protocol),
            text(target.destination),
            text(topics),
            text(target.pending),
            state,
            buttons,
        ]
    });
    let columns = ["Name", "Protocol", "Destination", "Topics", "Pending", "Delivery", "Actions"];
    let mut targets = Block::table("Notification targets", &columns, rows, "Nobody is notified of a failure.");
    for (protocol, label, _) in forms::targets::PROTOCOLS {
        targets = targets.with(ActionKind::Form.to(label, format!("/new-target/{protocol}")));
    }
    let tokens = Vec::from_iter(snapshot.state.api_tokens().map(|token| ApiTokenView::of(token, snapshot.taken)));
    let blocks = vec![
        settings.with(ActionKind::Form.to("Edit", "/cluster/settings")),
        targets,
        Block::listing("API tokens", &tokens),
    ];
    Ok(Page::new("Settings", blocks))
}
