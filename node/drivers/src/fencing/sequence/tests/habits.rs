//! Tests of the off sequence against the habits of real BMCs, with the default timeouts and in simulated time.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorumfence_machine::{Doubt, Outcome, Power, Refusal, SystemUuid};
use tokio::time::{Instant, sleep};

use crate::fencing::sequence::{Expected, OffOrder, OffProof, ensure_off, ensure_on};
use crate::order::{FenceDevice, FenceSession, SendDeadline};

const SECOND: Duration = Duration::from_secs(1);

const ORDER: OffOrder = OffOrder {
    doubts_off: false,
    inspects: false,
    reads_timer: false,
    expected: Expected::Unknown,
    deadline: Duration::from_secs(20),
    login: Duration::from_secs(10),
    answer: Duration::from_secs(3),
    settle: Duration::from_secs(60),
};

#[derive(Default)]
struct Habits {
    login_takes: Duration,
    answer_takes: Duration,
    busy_for: Duration,
    rejects_password: bool,
    /// `None` ignores the order.
    off_takes: Option<Duration>,
    /// What the first readings after an order return.
    after_order: Vec<Outcome<Power>>,
    /// It reads neither On nor Off before the order.
    is_stuck: bool,
    logins: u32,
    orders: Vec<Duration>,
    is_switched_on: bool,
}

#[derive(Clone)]
struct Bmc(Arc<Mutex<Habits>>, Instant);

impl Bmc {
    fn new(habits: Habits) -> Self {
        Self(Arc::new(Mutex::new(habits)), Instant::now())
    }

    fn habits(&self) -> MutexGuard<'_, Habits> {
        self.0.lock().expect("no test panics with it")
    }

    async fn answer(&self) {
        let takes = self.habits().answer_takes;
        sleep(takes).await;
    }

    async fn fence(&self) -> Outcome<OffProof> {
        ensure_off(self, ORDER, || async { true }, |_, _| {}).await
    }
}

impl FenceDevice for Bmc {
    type Session = Self;

    async fn open(&self, _: Duration) -> Outcome<Self> {
        let takes = self.habits().login_takes;
        sleep(takes).await;
        let mut habits = self.habits();
        habits.logins += 1;
        match () {
            () if habits.rejects_password => Outcome::Refused(Refusal::Credentials),
            () if self.1.elapsed() < habits.busy_for => Outcome::Unknown(Doubt::Busy),
            () => Outcome::Observed(self.clone()),
        }
    }
}

impl FenceSession for Bmc {
    async fn identity(&mut self, _: Duration) -> Outcome<Option<SystemUuid>> {
        Outcome::Observed(None)
    }

    async fn power(&mut self, _: Duration) -> Outcome<Power> {
        self.answer().await;
        let mut habits = self.habits();
        let Some(ordered) = habits.orders.first().copied().filter(|_| !habits.is_switched_on) else {
            return if habits.is_stuck { Outcome::Unknown(Doubt::Ambiguous) } else { Outcome::Observed(Power::On) };
        };
        let is_off = habits.off_takes.is_some_and(|takes| self.1.elapsed() >= ordered + takes);
        habits.after_order.pop().unwrap_or(Outcome::Observed(if is_off { Power::Off } else { Power::On }))
    }

    async fn power_off(&mut self, _: &SendDeadline, _: Duration) -> Outcome<()> {
        self.habits().orders.push(self.1.elapsed());
        self.answer().await;
        Outcome::Observed(())
    }

    async fn power_on(&mut self, _: &SendDeadline, _: Duration) -> Outcome<()> {
        self.habits().is_switched_on = true;
        Outcome::Observed(())
    }

    async fn close(self) {}
}

fn prompt() -> Habits {
    Habits { off_takes: Some(Duration::ZERO), ..Habits::default() }
}

/// Returns the time of the proof, and how many orders were sent.
async fn proven(habits: Habits) -> (Duration, usize) {
    let bmc = Bmc::new(habits);
    let outcome = bmc.fence().await;
    let Outcome::Observed(OffProof { ordered: true, confirmed_after, .. }) = outcome else { panic!("{outcome:?}") };
    let orders = bmc.habits().orders.len();
    (confirmed_after, orders)
}

#[tokio::test(start_paused = true)]
async fn one_refusal_after_the_order_costs_a_new_session_and_not_the_level() {
    let after_order = vec![Outcome::Refused(Refusal::Privilege)];
    assert_eq!(proven(Habits { after_order, ..prompt() }).await, (SECOND / 4, 1));
}

#[tokio::test(start_paused = true)]
async fn a_bmc_that_is_busy_for_nine_seconds_is_waited_for() {
    // Tries after 0, 0.25, 0.75, 1.75 s, and then every 2 s.
    assert_eq!(proven(Habits { busy_for: SECOND * 9, ..prompt() }).await, (Duration::from_millis(9750), 1));
}

#[tokio::test(start_paused = true)]
async fn a_bmc_that_stays_busy_is_given_up_within_the_permit() {
    let bmc = Bmc::new(Habits { busy_for: SECOND * 3600, ..prompt() });
    assert_eq!(bmc.fence().await, Outcome::Unknown(Doubt::Busy));
    assert_eq!(bmc.1.elapsed(), Duration::from_millis(19_750));
}

#[tokio::test(start_paused = true)]
async fn a_slow_bmc_gets_its_whole_timeout_for_each_step() {
    let habits = Habits { login_takes: SECOND * 9, answer_takes: SECOND * 2, ..prompt() };
    // Two logins and four answers: the second login begins when little of the permit is left.
    assert_eq!(proven(habits).await, (SECOND * 26, 1));
}

#[tokio::test(start_paused = true)]
async fn off_is_awaited_beyond_the_permit_but_ordered_only_within_it() {
    let (after, orders) = proven(Habits { off_takes: Some(SECOND * 45), ..prompt() }).await;
    assert_eq!((after.as_secs(), orders), (45, 2));
}

#[tokio::test(start_paused = true)]
async fn an_order_without_effect_is_repeated_and_ends_as_no_effect() {
    let bmc = Bmc::new(Habits::default());
    assert_eq!(bmc.fence().await, Outcome::Unknown(Doubt::NoEffect));
    let orders: Vec<u64> = bmc.habits().orders.iter().map(Duration::as_secs).collect();
    assert_eq!((orders, bmc.1.elapsed().as_secs()), (vec![0, 10], 59));
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_hangs_between_on_and_off_gets_the_order() {
    assert_eq!(proven(Habits { is_stuck: true, ..prompt() }).await, (Duration::ZERO, 1));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_password_is_tried_once() {
    let bmc = Bmc::new(Habits { rejects_password: true, ..prompt() });
    assert_eq!(bmc.fence().await, Outcome::Refused(Refusal::Credentials));
    assert_eq!(bmc.habits().logins, 1);
}

#[tokio::test(start_paused = true)]
async fn power_on_needs_a_permit_too() {
    let bmc = Bmc::new(Habits { orders: vec![Duration::ZERO], ..prompt() });
    assert_eq!(ensure_on(&bmc, ORDER, false.into()).await, Outcome::Refused(Refusal::PermitEnded));
    assert_eq!(ensure_on(&bmc, ORDER, true.into()).await, Outcome::Observed(()));
    assert!(bmc.habits().is_switched_on);
}
