//! Findings, and the list that the checks add them to.

use crate::text::one_line;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Advice, AdvicePart, Remedy, protection};
use crate::findings::Acceptance;
use crate::health::protection::{Code, Scope};
use crate::id::{ControllerId, HostId, InstanceId, IntegrationId, RuleId, SegmentId};
use crate::segment::Segment;
use crate::state::{Host, Instance};
use crate::time::Millis;

/// A restart of a service, as in a package upgrade, is over within this time.
pub(crate) const RESTART_GRACE: Millis = Millis(30_000);

/// Every periodic check has run once within this time. A fact that is unknown for longer needs a person.
pub(crate) const UNKNOWN_GRACE: Millis = Millis(90_000);

/// A finding's code, and the [`Subject::id`] of its subject. Acceptances and announcements go by it.
pub type FindingKey = (Code, String);

/// The thing that a finding is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// The whole cluster.
    Cluster,
    /// A controller.
    Controller(ControllerId),
    /// A segment.
    Segment(SegmentId),
    /// A host.
    Host(HostId),
    /// A guest, or a server of Nova.
    Guest { id: InstanceId, name: String },
    /// A placement rule.
    Rule(RuleId),
    /// A notification target.
    Target(IntegrationId),
}

impl Subject {
    pub(crate) fn guest(id: InstanceId, name: &str) -> Self {
        Self::Guest { id, name: name.into() }
    }

    /// Returns its name, or a guest's UUID. The cluster's is empty.
    pub fn id(&self) -> String {
        match self {
            Self::Cluster => String::new(),
            Self::Controller(id) => id.to_string(),
            Self::Segment(id) => id.to_string(),
            Self::Host(id) => id.to_string(),
            Self::Guest { id, .. } => id.to_string(),
            Self::Rule(id) => id.to_string(),
            Self::Target(id) => id.to_string(),
        }
    }

    /// Returns what people call it.
    pub fn name(&self) -> String {
        if let Self::Guest { name, .. } = self { name.clone() } else { self.id() }
    }

    pub(crate) fn scope(&self) -> Scope {
        match self {
            Self::Cluster => Scope::Cluster,
            Self::Controller(_) => Scope::Controller,
            Self::Segment(_) => Scope::Segment,
            Self::Host(_) => Scope::Host,
            Self::Guest { .. } => Scope::Guest,
            Self::Rule(_) => Scope::Rule,
            Self::Target(_) => Scope::Target,
        }
    }
}

impl From<ControllerId> for Subject {
    fn from(id: ControllerId) -> Self {
        Self::Controller(id)
    }
}

impl From<&Segment> for Subject {
    fn from(segment: &Segment) -> Self {
        Self::Segment(segment.id.clone())
    }
}

impl From<&Host> for Subject {
    fn from(host: &Host) -> Self {
        Self::Host(host.id.clone())
    }
}

impl From<&Instance> for Subject {
    fn from(guest: &Instance) -> Self {
        Self::guest(guest.id, &guest.name)
    }
}

/// The time at which a finding needs a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Never. The site works, and could be set up better. `status` leaves it out.
    Hint,
    /// Never, because it harms no protected guest.
    Note,
    /// When this much more time has passed. It is planned, or should pass by itself.
    Deadline(Millis),
    /// Now.
    Now,
}

impl Urgency {
    /// Returns the urgency of something that is harmless for the time that is `left`.
    pub(crate) fn within(left: Millis) -> Self {
        if left == Millis::ZERO { Self::Now } else { Self::Deadline(left) }
    }
}

/// Something that an operator should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Its kind.
    pub code: Code,
    /// The thing that it is about.
    pub subject: Subject,
    /// The fact, as a sentence without its full stop.
    pub text: String,
    /// What follows the count when like findings are grouped. Empty if they never are.
    pub plural: Cow<'static, str>,
    /// Why it matters.
    pub meaning: Cow<'static, str>,
    /// What to do.
    pub advice: Advice,
    /// How long it has lasted, where that is known.
    pub lasted: Option<Millis>,
    /// When it needs a person, unless it is accepted.
    pub urgency: Urgency,
    /// The finding that it follows from. That one has no cause itself.
    pub cause: Option<FindingKey>,
    /// An operator's word that it needs nobody, with the subject that it was given for. The empty one stands for all.
    pub accepted: Option<(String, Acceptance)>,
    /// Whether it stops `doctor`, and the first arming. In an armed cluster that is the same as needing a person.
    pub blocks_arming: bool,
    /// How long it may last before its urgency applies. The triage turns this into a deadline.
    pub(super) grace: Millis,
}

impl Finding {
    /// Returns a finding that needs a person now.
    pub(crate) fn new(code: Code, subject: impl Into<Subject>, text: impl Into<String>) -> Self {
        Self {
            code,
            subject: subject.into(),
            text: one_line(&text.into()),
            plural: code.plural().into(),
            meaning: code.meaning().into(),
            advice: Advice::default(),
            lasted: None,
            urgency: Urgency::Now,
            cause: None,
            accepted: None,
            blocks_arming: false,
            grace: Millis::ZERO,
        }
    }

    pub(crate) fn note(code: Code, subject: impl Into<Subject>, text: impl Into<String>) -> Self {
        Self::new(code, subject, text).urgency(Urgency::Note)
    }

    pub(crate) fn hint(code: Code, subject: impl Into<Subject>, text: impl Into<String>) -> Self {
        Self::new(code, subject, text).urgency(Urgency::Hint)
    }

    /// Sets the advice. Each `{}` stands for a remedy, which acts on this finding's subject unless it names another.
    pub(crate) fn advise(self, pattern: &'static str, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        Self { advice: Advice::new(&self.subject, pattern, remedies), ..self }
    }

    /// Appends a sentence to the advice.
    pub(crate) fn detail(mut self, sentence: &str) -> Self {
        let gap = if self.advice.parts.is_empty() { "" } else { " " };
        self.advice.parts.push(AdvicePart::Words(format!("{gap}{sentence}")));
        self
    }

    /// Puts a sentence in front of the advice.
    pub(super) fn preface(mut self, sentence: &str) -> Self {
        self.advice.parts.insert(0, AdvicePart::Words(format!("{sentence} ")));
        self
    }

    pub(crate) fn meaning(self, meaning: impl Into<Cow<'static, str>>) -> Self {
        Self { meaning: meaning.into(), ..self }
    }

    pub(crate) fn plural(self, plural: impl Into<Cow<'static, str>>) -> Self {
        Self { plural: plural.into(), ..self }
    }

    pub(crate) fn urgency(self, urgency: Urgency) -> Self {
        Self { urgency, ..self }
    }

    /// Lets it last for some time before it needs a person.
    pub(crate) fn after(self, grace: Millis) -> Self {
        Self { grace, ..self }
    }

    /// Makes it a mere note, unless it does harm.
    pub(crate) fn note_unless(self, does_harm: bool) -> Self {
        if does_harm { self } else { Self { urgency: self.urgency.min(Urgency::Note), ..self } }
    }

    /// Marks it as a reason not to arm: fences would do harm, or the host would only seem protected.
    pub(crate) fn blocking_arming(self) -> Self {
        Self { blocks_arming: true, ..self }
    }

    /// Returns what identifies it.
    pub fn key(&self) -> FindingKey {
        (self.code, self.subject.id())
    }

    /// Returns whether an operator should act now.
    pub fn needs_person(&self) -> bool {
        self.urgency == Urgency::Now && self.accepted.is_none()
    }

    /// Returns how much longer it may last before it needs a person, if it ever will.
    pub fn deadline(&self) -> Option<Millis> {
        match self.urgency {
            Urgency::Deadline(left) if self.accepted.is_none() => Some(left),
            Urgency::Hint | Urgency::Note | Urgency::Deadline(_) | Urgency::Now => None,
        }
    }

    /// Returns its words, as a forecast quotes them.
    fn quoted(&self) -> Arc<protection::Finding> {
        Arc::new(protection::Finding {
            code: self.code,
            subject: self.subject.id(),
            name: self.subject.name(),
            text: self.text.clone(),
            plural: self.plural.to_string(),
            advice: self.advice.to_string(),
            lasted: self.lasted,
            needs_person: self.urgency == Urgency::Now,
        })
    }
}

/// The findings so far.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(super) listed: Vec<Finding>,
    /// The words of those that [`Self::add`] has listed.
    quotes: BTreeMap<FindingKey, Arc<protection::Finding>>,
    /// These are listed only if a guest's forecast or another finding depends on them.
    pub(super) held_back: BTreeMap<FindingKey, Finding>,
}

impl Findings {
    /// Lists a finding, unless one with its code and subject was added before. Returns the words of the listed one.
    pub(crate) fn add(&mut self, finding: Finding) -> Arc<protection::Finding> {
        let key = finding.key();
        if let Some(known) = self.quotes.get(&key) {
            return Arc::clone(known);
        }
        let quote = finding.quoted();
        self.quotes.insert(key, Arc::clone(&quote));
        self.listed.push(finding);
        quote
    }

    /// Lists a finding beside any others of its code and subject.
    pub(super) fn push(&mut self, finding: Finding) {
        self.listed.push(finding);
    }

    /// Keeps a finding that says nothing new by itself, and returns its words.
    pub(crate) fn hold_back(&mut self, finding: Finding) -> Arc<protection::Finding> {
        let quote = finding.quoted();
        self.held_back.insert(finding.key(), finding);
        quote
    }

    /// Returns whether [`Self::add`] has listed a finding with this code about a host.
    pub(super) fn has(&self, code: Code, host: &Host) -> bool {
        self.quotes.contains_key(&(code, host.id.to_string()))
    }

    /// Returns the words of all that were added, worst first.
    pub(crate) fn quotes(&self) -> Vec<Arc<protection::Finding>> {
        self.quotes.values().cloned().collect()
    }
}
