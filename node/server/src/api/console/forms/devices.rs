//! Forms for fencing devices. Passwords go in, and never come back.

use quorumfence_machine::Host;
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::fence::Vouch;
use quorumfence_node_client::view::device::risk_of_leaving;

use crate::api::console::form::{Field, Form, Kind};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::devices;
use crate::service::enrolment::devices::select;

const TRIED_FIRST: &str = "A controller logs in and reads the power before anything is stored. Nothing is switched.";
const OPTIONS: &str = "One name=value on each line. A fence agent needs agent=NAME, and an outlet plug=NUMBER.";

fn secret() -> Field {
    Field::new("secrets", "Secret option", Kind::SecretPair).help("Such as kg=KEY or community=NAME.")
}

pub(super) fn add(host: &Host, back: String) -> Form {
    Form::new(format!("Add a fencing device to {}", host.id), back, devices::add).says(TRIED_FIRST).fields([
        Field::choice("driver", "Driver", ["ipmi", "redfish", "agent"]).value("ipmi"),
        Field::new("address", "Address", Kind::Text)
            .help("A name or an address, with a port if it is not the usual one."),
        Field::new("user", "User", Kind::Text),
        Field::new("password", "Password", Kind::Password),
        Field::new("level", "Level", Kind::Number(1, 255))
            .help("If it is empty, an outlet joins the host's other outlets, and any other device begins a new level."),
        Field::new("options", "Options", Kind::Pairs).help(OPTIONS),
        secret(),
        Field::new("loginTimeoutMs", "Login timeout", Kind::Duration).help("Only for a slow device, such as 10s."),
    ])
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let host = request.host()?;
    let enrolment = host.enrolment.as_ref().ok_or_else(|| not_found("device"))?;
    let device = select(&host.id, enrolment, request.parameter("device")).map_err(|_| not_found("device"))?;
    let (title, back) = (format!("{} of {}", device.name(), host.id), format!("/hosts/{}", host.id));
    let form = match request.parameter("action") {
        "edit" => Form::new(format!("Edit {title}"), back, devices::set).says(TRIED_FIRST).edits([
            Field::new("address", "Address", Kind::Text).value(&device.address),
            Field::new("user", "User", Kind::Text).value(&device.user),
            Field::new("password", "Password", Kind::Password).help("Empty keeps it. A new address needs it again."),
            Field::new("level", "Move to level", Kind::Number(1, 255)).help("Empty keeps it."),
            Field::new("options", "Options to set", Kind::Pairs).help(OPTIONS),
            secret(),
            Field::new("unset", "Options to remove", Kind::List),
            Field::new("loginTimeoutMs", "Login timeout", Kind::Duration).help("Empty keeps it."),
            Field::new("trust", "Trust it again, if it is distrusted", Kind::Checkbox),
        ]),
        "remove" => Form::new(format!("Remove {title}"), back, devices::remove)
            .says(risk_of_leaving(&host.id, enrolment, device, None).unwrap_or_else(|| "Later levels move up.".into()))
            .dangerous(&host.id),
        _ => return Err(not_found("action")),
    };
    // A number names another device once one before it is removed.
    Ok(form.based_on(Vec::from_iter(host.devices().map(|device| (device.name(), &device.sealed_password)))))
}

pub(in crate::api::console) fn vouch(request: &PageRequest) -> Result<Form, Failure> {
    let host = request.host()?;
    let wanted = request.parameter("level").parse().ok();
    let found = (1_u8..).zip(host.levels()).find(|(number, _)| Some(*number) == wanted);
    let (number, level) = found.ok_or_else(|| not_found("level"))?;
    let form =
        Form::new(format!("Vouch for level {number} of {}", host.id), format!("/hosts/{}", host.id), devices::vouch);
    Ok(form.says(Vouch::consequences(&host.id, level)).dangerous(&host.id).based_on(level.names()))
}
