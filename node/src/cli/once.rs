//! `--request-id`: a command that is given again changes the state once.

use prost::Message;
use quorumfence_machine::Change;
use quorumfence_proto::pb;
use quorumfence_proto::pb::foresee_request::Wish;
use sha2::{Digest, Sha256};

use super::Failure;
use super::client::{Client, mutation};
use super::foresight::foreseen;
use crate::cluster::identity::Peer;

/// What the verbs understand that make one change which their words describe in full.
///
/// Not `token create`: a secret is drawn from the name of its request, so a token that was revoked would come back.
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
        let Some(text) = &self.request_id else { return Ok(mutation(reason)) };
        let request = name(client.person(), text, wish).to_vec();
        foreseen(client, Wish::Request(request.clone())).await?;
        Ok(pb::Mutation { request, reason: reason.into() })
    }
}

/// The log answers a known name without looking at what is asked. So who asks for what is part of it: a script that disarms and
/// arms under one text must not be told that it has armed.
fn name(by: &Peer, text: &str, wish: &Change) -> [u8; 16] {
    let parts = [by.to_string().into_bytes(), text.into(), pb::Change::from(wish.clone()).encode_to_vec()];
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(Sha256::digest(part))).finalize();
    *hash.first_chunk().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_name_is_of_one_person_one_text_and_one_wish() {
        let (ada, bob) = (Peer::Operator("ada".into()), Peer::Operator("bob".into()));
        let (arm, disarm) = (Change::Arm { reason: "drill".into() }, Change::Disarm { reason: "drill".into() });
        let asked = [(&ada, "1", &arm), (&ada, "1", &arm), (&bob, "1", &arm), (&ada, "2", &arm), (&ada, "1", &disarm)];
        let names = asked.map(|(by, text, wish)| name(by, text, wish));
        assert_eq!((names[0] == names[1], BTreeSet::from(names).len()), (true, 4));
    }
}
