//! Forms that act on a host.

use quorumfence_machine::{Host, HostLabel};
use quorumfence_node_client::Failure;
use quorumfence_node_client::operation::drain::DEFAULT_URI;

use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::{hosts, placement};

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let host = request.host()?;
    let (name, back) = (&host.id, format!("/hosts/{}", host.id));
    Ok(match request.parameter("action") {
        "enrol" => enrol(request, host, back),
        "add-device" => super::devices::add(host, back),
        "maintenance" => Form::new(format!("Start maintenance of {name}"), back, hosts::start_maintenance)
            .says("It is not fenced and gets no guests. Its guests stay, and are not recovered if it dies.")
            .asks_why(),
        "end-maintenance" => Form::new(format!("End maintenance of {name}"), back, hosts::end_maintenance)
            .says("If it is silent and has announced no stop, it is fenced at once. Wait until it is up.")
            .fields([reason()]),
        "drain" if request.snapshot.state.platform(name).is_nova() => Form::new(format!("Drain {name}"), back, hosts::drain)
            .says("Nova live-migrates its servers one after another. Then it goes into maintenance, and is disabled in Nova.")
            .fields([Field::new("to", "Targets", Kind::List).help("Leave it empty for the choice of Nova's scheduler.")])
            .asks_why(),
        "drain" => Form::new(format!("Drain {name}"), back, hosts::drain)
            .says("Its protected guests are live-migrated one after another. Then it goes into maintenance.")
            .fields([
                Field::new("to", "Targets", Kind::List).help("Leave it empty for any host of the segment."),
                Field::new("uri", "Migration URI", Kind::Text).value(DEFAULT_URI),
                Field::new("tls", "Encrypt the migration with TLS", Kind::Checkbox),
            ])
            .asks_why(),
        "restore" => Form::new(format!("Restore {name}"), back, placement::restore)
            .says("The guests that a drain or a recovery took from it are live-migrated back, one after another.")
            .fields([
                Field::new("uri", "Migration URI", Kind::Text).value(DEFAULT_URI),
                Field::new("tls", "Encrypt the migration with TLS", Kind::Checkbox),
                reason(),
            ]),
        "cancel-moves" => Form::new(format!("Stop moving guests for {name}"), back, placement::cancel_relocation)
            .says("A migration that is under way goes on to its end. No other begins.")
            .fields([reason()]),
        "labels" => Form::new(format!("Labels of {name}"), back, placement::set_labels).fields([
            Field::list("labels", "Labels", HostLabel::written(&host.life.labels)).help("Such as rack=a, licence=oracle. Rules refer to them."),
            reason(),
        ]),
        "power-on" => Form::new(format!("Power on {name}"), back, hosts::power_on)
            .says("It rejoins by itself once its agent runs. After a fence, the order waits until no power-off can still arrive.")
            .fields([reason()]),
        "end-quarantine" => Form::new(format!("End quarantine of {name}"), back, hosts::end_quarantine).fields([reason()]),
        action => dangerous(action, host, back)?.dangerous(name).based_on((host.agent.as_ref().map(|agent| agent.boot), host.up_boot())),
    })
}

fn dangerous(action: &str, host: &Host, back: String) -> Result<Form, Failure> {
    let name = &host.id;
    let cut = format!("The power of {name} will be cut without a shutdown.");
    Ok(match action {
        "fence" => Form::new(format!("Fence {name}"), back, hosts::fence)
            .says(cut + " Its protected guests start on other hosts.")
            .fields([Field::new("force", "Force: also if its heartbeats arrive", Kind::Checkbox)]),
        "power-off" => Form::new(format!("Power off {name}"), back, hosts::power_off)
            .says(cut + " It stays off until it is powered on.")
            .fields([Field::new("force", "Force: also if it runs guests, which then crash", Kind::Checkbox)]),
        "drill" => Form::new(format!("Drill {name}"), back, hosts::drill)
            .says(cut + " Each level switches it off and on. It must be empty and in maintenance.")
            .says("A device that belongs to another machine cuts that one's power instead.")
            .fields([Field::new("assumeEmpty", "Nova has no server on it", Kind::Checkbox)]),
        "recovery-drill" => Form::new(format!("Drill a recovery from {name}"), back, hosts::drill)
            .says(cut + " It must be in maintenance, and run one protected test guest and nothing else.")
            .says("It is powered on once that guest has written to a disk on another host.")
            .fields([Field::new("recover", "Test guest", Kind::Text).required().help("Its name or UUID. It crashes.")])
            .fields([Field::new("everyTarget", "Then start it on every other target", Kind::Checkbox)]),
        "watchdog-drill" => Form::new(format!("Drill the watchdog of {name}"), back, hosts::drill_watchdog)
            .says("Its lease runs out, and its watchdog resets it without a shutdown. It must be empty and in maintenance."),
        "recover-now" => Form::new(format!("Recover the guests of {name} now"), back, hosts::recover_now)
            .says("This ends the wait for its present failure. Stalled guests are stopped, and the host may be powered off."),
        "cancel" => Form::new(format!("Cancel the fence of {name}"), back, hosts::cancel)
            .says("No new attempt starts. If the host stays silent, its guests stay down until you fence it or confirm it dead."),
        "confirm-dead" => Form::new(format!("Confirm {name} dead"), back, hosts::confirm_dead)
            .says("This does not power the host off: your word replaces the proof. Check first that it has no power.")
            .says(format!("Its guests will start wherever a host can take them. If {name} still runs, they run twice and their disks are destroyed.")),
        "release" => Form::new(format!("Release {name}"), back, hosts::release)
            .says("It leaves its segment and is no longer monitored. Its fencing devices are forgotten."),
        _ => return Err(not_found("action")),
    })
}

fn enrol(request: &PageRequest, host: &Host, back: String) -> Form {
    let known = host.enrolment.as_ref();
    let segments = request.snapshot.state.segments().map(|segment| &segment.id);
    let mut fields = vec![
        Field::choice("segment", "Segment", segments).value(host.segment().map_or("", |id| id.as_str())).required(),
        Field::list("pings", "Ping", known.iter().flat_map(|known| known.pings()))
            .help("Addresses of the host, one on each of its networks. A host that answers is not fenced."),
        Field::list("healthChecks", "Health", known.iter().flat_map(|known| known.health_checks()))
            .help("Endpoints such as tcp://192.0.2.11:22."),
    ];
    if request.snapshot.state.segments().any(|segment| segment.platform.is_nova()) {
        let help = "Only if Nova knows the host by another name. Empty keeps it.";
        fields.push(Field::new("computeName", "Compute name", Kind::Text).help(help));
    }
    match known {
        Some(_) => Form::new(format!("Edit {}", host.id), back, hosts::enrol).edits(fields),
        None => Form::new(format!("Enrol {}", host.id), back, hosts::enrol)
            .says("Choose its segment now, and add its BMC on the next page.")
            .fields(fields),
    }
}
