//! `--request-id`: makes a repeated command change the state at most once.

use prost::Message;
use quorumfence_machine::Change;
use quorumfence_node_client::client::{Client, mutation};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::dry_run::dry_run_report;

/// The option of every command that changes the cluster. A command with several steps uses the id for its last one, so
/// that it can resume after an interruption.
#[derive(Debug, clap::Args)]
pub(super) struct RequestIdArgs {
    /// Any text that makes this command safe to retry. If you repeat the command with the same text, it changes
    /// nothing, reports the first result and exits with code 7. The cluster remembers the last 4096 requests.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    request_id: Option<String>,
}

impl RequestIdArgs {
    /// Returns the request id and reason of one change. `operation` MUST be the same whenever the command is.
    ///
    /// A request that was already answered fails here. Replaying its answer would mislead: "disarmed", of a cluster
    /// that has been armed since.
    pub(super) async fn mutation(
        &self,
        client: &mut Client,
        operation: &Change,
        reason: &str,
    ) -> Result<pb::Mutation, Failure> {
        self.checked_mutation(client, &pb::Change::from(operation.clone()).encode_to_vec(), reason).await
    }

    /// As [`Self::mutation`], for a change that depends on what is in force, or that a controller completes.
    ///
    /// `given` are the command's arguments. They MUST NOT hold a secret: their hash is in the log, open to guessing.
    pub(super) async fn mutation_of(
        &self,
        client: &mut Client,
        verb: &str,
        given: &impl Serialize,
    ) -> Result<pb::Mutation, Failure> {
        self.checked_mutation(client, canonical_text(verb, given).as_bytes(), "").await
    }

    /// As [`Self::mutation`], for a change that a short text identifies, such as `member demote controller-2`.
    pub(super) async fn mutation_to(
        &self,
        client: &mut Client,
        operation: &str,
        reason: &str,
    ) -> Result<pb::Mutation, Failure> {
        self.checked_mutation(client, operation.as_bytes(), reason).await
    }

    /// Returns whether a text was given.
    pub(super) fn is_wanted(&self) -> bool {
        self.request_id.is_some()
    }

    async fn checked_mutation(
        &self,
        client: &mut Client,
        operation: &[u8],
        reason: &str,
    ) -> Result<pb::Mutation, Failure> {
        let Some(text) = &self.request_id else { return Ok(mutation(reason)) };
        let request = derive_id(client.person(), text, operation).to_vec();
        dry_run_report(client, Wish::Request(request.clone())).await?;
        Ok(pb::Mutation { request, reason: reason.into() })
    }
}

/// Adds to the error for a repeated request that the first one may have had another password.
pub(super) fn note_password_not_compared(mut failure: Failure) -> Failure {
    if failure.exit == Exit::Conflict {
        failure.message.push_str(". Passwords are not compared: if this one is new, the cluster does not have it");
    }
    failure
}

/// TOML omits absent options and sorts the rest, so a release with more options produces the same text.
fn canonical_text(verb: &str, given: &impl Serialize) -> String {
    format!("{verb} {}", toml::Value::try_from(given).expect("arguments are words, small numbers and lists"))
}

/// The state machine deduplicates by id alone, so the id covers the caller and the operation. Otherwise a script that
/// disarms and arms with one text would be told that it has armed.
fn derive_id(by: &Peer, text: &str, operation: &[u8]) -> [u8; 16] {
    let parts = [by.to_string().into_bytes(), text.into(), operation.into()];
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(Sha256::digest(part))).finalize();
    *hash.first_chunk().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn words_name_only_what_was_given_in_one_order() {
        #[derive(Serialize)]
        struct Given {
            segment: &'static str,
            method: Option<u8>,
            attempts: Option<u8>,
        }
        let given = Given { segment: "north", method: None, attempts: Some(3) };
        assert_eq!(canonical_text("verb", &given), r#"verb { attempts = 3, segment = "north" }"#);
    }

    #[test]
    fn a_name_is_of_one_person_one_text_and_one_wish() {
        let (ada, bob) = (Peer::Operator("ada".into()), Peer::Operator("bob".into()));
        let (arm, disarm) = (Change::Arm { reason: "drill".into() }, Change::Disarm { reason: "drill".into() });
        let asked = [(&ada, "1", &arm), (&ada, "1", &arm), (&bob, "1", &arm), (&ada, "2", &arm), (&ada, "1", &disarm)];
        let names = asked
            .map(|(by, text, operation)| derive_id(by, text, &pb::Change::from(operation.clone()).encode_to_vec()));
        assert_eq!((names[0] == names[1], BTreeSet::from(names).len()), (true, 4));
    }
}
