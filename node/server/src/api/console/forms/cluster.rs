//! Forms that act on the cluster and its controllers.

use quorumfence_machine::Settings;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::access::RotateClusterKey;
use quorumfence_node_client::operation::arm::preview_effects;
use quorumfence_node_client::operation::settings::{SETTINGS, SettingsValues};
use quorumfence_node_client::output::Format;
use quorumfence_node_client::view::arming::Preview;

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::cluster;

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let row = request.cluster()?;
    Ok(match request.parameter("action") {
        "arm" => {
            let despite = Field::new("despite", "Overrule the doctor", Kind::Text).help(
                "The first arming is refused while the doctor objects, unless you say here why that does not matter.",
            );
            let state = &request.snapshot.state;
            let lost = state.hosts().filter(|host| matches!(host.state, quorumfence_machine::HostState::Lost { .. }));
            Form::new("Arm the cluster", "/", cluster::arm)
                .says("The cluster will power off hosts that a quorum finds dead, and restart their guests elsewhere.")
                .fields((!row.was_armed()).then_some(despite))
                .dangerous(&row.name)
                .based_on(Vec::from_iter(lost.map(|host| &host.id)))
        }
        "disarm" => Form::new("Disarm the cluster", "/", cluster::disarm)
            .says("No new fence starts, and those under way are paused. Guests of a host that dies stay down.")
            .fields([Field::new("forMs", "Arm again after", Kind::Duration).help("Such as 2h. Empty stays disarmed.")])
            .asks_why(),
        "settings" => Form::new("Edit settings", "/settings", cluster::set_settings).edits(settings(&row.settings)),
        "upgrade" => Form::new("Raise the cluster version", "/controllers", cluster::upgrade)
            .says("The cluster begins to use all that this release adds. No controller can go back to an earlier one then.")
            .dangerous(&row.name),
        "rotate-key" => Form::new("Replace the cluster key", "/controllers", cluster::rotate_key)
            .says("The controllers share a new key, and encrypt all passwords, definitions and TPM state with it.")
            .says(RotateClusterKey::CONSEQUENCES)
            .dangerous(&row.name),
        "confirm-disks" => super::instances::confirm_disks(request),
        "protect" => super::instances::protect_several(request),
        "new-location" => super::locations::create(),
        "new-rule" => super::rules::create(),
        "new-segment" => super::segments::create(),
        _ => return Err(not_found("action")),
    })
}

/// Says what arming would set off now.
pub(in crate::api::console) async fn arming_preview(request: &PageRequest) -> Vec<String> {
    let (mut preview, mut client) = (Preview::default(), request.web.client(&request.session.user));
    client.set_limit(std::time::Duration::from_secs(5));
    if let Err(failure) = preview_effects(&mut client, "preview", &mut preview).await {
        tracing::debug!(failure.message, "the leader did not say what arming sets off");
    }
    preview.text(Format::Table).lines().filter(|line| !line.is_empty()).map(Into::into).collect()
}

pub(in crate::api::console) fn settings(now: &Settings) -> Vec<Field> {
    let values = serde_json::json!(SettingsValues::of(now.clone()));
    let mut fields = Vec::new();
    for setting in SETTINGS.iter() {
        let Some((label, name)) = &setting.web else { continue };
        let value = &values[setting.key];
        let field = match value.as_str() {
            Some(time) => Field::new(name, *label, Kind::Duration).value(time),
            None => Field::new(name, *label, Kind::Number(0, u32::MAX.into())).value(value),
        };
        fields.push(field.help(setting.help));
    }
    fields
}

pub(in crate::api::console) fn of_controller(request: &PageRequest) -> Result<Form, Failure> {
    let state = &request.snapshot.state;
    let id = request.parameter("controller").parse().ok().filter(|id| state.controllers().any(|row| row.id == *id));
    let id: quorumfence_machine::ControllerId = id.ok_or_else(|| not_found("controller"))?;
    let is_voter = state.cluster().is_some_and(|cluster| cluster.voters.contains(&id));
    let steps: &[&str] = if is_voter { &["demote"] } else { &["add", "promote", "remove"] };
    Ok(match request.parameter("action") {
        "lead" => Form::new(format!("Make {id} the leader"), "/controllers", cluster::make_leader).fields([reason()]),
        "role" => Form::new(format!("Change the role of {id}"), "/controllers", cluster::change_member)
            .says("add makes a joined controller a learner, and promote a learner a voter. demote takes a vote away.")
            .says("remove takes a learner out for good: its machine can only join again under a new id.")
            .fields([Field::choice("step", "Step", steps).required()])
            .dangerous(id),
        _ => return Err(not_found("action")),
    })
}
