//! `quorumfence authority show`

use quorumfence_machine::Actor;
use quorumfence_node_client::client::{Client, from_proto};
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Failure, output};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::Globals;
use super::super::super::listing::WatchArgs;

/// Arguments of `authority show`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    display: WatchArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AuthorityView {
    signs: String,
    also_trusted: Option<String>,
    not_renewed: Vec<String>,
}

impl Printed for AuthorityView {
    const KIND: &'static str = "Authority";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let view = async |client: &mut Client| {
        let reply = fetch(client).await?;
        let name = |member| from_proto::<_, Actor>(member).map(|member| Peer::from(member).to_string());
        let not_renewed = reply.unrenewed.into_iter().map(name).collect::<Result<_, Failure>>()?;
        Ok(vec![AuthorityView { signs: reply.fingerprint, also_trusted: reply.old_fingerprint, not_renewed }])
    };
    args.display.print(globals, view, |shown| shown.iter().map(facts).collect()).await
}

pub(super) async fn fetch(client: &mut Client) -> Result<pb::AuthorityShowReply, Failure> {
    let request = pb::ReadRequest { local: false };
    client.read(request, |mut client, request| async move { client.authority_show(request).await }).await
}

fn facts(view: &AuthorityView) -> String {
    let signs = ("signs", view.signs.clone());
    let Some(old) = &view.also_trusted else { return output::facts(&[signs]) };
    let awaited = if view.not_renewed.is_empty() {
        "nobody; go on with 'quorumfence authority retire'".into()
    } else {
        view.not_renewed.join(", ")
    };
    output::facts(&[signs, ("also trusted", old.clone()), ("not renewed", awaited)])
}
