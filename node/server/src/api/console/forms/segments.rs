//! Forms for segments.

use quorumfence_machine::{FencingOptions, GuestCheckTiming, LOSSES_MAX, RecoveryMethod, Reserve, Segment, State};
use quorumfence_node_client::Failure;
use quorumfence_node_client::view::segment::{INHERITABLE, SegmentView};

use super::locations;
use crate::api::console::form::{Field, Form, Kind, reason};
use crate::api::console::not_found;
use crate::api::console::pages::PageRequest;
use crate::api::web::actions::segments::{self, PLATFORMS};

const BACK: &str = "/segments";

/// Returns the values that a location can pass on, and marks those that it does.
fn inheritable(segment: &Segment) -> [Field; 3] {
    let view = SegmentView::from(segment.clone());
    let mut fields = locations::inheritable(view.ha_enabled, view.failure_threshold, view.evacuation_enabled);
    for (field, (name, _)) in fields.iter_mut().zip(INHERITABLE) {
        if let Some(location) = view.location.as_ref().filter(|_| view.inherited.contains(&name)) {
            field.label += &format!(" (from {location}, until you change it)");
        }
    }
    fields
}

fn location(state: &State, segment: &Segment) -> Vec<Field> {
    if state.locations().next().is_none() {
        return Vec::new();
    }
    let view = SegmentView::from(segment.clone());
    let names = std::iter::once(String::new()).chain(state.locations().map(|location| location.id.to_string()));
    let mut fields = vec![
        Field::new("location", "Location", Kind::OptionalChoice(names.collect()))
            .value(view.location.map(|id| id.to_string()).unwrap_or_default())
            .help("A segment that joins one keeps the values in which it differs from the defaults."),
    ];
    let own = Vec::from_iter(INHERITABLE.iter().map(|(name, _)| *name).filter(|name| !view.inherited.contains(name)));
    if !own.is_empty() {
        fields.push(Field::checklist("inherit", "Take these from the location", own, []));
    }
    fields
}

fn policy(segment: &Segment) -> [Field; 7] {
    [
        Field::duration("checkIntervalMs", "Check interval", segment.check_interval.0)
            .help("Keep threshold times interval longer than a reboot of your switches."),
        Field::duration("stopGraceMs", "Stop grace", segment.policy.stop_grace.0)
            .help("How long a host may take to come back after it announced a stop."),
        Field::choice("method", "Recovery method", RecoveryMethod::ALL.map(RecoveryMethod::name))
            .value(segment.method.name())
            .help("auto uses ordinary hosts, reserved_host reserved ones; the other two try one kind first."),
        Field::new("minimumHealthyPercent", "Minimum healthy", Kind::Number(0, 100))
            .value(segment.minimum_healthy_percent)
            .help("In percent of its hosts. Below it, fences wait for a person."),
        Field::switch("powerOn", "Power on after a fence", segment.policy.power_on),
        Field::switch("recoverAfterShutdown", "Recover after a shutdown", *segment.policy.recover_after_shutdown).help(
            "The guests of a host that was shut down start elsewhere once it reads Off, and not after the grace.",
        ),
        Field::new("storageHeartbeat", "Storage heartbeats", Kind::Text)
            .value(&*segment.policy.storage_heartbeat)
            .help(
                "off, rados:POOL or a shared directory. With the default wait, a silent host that stops writing \
                 there is fenced after 15 s.",
            ),
    ]
}

fn fencing(options: &FencingOptions) -> [Field; 4] {
    [
        Field::new("cephFencing", "Ceph fencing: off, or the cluster's fsid", Kind::Text)
            .value(&options.ceph)
            .help(FencingOptions::CEPH_RISK),
        Field::new("watchdogFencing", "Self-fencing: off, or a shared directory", Kind::Text)
            .value(&options.watchdog)
            .help(FencingOptions::WATCHDOG_RISK),
        Field::duration("watchdogLeaseMs", "Watchdog lease", options.lease.0)
            .help("Keep it longer than a reboot of your switches."),
        Field::switch("bmcHeartbeat", "BMC heartbeat", options.bmc_heartbeat)
            .help("A silent host that has also stopped restarting its BMC's timer is fenced within seconds."),
    ]
}

fn guest_checks(timing: GuestCheckTiming) -> [Field; 2] {
    [
        Field::duration("guestCheckIntervalMs", "Guest check interval", timing.interval.0)
            .help("How often guests are checked for a hang. With 0 each agent's own value applies, by default 30 s."),
        Field::new("guestCheckThreshold", "Guest check threshold", Kind::Number(0, GuestCheckTiming::THRESHOLD_MAX.into()))
            .value(timing.threshold)
            .help("Intervals without an answer and without I/O after which a guest hangs. With 0 each agent's own value applies, by default 3."),
    ]
}

/// Nova places its own servers.
fn planning(segment: &Segment) -> Vec<Field> {
    let planning = &segment.policy.planning;
    let fields = [
        Field::new("tolerate", "Host losses to tolerate", Kind::Number(0, LOSSES_MAX as u64))
            .value(planning.losses_wanted)
            .help("A person is called when the segment could not lose so many hosts."),
        Field::list("sharedStorage", "Shared storage", &segment.placement.shared_storage)
            .help("Paths below which all of its hosts see the same storage."),
        Field::new("overcommitPercent", "Memory limit", Kind::Number(10, 1000))
            .value(segment.placement.overcommit_percent)
            .help("In percent of a host's memory."),
        Field::new("vcpuPercent", "vCPU limit", Kind::Number(0, 6400))
            .value(planning.vcpu_percent)
            .help("In percent of a host's logical CPUs. 0 is no limit."),
        Field::duration("restoreAfterMs", "Restore hosts after", planning.restore_after.0)
            .help("A host that is back gets its guests again once it has been stable for this long. 0 is never."),
        Field::new("restoreUri", "Migration URI for that", Kind::Text).value(planning.restore_options().uri),
        Field::switch("restoreTls", "TLS for that", planning.restore_tls),
    ];
    if segment.platform.is_nova() { Vec::new() } else { fields.into() }
}

pub(super) fn create() -> Form {
    let platform = Field::choice("instances", "Instances", PLATFORMS.map(|(name, _)| name)).value(PLATFORMS[0].0);
    Form::new("Create segment", BACK, segments::create)
        .fields([Field::new("name", "Name", Kind::Text).required(), platform])
        .fields(inheritable(&Segment::default()))
        .fields(policy(&Segment::default()))
}

pub(in crate::api::console) fn of(request: &PageRequest) -> Result<Form, Failure> {
    let state = &request.snapshot.state;
    let segment = request.parameter("segment").parse().ok().and_then(|id| state.segment(&id));
    let segment = segment.ok_or_else(|| not_found("segment"))?;
    let members = state.hosts().filter(|host| host.segment() == Some(&segment.id));
    let reserved = members.filter(|host| host.service.reserve == Reserve::Reserved).map(|host| &host.id);
    let reserved =
        Field::list("reservedHosts", "Reserved hosts", reserved).help("Kept free for the guests of a dead host.");
    Ok(match request.parameter("action") {
        "edit" => Form::new(format!("Edit segment {}", segment.id), BACK, segments::set)
            .edits(location(state, segment))
            .fields(inheritable(segment))
            .fields(policy(segment))
            .fields(fencing(&segment.policy.fencing))
            .fields(guest_checks(*segment.policy.guest_checks))
            .fields(planning(segment))
            .fields([reserved, reason()]),
        "delete" => Form::new(format!("Delete segment {}", segment.id), BACK, segments::delete).dangerous(&segment.id),
        _ => return Err(not_found("action")),
    })
}
