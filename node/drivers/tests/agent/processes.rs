//! The agent's process: its input, its exit code, its output, and its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumfence_drivers::fencing::sequence::{OffOrder, ensure_on};
use quorumfence_drivers::order::{FenceDevice, FenceSession, SendDeadline};
use quorumfence_machine::{Doubt, Outcome, Power, Refusal};

use crate::fake::Fake;
use crate::peers::{SHORT_TIMEOUT, Setup, TIMEOUT, USER, assert_says, eventually, fence, order_within, prove};

/// An agent that works.
const SWITCH: &str = r#"
case $action in
status) [ "$(cat power)" = 1 ] || exit 2 ;;
off) echo 0 >power ;;
on) echo 1 >power ;;
esac
"#;

/// An agent that hangs, with a child and a grandchild. All three ignore SIGTERM.
const HANG: &str = r#"
trap '' TERM
echo $$ >>processes
sh -c 'sleep 100 & echo $! >>processes; wait' &
echo $! >>processes
wait
"#;

/// Longer than a test waits for anything, so that it is not the deadline that ends an agent.
const FAR: Duration = Duration::from_secs(90);

async fn hangs(fake: &Fake) {
    eventually("the agent, its child and its grandchild run", || fake.survivors().len() == 3).await;
}

async fn nothing_survives(fake: &Fake) {
    assert!(!fake.processes().is_empty(), "the agent did not start");
    eventually("the agent's processes end", || fake.survivors().is_empty()).await;
}

#[tokio::test]
async fn every_call_names_its_action_and_a_proof_reads_off_twice() {
    let fake = Fake::new(SWITCH);
    let device = fake.setup().enrol().await.device();
    prove(&device, order_within(TIMEOUT)).await;
    assert_eq!(ensure_on(&device, order_within(TIMEOUT), true.into()).await, Outcome::Observed(()));
    let expected = ["metadata", "status", "status", "off", "status", "status", "status", "on", "status"];
    assert_eq!(fake.lines("actions"), expected);
}

#[tokio::test]
async fn options_and_secrets_go_by_standard_input_alone() {
    let fake = Fake::new("env >environment; cat /proc/$PPID/cmdline >parent");
    let setup = Setup::new("agent", "127.0.0.1:161").agent(&fake.path("fence_fake")).option("plug", "4");
    setup.account(USER, "planted one").secret("token", "planted=two").enrol().await;
    let input =
        "ip=127.0.0.1\nipport=161\nplug=4\nusername=fence\npassword=planted one\ntoken=planted=two\naction=status\n";
    assert_eq!((&*fake.read("input"), fake.read("arguments").trim()), (input, ""));
    let elsewhere = fake.read("environment") + &fake.read("parent");
    assert!(!elsewhere.contains("planted") && !elsewhere.contains("CARGO"), "{elsewhere}");
}

#[tokio::test]
async fn secrets_that_an_agent_prints_are_in_no_error() {
    for script in ["tr '\\n' ' ' <input >&2; exit 1", "tr '\\n' ' ' <input; exit 1"] {
        let fake = Fake::new(script);
        let setup = fake.setup().account(USER, "planted").secret("token", "planted  twice");
        let device = setup.device();
        assert_eq!(fence(&device, order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Unreachable));
        let expected = "fence_fake status failed with exit code 1: username=fence password=*** token=*** action=status";
        assert_eq!(device.notes().error.as_deref(), Some(expected));
        assert_eq!(
            setup.discovery_error().await.1,
            format!("{expected}. Check the address, the credentials and the plug")
        );
    }
}

#[tokio::test]
async fn only_exit_code_2_of_status_is_off() {
    for (end, read) in [
        ("exit 2", Outcome::Observed(Power::Off)),
        ("exit 0", Outcome::Observed(Power::On)),
        ("exit 1", Outcome::Unknown(Doubt::Unreachable)),
        ("exit 3", Outcome::Unknown(Doubt::Unreachable)),
        ("exit 124", Outcome::Unknown(Doubt::Unreachable)),
        ("exit 130", Outcome::Unknown(Doubt::Unreachable)),
        ("exit 255", Outcome::Unknown(Doubt::Unreachable)),
        // SIGINT is signal 2.
        ("kill -INT $$; exit 1", Outcome::Unknown(Doubt::Unreachable)),
        ("kill -KILL $$", Outcome::Unknown(Doubt::Unreachable)),
    ] {
        let fake = Fake::new(&format!("echo 'Status: OFF'; {end}"));
        assert_eq!(fake.setup().open().await.power(TIMEOUT).await, read, "{end}");
    }
}

#[tokio::test]
async fn no_exit_code_of_off_is_a_proof() {
    for (code, doubt) in [(0, Doubt::NoEffect), (1, Doubt::Unreachable), (2, Doubt::Unreachable)] {
        let fake = Fake::new(&format!("[ $action = status ] || {{ echo 'Success: Powered OFF'; exit {code}; }}"));
        let order = OffOrder { settle: Duration::from_millis(300), ..order_within(TIMEOUT) };
        assert_eq!(fence(&fake.setup().device(), order).await, Outcome::Unknown(doubt), "{code}");
    }
}

#[tokio::test]
async fn a_hanging_agent_and_its_descendants_are_killed_at_the_deadline() {
    let fake = Fake::new(HANG);
    let error = fake.setup().device().discover(TIMEOUT, SHORT_TIMEOUT).await.expect_err("the agent hangs");
    assert_eq!((error.outcome, fake.processes().len()), (Outcome::Unknown(Doubt::Timeout), 3));
    assert_says(&error.message, "fence_fake did not end within 2.0 s, and was killed");
    nothing_survives(&fake).await;
}

#[tokio::test]
async fn a_hanging_agent_and_its_descendants_are_killed_when_the_permit_ends() {
    let (fake, lasts) = (Fake::new(HANG), Arc::new(AtomicBool::new(true)));
    let permit = SendDeadline::new({
        let lasts = lasts.clone();
        move || lasts.load(Ordering::SeqCst)
    });
    let ends_the_permit = async {
        hangs(&fake).await;
        lasts.store(false, Ordering::SeqCst);
    };
    let mut session = fake.setup().open().await;
    let (outcome, ()) = tokio::join!(session.power_off(&permit, FAR), ends_the_permit);
    assert_eq!(outcome, Outcome::Refused(Refusal::PermitEnded));
    nothing_survives(&fake).await;
}

#[tokio::test]
async fn a_hanging_agent_and_its_descendants_are_killed_when_the_call_is_dropped() {
    let (fake, permit) = (Fake::new(HANG), true.into());
    let mut session = fake.setup().open().await;
    tokio::select! {
        outcome = session.power_off(&permit, FAR) => panic!("the agent ended: {outcome:?}"),
        () = hangs(&fake) => {}
    }
    nothing_survives(&fake).await;
}

#[tokio::test]
async fn a_hanging_agent_is_killed_at_the_deadline_while_the_controller_is_frozen() {
    let (fake, permit) = (Fake::new(HANG), true.into());
    let mut session = fake.setup().open().await;
    let mut call = std::pin::pin!(session.power_off(&permit, SHORT_TIMEOUT * 2));
    tokio::select! {
        outcome = &mut call => panic!("the agent ended: {outcome:?}"),
        () = hangs(&fake) => {}
    }
    // The call is not polled meanwhile, so it cannot kill anything.
    nothing_survives(&fake).await;
    assert_eq!(call.await, Outcome::Unknown(Doubt::Timeout));
}

#[tokio::test]
async fn a_process_that_an_agent_leaves_behind_is_killed() {
    let fake = Fake::new("sleep 100 >/dev/null 2>&1 &\necho $! >>processes");
    assert_eq!(fake.setup().open().await.power_off(&true.into(), FAR).await, Outcome::Observed(()));
    nothing_survives(&fake).await;
}

#[tokio::test]
async fn an_ended_permit_starts_no_agent() {
    let fake = Fake::new(SWITCH);
    let mut session = fake.setup().open().await;
    assert_eq!(session.power_off(&false.into(), TIMEOUT).await, Outcome::Refused(Refusal::PermitEnded));
    assert_eq!(session.power_on(&false.into(), TIMEOUT).await, Outcome::Refused(Refusal::PermitEnded));
    assert_eq!(fake.read("actions"), "");
}

#[tokio::test]
async fn an_agent_that_floods_its_output_is_killed_and_proves_nothing() {
    for stream in [1, 2] {
        let fake = Fake::new(&format!("echo $$ >>processes; yes 'Status: OFF' | head -c 1G >&{stream}; exit 2"));
        let device = fake.setup().device();
        assert_eq!(fence(&device, order_within(TIMEOUT)).await, Outcome::Unknown(Doubt::Garbled));
        assert_says(&device.notes().error.expect("a cause"), "fence_fake printed more than 262144 bytes");
        nothing_survives(&fake).await;
    }
}
