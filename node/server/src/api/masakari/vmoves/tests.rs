use quorumfence_machine::{
    Actor, Change, Evidence, Move, Notice, NoticeKind, NovaInstance, NovaState, OffSeen, Outcome, Parking, Platform,
    Refusal, Reply, Settings, Token, Verdict, Vote,
};
use quorumfence_node_core::sample::{Log, ME, boot, founding, host, instance, report};

use super::super::workflow;
use super::*;

const VM: InstanceId = InstanceId([1; 16]);

/// Host a ran three instances and is proven off, and a monitor said so.
struct Recovery {
    log: Log,
    fence: Token,
}

impl Recovery {
    fn begun(platform: Platform) -> Self {
        use quorumfence_machine::InstanceState::Running;
        let (names, mut log) = (["a", "b"], Log::default());
        for mut change in founding(Settings::default(), &names) {
            if let Change::SegmentCreate { segment } = &mut change {
                segment.platform = platform;
            }
            log.apply(Actor::Controller(ME), change).expect("the cluster can be founded");
        }
        let listed = (1..=3).filter(|_| platform == Platform::Libvirt).map(|number| instance(number, Running));
        log.report("a", report(1, listed.collect()));
        log.report("b", report(2, Vec::new()));
        let vote = |name, verdict| Vote { host: host(name), verdict, evidence: Evidence::default() };
        log.vote((1..).zip(names).map(|(number, name)| vote(name, Verdict::Alive { boot: boot(number) })).collect());
        let mut recovery = Self { log, fence: Token::default() };
        for (number, name) in (1..).zip(names) {
            recovery.done(Change::HostAdmit { host: host(name), boot: boot(number) });
        }
        recovery.log.vote(vec![vote("a", Verdict::Unreachable)]);
        let lost_at = recovery.log.last();
        let Reply::Fence(token) = recovery.done(Change::FenceDecide { host: host("a"), lost_at }) else {
            panic!("it is decided")
        };
        recovery.fence = token;
        let life = Settings::default().permit_life;
        let Reply::Permit(permit) = recovery.done(Change::PermitGrant { token, executor: ME, level: 0, life }) else {
            panic!("it is granted")
        };
        let off = Outcome::Observed(OffSeen { reads: 2, sessions: 2, ordered: true });
        recovery.done(Change::FenceResult { token, permit, outcomes: vec![off] });
        let notice = Notice {
            host: host("a"),
            kind: NoticeKind::HostStopped,
            generated: WallMillis(0),
            details: BTreeMap::new(),
        };
        recovery.done(Change::NotificationCreate { notice });
        recovery
    }

    fn done(&mut self, change: Change) -> Reply {
        self.log.apply(Actor::Controller(ME), change).expect("it is accepted")
    }

    fn plan(&mut self, to: impl Fn(u8) -> Option<Destination>) -> Token {
        let step = |number| Some(Move { instance: InstanceId([number; 16]), to: to(number)? });
        let moves = (1..=3).filter_map(step).collect();
        self.done(Change::RecoveryPlan { token: self.fence, moves });
        Token(self.log.last())
    }

    fn vmoves(&self) -> Vec<(&'static str, Option<String>, Option<String>)> {
        let row = self.log.state.notifications().next().expect("it was taken");
        vmoves(&self.log.state, row).into_values().map(|vmove| (vmove.status, vmove.target, vmove.message)).collect()
    }

    fn steps(&self) -> String {
        let row = self.log.state.notifications().next().expect("it was taken");
        serde_json::to_string(&workflow::steps(&self.log.state, row)).expect("they have a JSON form")
    }
}

#[test]
fn every_instance_of_a_dead_host_has_a_vmove_with_its_outcome() {
    let mut recovery = Recovery::begun(Platform::Libvirt);
    assert_eq!(recovery.vmoves(), vec![("pending", None, None); 3]);
    let to_b = || Destination::Host { host: host("b"), boot: boot(2) };
    let start = recovery.plan(|number| Some(if number == 3 { Destination::Parked(Parking::NoRoom) } else { to_b() }));
    let (b, no_room) = (Some("b".to_string()), Some(Parking::NoRoom.to_string()));
    let parked = ("failed", None, no_room);
    assert_eq!(recovery.vmoves(), [("ongoing", b.clone(), None), ("ongoing", b.clone(), None), parked.clone()]);

    let result = |number, outcome| Change::RecoveryResult {
        instance: InstanceId([number; 16]),
        token: start,
        outcome,
        reason: Default::default(),
    };
    recovery.done(result(1, Outcome::Observed(quorumfence_machine::InstanceState::Running)));
    recovery.done(result(2, Outcome::Refused(Refusal::Hypervisor)));
    let refused = ("pending", None, Some(Refusal::Hypervisor.to_string()));
    assert_eq!(recovery.vmoves(), [("succeeded", b, None), refused, parked]);
    assert!(recovery.log.state.instance(&VM).is_some_and(|row| row.recovery.is_none()));

    let steps = recovery.steps();
    assert!(steps.starts_with("[{\"name\":\"FenceHost\",\"progress\":1.0,\"state\":\"SUCCESS\""), "{steps}");
    assert!(steps.contains("{\"name\":\"StartInstances\",\"progress\":0.0,\"state\":\"RUNNING\""), "{steps}");
}

#[test]
fn a_server_that_nobody_asked_to_move_has_no_vmove() {
    let mut recovery = Recovery::begun(Platform::NovaSharedDisks);
    let server = |(number, state)| NovaInstance {
        id: InstanceId([number; 16]),
        name: format!("vm{number}"),
        state,
        has_local_disk: false,
        group: None,
        last_migration: 0,
        harmless_to: 0,
        priority: 500,
        tags_unread: false,
        restore: None,
    };
    let servers = (1..).zip([NovaState::Running, NovaState::NotOptedIn, NovaState::Paused]).map(server).collect();
    recovery.done(Change::EvacuationPlan {
        token: recovery.fence,
        instances: Outcome::Observed(servers),
        settled: None,
    });
    assert_eq!(recovery.vmoves(), [("pending", None, None), ("failed", None, Some(Stay::Paused.to_string()))]);
}
