//! `--request-id`: a command that is given again changes the state once.

use prost::Message;
use quorumfence_machine::Change;
use quorumfence_node_client::client::{Client, mutation};
use quorumfence_node_client::{Exit, Failure};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::dry_run::foreseen;

/// What the verbs understand that change the cluster. One of several steps gives the frame to its last, so that it can go on when it
/// was cut off.
#[derive(Debug, clap::Args)]
pub(super) struct Once {
    /// Any text. The same command under the same text changes nothing more, says what became of the first, and ends with
    /// exit code 7, until the cluster has answered 4096 later requests.
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    request_id: Option<String>,
}

impl Once {
    /// Returns the frame of one change. `wish` MUST be the same whenever the same command is given.
    ///
    /// A request that was answered before fails here. Its first answer would pass for news: "disarmed", of a cluster that has
    /// been armed since.
    pub(super) async fn mutation(
        &self,
        client: &mut Client,
        wish: &Change,
        reason: &str,
    ) -> Result<pb::Mutation, Failure> {
        self.frame(client, &pb::Change::from(wish.clone()).encode_to_vec(), reason).await
    }

    /// As [`Self::mutation`], for a change that depends on what is in force, or that a controller completes.
    ///
    /// `given` are the verb's arguments. They MUST NOT hold a secret: their hash stands in the log, and can be guessed at.
    pub(super) async fn mutation_of(
        &self,
        client: &mut Client,
        verb: &str,
        given: &impl Serialize,
    ) -> Result<pb::Mutation, Failure> {
        self.frame(client, words(verb, given).as_bytes(), "").await
    }

    /// As [`Self::mutation`], for a change that a few words tell, such as `member demote controller-2`.
    pub(super) async fn mutation_to(
        &self,
        client: &mut Client,
        wish: &str,
        reason: &str,
    ) -> Result<pb::Mutation, Failure> {
        self.frame(client, wish.as_bytes(), reason).await
    }

    /// Returns whether a text was given.
    pub(super) fn is_wanted(&self) -> bool {
        self.request_id.is_some()
    }

    async fn frame(&self, client: &mut Client, wish: &[u8], reason: &str) -> Result<pb::Mutation, Failure> {
        let Some(text) = &self.request_id else { return Ok(mutation(reason)) };
        let request = name(client.person(), text, wish).to_vec();
        foreseen(client, Wish::Request(request.clone())).await?;
        Ok(pb::Mutation { request, reason: reason.into() })
    }
}

/// Adds to the news of an earlier request that it may have had another password.
pub(super) fn whatever_password(mut failure: Failure) -> Failure {
    if failure.exit == Exit::Conflict {
        failure.message.push_str(". Passwords are not compared: if this one is new, the cluster does not have it");
    }
    failure
}

/// TOML leaves out what was not given and sorts the rest, so a release with more options has the same words.
fn words(verb: &str, given: &impl Serialize) -> String {
    format!("{verb} {}", toml::Value::try_from(given).expect("arguments are words, small numbers and lists"))
}

/// The log answers a known name without looking at what is asked. So who asks for what is part of it: a script that disarms and
/// arms under one text must not be told that it has armed.
fn name(by: &Peer, text: &str, wish: &[u8]) -> [u8; 16] {
    let parts = [by.to_string().into_bytes(), text.into(), wish.into()];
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
        assert_eq!(words("verb", &given), r#"verb { attempts = 3, segment = "north" }"#);
    }

    #[test]
    fn a_name_is_of_one_person_one_text_and_one_wish() {
        let (ada, bob) = (Peer::Operator("ada".into()), Peer::Operator("bob".into()));
        let (arm, disarm) = (Change::Arm { reason: "drill".into() }, Change::Disarm { reason: "drill".into() });
        let asked = [(&ada, "1", &arm), (&ada, "1", &arm), (&bob, "1", &arm), (&ada, "2", &arm), (&ada, "1", &disarm)];
        let names = asked.map(|(by, text, wish)| name(by, text, &pb::Change::from(wish.clone()).encode_to_vec()));
        assert_eq!((names[0] == names[1], BTreeSet::from(names).len()), (true, 4));
    }
}
