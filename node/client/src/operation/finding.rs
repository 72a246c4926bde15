//! Accepting and reopening findings.

use std::collections::BTreeSet;

use quorumfence_machine::protection::{Code, FindingChange, Scope};
use quorumfence_machine::{Change, Millis, Rejected, Version};

use super::{Context, Outcome, read};
use crate::client::Client;
use crate::view::problem::named;
use crate::{Exit, Failure};

/// The findings that an operation is about.
#[derive(Debug, Clone)]
pub struct Selection {
    pub code: String,
    /// As `finding list` shows it, or a guest's UUID. A finding about the whole cluster has none.
    pub subject: Option<String>,
    /// Every finding of the code, later ones too.
    pub is_all: bool,
}

impl Selection {
    /// Says that the findings need nobody, for some time or for good.
    pub async fn accept(self, context: &mut Context, lasts: Option<Millis>) -> Result<Outcome, Failure> {
        let subject = self.subject(&mut context.client).await?;
        let change = FindingChange::Accept { code: self.code.clone(), subject, reason: context.reason.clone(), lasts };
        context.commit(Change::Finding(change)).await?;
        context.done(format!("{} accepted: it needs nobody now, and protects no guest more than before", self.title()))
    }

    /// Takes an acceptance back.
    pub async fn reopen(self, context: &mut Context) -> Result<Outcome, Failure> {
        let subject = self.subject(&mut context.client).await?;
        context.commit(Change::Finding(FindingChange::Reopen { code: self.code.clone(), subject })).await?;
        context.done(format!("{} is no longer accepted", self.title()))
    }

    fn title(&self) -> String {
        match &self.subject {
            Some(subject) => format!("finding {} of {subject}", self.code),
            None if self.is_all => format!("every finding {}", self.code),
            None => format!("finding {}", self.code),
        }
    }

    /// Returns the subject as the log has it.
    async fn subject(&self, client: &mut Client) -> Result<String, Failure> {
        let usage = |field, why: String| Failure::new(Exit::Usage, why).at(field);
        let unknown =
            || usage("code", "there is no such code; 'quorumfence finding list' shows those of the findings".into());
        let code = Code::named(&self.code).ok_or_else(unknown)?;
        let is_for_all = self.is_all || code.scope() == Scope::Cluster;
        let wanted = match &self.subject {
            Some(_) if is_for_all => {
                return Err(usage("subject", format!("give no subject here: it would be about every finding {code}")));
            }
            Some(wanted) => wanted,
            None if is_for_all => return Ok(String::new()),
            None => {
                return Err(usage(
                    "subject",
                    format!("name the subject of the finding {code}, or ask for all of them"),
                ));
            }
        };
        let findings = read::findings(client, false).await?.ok_or(Rejected::NeedsVersion(Version::RECORDS_FINDINGS))?;
        let of_code = Vec::from_iter(
            findings.into_iter().filter(|finding| finding.code == self.code && !finding.subject.is_empty()),
        );
        let matches = of_code.iter().filter(|finding| finding.subject == *wanted || finding.name == *wanted);
        match &Vec::from_iter(BTreeSet::from_iter(matches.map(|finding| finding.subject.clone())))[..] {
            [only] => Ok(only.clone()),
            [] => {
                let names = Vec::from_iter(of_code.into_iter().map(|finding| finding.name));
                let others =
                    if names.is_empty() { String::new() } else { format!("; there is one of {}", named(&names)) };
                Err(Failure::new(
                    Exit::NotFound,
                    format!("there is no finding {code} of {}{others}", wanted.escape_debug()),
                )
                .at("subject"))
            }
            several => Err(Failure::new(
                Exit::Conflict,
                format!("several guests have that name; give one of {}", named(several)),
            )
            .at("subject")),
        }
    }
}
