//! Tests of opt-in through image and aggregate tags.

use std::time::Duration;

use quorumfence_machine::{Doubt, EvacuateWork, Outcome, Rules, TagsWork};
use tokio::net::TcpListener;

use super::troubles::{answer, login, nova_at, question};
use super::{ID, work};
use crate::order::Consent;

/// What a tag says; `None` where Nova answers 500.
type TagResponse = Option<&'static str>;

const SILENT: TagResponse = Some("");
const YES: TagResponse = Some(r#""evacuable": "yes""#);
const NO: TagResponse = Some(r#""evacuable": "no""#);

async fn takes_part(host: &str, image: TagResponse, aggregate: TagResponse) -> Outcome<bool> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = format!(
        r#"{{"server": {{"id": "{ID}", "name": "vm1", "image": {{"id": "debian"}}, "flavor": {{"ephemeral": 0}},
            "OS-EXT-SRV-ATTR:host": "{host}", "OS-EXT-STS:vm_state": "active"}}}}"#
    );
    let serve = async {
        let mut open = Vec::new();
        loop {
            let (mut stream, path) = question(&listener).await;
            let body = match path.as_str() {
                "/v3/auth/tokens" => Some(login(&address, "compute")),
                "/v2.1/" => Some(r#"{"version": {"version": "2.100"}}"#.into()),
                "/v2.1/images/debian" => image.map(|tag| format!(r#"{{"image": {{"metadata": {{{tag}}}}}}}"#)),
                "/v2.1/os-aggregates" => aggregate.map(|tag| {
                    format!(
                        r#"{{"aggregates": [{{"id": 1, "name": "a", "hosts": ["cmp-1"], "metadata": {{{tag}}}}}]}}"#
                    )
                }),
                _ => Some(server.clone()),
            };
            answer(&mut stream, if body.is_some() { 200 } else { 500 }, body.as_deref().unwrap_or("{}")).await;
            open.push(stream);
        }
    };
    let rules = Rules { evacuate_all_instances: false, ask_images_and_aggregates: true, ..Rules::default() };
    let EvacuateWork { token, instance, host, not_before, .. } = work();
    let (nova, work) = (nova_at(&address), TagsWork { token, instance, host, not_before });
    tokio::select! {
        said = nova.takes_part(&work, &rules, Duration::from_secs(60)) => said,
        never = serve => never,
    }
}

#[tokio::test]
async fn only_a_tag_that_was_read_says_yes_or_no() {
    let (yes, no, unknown) = (Outcome::Observed(true), Outcome::Observed(false), Outcome::Unknown(Doubt::Unreachable));
    for (image, aggregate, expected) in [
        (YES, None, &yes),
        (NO, None, &no),
        (SILENT, YES, &yes),
        (SILENT, SILENT, &no),
        (SILENT, None, &unknown),
        (None, YES, &unknown),
        (None, NO, &unknown),
    ] {
        assert_eq!(takes_part("CMP-1", image, aggregate).await, *expected, "image {image:?}, aggregate {aggregate:?}");
    }
}

#[tokio::test]
async fn what_other_hands_have_moved_waits_for_no_tag() {
    assert_eq!(takes_part("cmp-2", None, None).await, Outcome::Observed(true));
}
