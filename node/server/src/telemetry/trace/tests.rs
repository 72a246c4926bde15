use prost::Message;
use quorumfence_machine::{Doubt, LogIndex, Millis, Proof};
use quorumfence_node_core::sample::{ME, host};

use super::otlp::{ExportRequest, Resource, ResourceSpans, ScopeSpans};
use super::*;

const CLUSTER: ClusterId = ClusterId([1; 16]);
const TOKEN: Token = Token(LogIndex(41));
const VM: InstanceId = InstanceId([9; 16]);

/// Controller 1's timeline for host a, with an event every ten milliseconds.
fn moments(kinds: Vec<TimelineKind>) -> Vec<TimelineEvent> {
    let moment = |(sequence, kind): (u64, TimelineKind)| TimelineEvent {
        sequence,
        at: Millis(sequence * 10),
        wall: WallMillis(sequence * 10),
        host: host("a"),
        token: Some(TOKEN),
        kind,
    };
    (1..).zip(kinds).map(moment).collect()
}

fn committed(event: Event) -> TimelineKind {
    TimelineKind::Committed { at: LogIndex(41), event }
}

fn decided() -> TimelineKind {
    committed(Event::FenceDecided { host: host("a"), token: TOKEN })
}

fn permit(executor: ControllerId, attempt: u32) -> TimelineKind {
    committed(Event::PermitGranted { host: host("a"), token: TOKEN, executor, level: 0, attempt })
}

fn failed() -> TimelineKind {
    let why = Outcome::Unknown(Doubt::Timeout);
    committed(Event::FenceAttemptFailed { host: host("a"), token: TOKEN, level: 0, why })
}

fn fenced() -> TimelineKind {
    let proof = Proof::PowerOffVerified { level: 0, ordered: true };
    committed(Event::HostFenced { host: host("a"), token: TOKEN, proof })
}

fn finished() -> TimelineKind {
    committed(Event::RecoveryFinished { host: host("a"), token: TOKEN, started: 1, parked: 0 })
}

/// A fence whose first attempt is controller 2's, and fails.
fn scenario() -> Vec<TimelineKind> {
    let device = || "bmc".to_owned();
    vec![
        decided(),
        permit(ControllerId(2), 1),
        failed(),
        permit(ME, 2),
        TimelineKind::OffSent { device: device(), since_lost: None },
        TimelineKind::OffRead { device: device() },
        TimelineKind::OffConfirmed { device: device() },
        fenced(),
        TimelineKind::StartOrdered { instance: VM, to: host("b"), since_proof: None },
        TimelineKind::StartAnswered { instance: VM, to: host("b"), outcome: Outcome::Observed(InstanceState::Running) },
        finished(),
    ]
}

fn exported(me: ControllerId, leads: bool, kinds: Vec<TimelineKind>) -> Vec<Span> {
    let mut tracer = Tracer::new(CLUSTER, me);
    moments(kinds).iter().flat_map(|moment| tracer.take(moment, leads)).collect()
}

/// Returns each span's name, parent, start, end and number of events.
fn outline(spans: &[Span]) -> Vec<(String, String, u64, u64, usize)> {
    let parent = |span: &Span| spans.iter().find(|other| other.span_id == span.parent_span_id);
    let millis = |nanos| nanos / 1_000_000;
    let row = |span: &Span| {
        let parent = parent(span).map(|parent| parent.name.clone()).unwrap_or_default();
        (
            span.name.clone(),
            parent,
            millis(span.start_time_unix_nano),
            millis(span.end_time_unix_nano),
            span.events.len(),
        )
    };
    spans.iter().map(row).collect()
}

#[test]
fn a_fence_is_one_trace_from_its_decision_to_the_last_start() {
    let spans = exported(ME, true, scenario());
    let row = |name: &str, parent: &str, since, until, events| (name.into(), parent.into(), since, until, events);
    let expected = [
        row("attempt", "fence", 40, 80, 0),
        row("switch off", "attempt", 50, 70, 3),
        row("fence", "", 10, 80, 5),
        row("start", "fence", 90, 100, 0),
        row("recovery", "fence", 80, 110, 1),
    ];
    assert_eq!(outline(&spans), expected);
    assert!(spans.iter().all(|span| span.trace_id == spans[0].trace_id && span.trace_id.len() == 16));
    assert!(spans.iter().all(|span| span.span_id.len() == 8 && span.status.is_none()));
}

#[test]
fn each_controller_exports_its_own_part_of_the_same_trace() {
    let leader = exported(ME, true, scenario());
    let other = exported(ControllerId(2), false, scenario()[..4].to_vec());
    let [attempt] = &other[..] else { panic!("{other:?}") };
    let root = leader.iter().find(|span| span.name == "fence").expect("the leader tells it");
    assert_eq!((&attempt.trace_id, &attempt.parent_span_id), (&root.trace_id, &root.span_id));
    let why = attempt.status.as_ref().map(|status| status.message.as_str());
    assert_eq!(why, Some("level 1 did not prove a off, token #41: unknown, no answer before the deadline"));
    assert_eq!(exported(ControllerId(3), false, vec![decided(), permit(ME, 1), fenced(), finished()]), []);
}

#[test]
fn a_later_fence_of_a_host_is_another_trace_and_an_earlier_one_adds_nothing_to_it() {
    let later = Token(LogIndex(77));
    let again = committed(Event::FenceDecided { host: host("a"), token: later });
    let proof = Proof::PowerOffVerified { level: 0, ordered: false };
    let proven = committed(Event::HostFenced { host: host("a"), token: later, proof });
    let spans = exported(ME, true, vec![decided(), fenced(), again, finished(), proven]);
    let expected = [("fence".into(), String::new(), 10, 20, 2), ("fence".into(), String::new(), 30, 50, 2)];
    assert_eq!(outline(&spans), expected);
    assert_ne!(spans[0].trace_id, spans[1].trace_id);
}

#[test]
fn a_start_that_was_refused_or_got_lost_says_why() {
    let lost =
        TimelineKind::StartAnswered { instance: VM, to: host("b"), outcome: Outcome::Unknown(Doubt::Unreachable) };
    let ordered = TimelineKind::StartOrdered { instance: VM, to: host("b"), since_proof: None };
    let spans = exported(ME, false, vec![decided(), fenced(), ordered, lost]);
    let status = spans[0].status.clone().expect("it failed");
    assert_eq!(status, Status::error(Doubt::Unreachable.to_string()));
}

/// The encoding that the field numbers of opentelemetry-proto give.
const FROZEN: &str = "0a6c0a0a0a080a016b12030a0176125e125c0a1001010101010101010101010101010101120802020202020202022208030303\
                      03030303032a017330033901000000000000004102000000000000004a070a016e120218075a0c0903000000000000001201\
                      657a0612026e6f1802";

#[test]
fn spans_are_written_as_collectors_read_them() {
    let span = Span {
        trace_id: vec![1; 16],
        span_id: vec![2; 8],
        parent_span_id: vec![3; 8],
        name: "s".into(),
        kind: SpanKind::Client.into(),
        start_time_unix_nano: 1,
        end_time_unix_nano: 2,
        attributes: vec![KeyValue::number("n", 7)],
        events: vec![SpanEvent { time_unix_nano: 3, name: "e".into() }],
        status: Some(Status::error("no")),
    };
    let resource = Some(Resource { attributes: vec![KeyValue::text("k", "v")] });
    let scope_spans = vec![ScopeSpans { spans: vec![span] }];
    let request = ExportRequest { resource_spans: vec![ResourceSpans { resource, scope_spans }] };
    assert_eq!(hex::encode(request.encode_to_vec()), FROZEN);
}
