//! Request ids, with which a repeated operation changes the state at most once.

use quorumfence_node_pki::identity::Peer;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// What happens when a caller repeats an operation.
#[derive(Debug, Clone)]
pub enum RequestIds {
    /// It is a new request.
    Fresh,
    /// It is refused if the same person has used this text for it: `--request-id`.
    Once(String),
    /// With the same seed it gets the first answer again: `Idempotency-Key`.
    Replay([u8; 32]),
}

/// TOML omits absent options and sorts the rest, so a release with more options produces the same text.
pub fn canonical_text(verb: &str, given: &impl Serialize) -> String {
    format!("{verb} {}", toml::Value::try_from(given).expect("arguments are words, small numbers and lists"))
}

/// The state machine deduplicates by id alone, so the id covers the caller and the operation. Otherwise a script that
/// disarms and arms with one text would be told that it has armed.
pub(super) fn derive_id(by: &Peer, text: &str, operation: &[u8]) -> [u8; 16] {
    let parts = [by.to_string().into_bytes(), text.into(), operation.into()];
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(Sha256::digest(part))).finalize();
    *hash.first_chunk().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost::Message;
    use quorumfence_machine::Change;
    use quorumfence_proto::pb;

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
