//! Answers whether this host could start the guests that the controllers ask about.
//!
//! A new record is checked at once. Files, ports and carriers have no events, so every answer is renewed in turn.

use std::collections::BTreeMap;

use quorumfence_drivers::order::StartChecker;
use quorumfence_machine::{CanStart, GuestRecord, InstanceId, Millis, StartAnswer};
use quorumfence_raft::{Clock, Runtime};

use super::Shared;
use crate::agent::orders;
use crate::environment::AgentEnvironment;

/// Each guest adds this much to the time between two checks of one guest, which keeps their cost level.
const TIME_PER_GUEST: Millis = Millis(550);
const INTERVAL_MIN: Millis = Millis(5000);
const INTERVAL_MAX: Millis = Millis(270_000);

/// Longest time for which new answers are collected into one report.
const BATCH: Millis = Millis(2000);
const PAUSE: Millis = Millis(500);

/// Room for reasons in a report.
const REASON_BYTES_MAX: usize = 64 << 10;

struct Question {
    fingerprint: u64,
    record: Option<GuestRecord>,
    answer: Option<CanStart>,
    /// Whether the last check came to no result, which the answer does not show yet.
    is_in_doubt: bool,
    checked: Option<Millis>,
}

impl Question {
    fn new(fingerprint: u64) -> Self {
        Self { fingerprint, record: None, answer: None, is_in_doubt: false, checked: None }
    }

    fn is_settled(&self) -> bool {
        self.answer == Some(CanStart::Yes) && !self.is_in_doubt
    }

    /// One check without a result overwrites nothing: libvirt may be restarting.
    fn take(&mut self, answer: CanStart) {
        self.is_in_doubt = matches!(answer, CanStart::Unknown(_)) && self.answer.is_some() && !self.is_in_doubt;
        if !self.is_in_doubt {
            self.answer = Some(answer);
        }
    }
}

/// Never returns.
pub(super) async fn run<E: AgentEnvironment>(shared: &Shared<E>, checker: &dyn StartChecker) {
    let mut questions: BTreeMap<InstanceId, Question> = BTreeMap::new();
    loop {
        let custody = shared.guests.custody();
        questions.retain(|id, question| custody.start_questions.get(id) == Some(&question.fingerprint));
        for (id, fingerprint) in &custody.start_questions {
            questions.entry(*id).or_insert_with(|| Question::new(*fingerprint));
        }
        let began = shared.clock.now();
        for id in due(&questions, began) {
            if let Some(question) = questions.get_mut(&id)
                && shared.clock.now() - began < BATCH
            {
                check(shared, checker, id, question).await;
            }
        }
        let answers = report(&questions);
        if shared.findings().start_answers != answers {
            shared.findings().start_answers = answers;
            shared.amend_report();
        }
        E::Runtime::sleep(PAUSE.into()).await;
    }
}

/// Returns the guests to check now, new ones first. Those without a yes have a round of their own, which is usually
/// short, so that a repair shows soon.
fn due(questions: &BTreeMap<InstanceId, Question>, now: Millis) -> Vec<InstanceId> {
    let interval = |guests: usize| TIME_PER_GUEST.times(guests as u64).clamp(INTERVAL_MIN, INTERVAL_MAX);
    let unsettled = questions.values().filter(|question| !question.is_settled()).count();
    let mut due = Vec::new();
    for (id, question) in questions {
        let round = interval(if question.is_settled() { questions.len() } else { unsettled });
        if question.checked.is_none_or(|then| now - then >= round) {
            due.push((question.checked, *id));
        }
    }
    due.sort_unstable();
    due.into_iter().map(|(_, id)| id).collect()
}

async fn check<E: AgentEnvironment>(
    shared: &Shared<E>,
    checker: &dyn StartChecker,
    id: InstanceId,
    question: &mut Question,
) {
    if question.record.is_none() {
        question.record = orders::guest_record(shared, id).await.filter(|record| {
            let facts = record.details.as_ref().and_then(|details| details.record());
            facts.is_some_and(|facts| facts.fingerprint == question.fingerprint) && !record.definition.is_empty()
        });
    }
    let Some(GuestRecord { definition, details: Some(details), .. }) = &question.record else {
        question.checked = Some(shared.clock.now());
        return;
    };
    let answer = checker.check(definition, details).await;
    question.checked = Some(shared.clock.now());
    // A copy that is arriving takes its own ports.
    if !shared.guests.has_process(id) {
        question.take(answer);
    }
}

fn report(questions: &BTreeMap<InstanceId, Question>) -> BTreeMap<InstanceId, StartAnswer> {
    let mut answers = BTreeMap::new();
    let mut bytes = 0;
    for (id, question) in questions {
        let Some(mut can_start) = question.answer.clone() else { continue };
        if let CanStart::No(why) | CanStart::Unknown(why) = &mut can_start {
            bytes += why.len();
            if bytes > REASON_BYTES_MAX {
                *why = "too many reasons to list".into();
            }
        }
        answers.insert(*id, StartAnswer { fingerprint: question.fingerprint, can_start });
    }
    answers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_second_check_without_a_result_replaces_an_answer() {
        let unknown = || CanStart::Unknown("why".into());
        let mut question = Question::new(1);
        let shown = [CanStart::Yes, unknown(), CanStart::Yes, unknown(), unknown(), unknown()].map(|answer| {
            question.take(answer);
            question.answer == Some(CanStart::Yes)
        });
        assert_eq!(shown, [true, true, true, true, false, false]);
    }

    #[test]
    fn among_many_guests_a_new_one_is_checked_at_once_a_no_soon_and_all_within_five_minutes() {
        let id = |number: u128| InstanceId(number.to_be_bytes());
        let answered = |answer| Question { answer: Some(answer), checked: Some(Millis::ZERO), ..Question::new(1) };
        let mut questions = BTreeMap::from_iter((0..1000).map(|number| (id(number), answered(CanStart::Yes))));
        questions.extend([(id(5), answered(CanStart::No("why".into()))), (id(7), Question::new(1))]);
        assert_eq!(due(&questions, Millis(1)), [id(7)]);
        assert_eq!(due(&questions, Millis(5000)), [id(7), id(5)]);
        assert_eq!(due(&questions, Millis(280_000)).len(), 1000);
    }
}
