use quorumfence_machine::{ControllerId, Event, HostEvent, StopKind, Verdict, Version};

use crate::invariants::NoNeedlessOutage;
use crate::invariants::sample::{Story, acquits, admitted, armed, boot, convicts, decided, granted, host, lost};
use crate::observation::{Cause, HostFact, Seen};

fn vote(verdict: Verdict) -> Event {
    Event::VoteCast { controller: ControllerId(1), host: host("a"), verdict }
}

fn fact(story: Story, fact: HostFact) -> Story {
    story.seen(Seen::Host { host: host("a"), fact })
}

fn fault(story: Story, what: &str) -> Story {
    story.seen(Seen::Fault { what: what.into() })
}

/// One voter and one healthy host, 30 s into the run.
fn healthy() -> Story {
    let (voters, version) =
        (Event::VotersChanged { voters: vec![ControllerId(1)] }, Event::ClusterUpgraded { version: Version::NEWEST });
    let events = vec![voters, version, vote(Verdict::Alive { boot: boot(1) }), admitted("a", 1), armed()];
    fact(Story::new(), HostFact::AgentStarted).entry(1, events).at(30_000)
}

fn isolated() -> Story {
    fault(healthy(), "isolate host a")
}

/// Fences the host at this second, with these events between the decision and the permit.
fn fenced(story: Story, second: u64, between: Vec<Event>) -> Story {
    let decision = vec![vote(Verdict::Unreachable), lost("a"), decided("a", 5)];
    story.at(second * 1000).entry(5, decision).entry(6, between).entry(7, vec![granted("a", 5, 1)]).sent(1, "a")
}

#[test]
fn a_silent_host_is_powered_off_only_after_ninety_seconds() {
    convicts::<NoNeedlessOutage>(&fenced(isolated(), 75, vec![]), "silent for only 45.000 s");
    acquits::<NoNeedlessOutage>(&fenced(isolated(), 121, vec![]));
}

#[test]
fn a_permit_after_the_fence_should_have_paused_allows_no_order() {
    let changed = |what| Event::HostChanged { host: host("a"), what };
    for (event, words) in [
        (Event::Disarmed { reason: String::new() }, "disarmed"),
        (vote(Verdict::Alive { boot: boot(1) }), "a majority hears it"),
        (changed(HostEvent::FenceCancelled { reason: String::new() }), "cancelled"),
        (changed(HostEvent::ReadsOff), "read off"),
    ] {
        convicts::<NoNeedlessOutage>(&fenced(isolated(), 121, vec![event]), words);
    }
}

#[test]
fn a_host_that_answers_on_any_network_is_powered_off_only_by_an_operator() {
    let story = fact(isolated(), HostFact::Probed { networks: 2 });
    convicts::<NoNeedlessOutage>(&fenced(story.clone(), 200, vec![]), "reachable");
    let what = HostEvent::FenceOrdered { reason: String::new(), force: false };
    acquits::<NoNeedlessOutage>(&fenced(story, 200, vec![Event::HostChanged { host: host("a"), what }]));
}

#[test]
fn a_planned_stop_and_a_boot_after_off_have_their_grace() {
    let announced = fact(healthy(), HostFact::StopAnnounced { kind: StopKind::Host, acknowledged: 1 });
    let booting = healthy().power_off("a", Cause::Outside).entry(2, vec![vote(Verdict::PoweredOff)]).power_on("a", 2);
    for (story, words) in [(announced, "announced a stop"), (booting, "was powered on")] {
        convicts::<NoNeedlessOutage>(&fenced(story.clone(), 300, vec![]), words);
        acquits::<NoNeedlessOutage>(&fenced(story, 940, vec![]));
    }
}
