//! Keeps the cloud's answers for the forecast current. No recovery depends on them, or waits for them.
//!
//! There is a fixed handful of questions, and one more for each kind of server. The caller sets the pace, and each turn
//! goes to the question that has waited longest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use quorumfence_machine::protection::cloud::{
    Candidates, CloudAnswers, CloudFailure, NovaServices, PortBinding, ServerGroup, ServerKind,
};
use quorumfence_machine::{Aggregate, InstanceId};
use tokio::time::{Instant, timeout};

use super::Nova;
use super::inventory::ServerDetails;
use super::questions::Providers;
use super::session::Error;
use crate::hypervisor::describe::one_line;

/// No question is repeated sooner.
const INTERVAL: Duration = Duration::from_secs(20);

/// Nova takes long to list its hypervisors, which change only when a host is added.
const PROVIDERS_INTERVAL: Duration = Duration::from_secs(3600);

/// An older answer counts as unknown.
const ANSWER_LIFE: Duration = Duration::from_secs(300);

const ANSWER_TIMEOUT: Duration = Duration::from_secs(45);

/// Of two that have waited equally long, the first here is asked first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Question {
    Services,
    Providers,
    Groups,
    Aggregates,
    PortBinding,
    Candidates(Arc<ServerKind>),
}

#[derive(Debug, Clone)]
enum Answer {
    Services(Arc<NovaServices>),
    Providers,
    Groups(Arc<BTreeMap<InstanceId, Arc<ServerGroup>>>),
    Aggregates(Arc<Vec<Aggregate>>),
    PortBinding(Arc<PortBinding>),
    Candidates(Arc<ServerKind>, Arc<Candidates>),
}

/// What is known about one question.
#[derive(Debug, Clone)]
struct Record {
    asked: Instant,
    /// The last answer, with the time at which it was asked for. A failure does not remove it.
    answer: Option<(Instant, Answer)>,
    failure: Option<CloudFailure>,
}

/// The answers so far. A copy is cheap.
#[derive(Debug, Clone, Default)]
pub struct Answers(BTreeMap<Question, Record>);

impl Answers {
    /// Returns those that are not too old.
    pub fn current(&self) -> CloudAnswers {
        let mut current = CloudAnswers::default();
        for record in self.0.values() {
            if let Some(failure) = &record.failure
                && current.failures.iter().all(|known| known.service != failure.service)
            {
                current.failures.push(failure.clone());
            }
            let Some((asked, answer)) = record.answer.clone() else { continue };
            if asked.elapsed() > ANSWER_LIFE {
                continue;
            }
            match answer {
                Answer::Services(services) => current.services = Some(services),
                Answer::Providers => {}
                Answer::Groups(groups) => current.groups = Some(groups),
                Answer::Aggregates(aggregates) => current.aggregates = Some(aggregates),
                Answer::PortBinding(binding) => current.port_binding = Some(binding),
                Answer::Candidates(kind, hosts) => drop(current.candidates.insert(kind, hosts)),
            }
        }
        current
    }
}

/// Asks the questions.
#[derive(Debug)]
pub struct Inquirer {
    nova: Arc<Nova>,
    answers: Answers,
    providers: Providers,
    /// Whether Placement has named a host that is not among the providers.
    has_new_host: bool,
}

impl Inquirer {
    /// Returns one that has asked nothing yet.
    pub fn new(nova: Arc<Nova>) -> Self {
        Self { nova, answers: Answers::default(), providers: Providers::new(), has_new_host: false }
    }

    /// Asks the question that is most overdue for these servers. Returns all answers, or `None` if none was due.
    pub async fn ask_next(&mut self, servers: &ServerDetails) -> Option<Answers> {
        let wanted = self.questions_for(servers);
        self.answers.0.retain(|question, _| wanted.contains(question));
        let due = wanted.into_iter().filter(|question| self.is_due(question));
        let question = due.min_by_key(|question| self.turn_of(question))?;

        let asked = Instant::now();
        let service = question.service();
        let result = timeout(ANSWER_TIMEOUT, self.ask(&question)).await;
        let record = self.answers.0.entry(question).or_insert(Record { asked, answer: None, failure: None });
        record.asked = asked;
        record.failure = match result {
            Ok(Ok(answer)) => {
                record.answer = Some((asked, answer));
                None
            }
            Ok(Err(error)) => {
                let is_refusal = error.is_unauthorized() || error.has_status(StatusCode::FORBIDDEN);
                Some(CloudFailure { service, why: one_line(&error.with_causes()), is_refusal })
            }
            Err(_) => {
                let why = format!("it gives no answer within {} s", ANSWER_TIMEOUT.as_secs());
                Some(CloudFailure { service, why, is_refusal: false })
            }
        };
        Some(self.answers.clone())
    }

    fn questions_for(&self, servers: &ServerDetails) -> BTreeSet<Question> {
        let mut questions =
            BTreeSet::from([Question::Services, Question::Providers, Question::Groups, Question::Aggregates]);
        for server in servers.values() {
            if server.needs.has_ports {
                questions.insert(Question::PortBinding);
            }
            // Placement's answer means nothing without the names of its hosts.
            if !self.providers.is_empty() {
                questions.insert(Question::Candidates(Arc::clone(&server.needs.kind)));
            }
        }
        questions
    }

    fn is_due(&self, question: &Question) -> bool {
        let Some(record) = self.answers.0.get(question) else { return true };
        let is_settled = *question == Question::Providers && record.failure.is_none() && !self.has_new_host;
        record.asked.elapsed() >= if is_settled { PROVIDERS_INTERVAL } else { INTERVAL }
    }

    /// A question that was never asked comes first.
    fn turn_of(&self, question: &Question) -> Option<Instant> {
        self.answers.0.get(question).map(|record| record.asked)
    }

    async fn ask(&mut self, question: &Question) -> Result<Answer, Error> {
        let nova = &self.nova;
        Ok(match question {
            Question::Services => Answer::Services(nova.ask_services().await?.into()),
            Question::Groups => Answer::Groups(nova.ask_groups().await?.into()),
            Question::Aggregates => Answer::Aggregates(nova.ask_aggregates().await?.into()),
            Question::PortBinding => Answer::PortBinding(nova.ask_port_binding().await?.into()),
            Question::Providers => {
                self.providers = nova.ask_providers().await?;
                self.has_new_host = false;
                Answer::Providers
            }
            Question::Candidates(kind) => {
                let found = nova.ask_candidates(kind).await?;
                self.has_new_host |= found.has_new_host(&self.providers);
                Answer::Candidates(Arc::clone(kind), found.by_host(kind, &self.providers).into())
            }
        })
    }
}

impl Question {
    fn service(&self) -> &'static str {
        match self {
            Self::Services | Self::Providers | Self::Groups | Self::Aggregates => "Nova",
            Self::PortBinding => "Neutron",
            Self::Candidates(_) => "Placement",
        }
    }
}
