//! `quorumfence cert list`

use std::time::SystemTime;

use quorumfence_machine::WallMillis;
use quorumfence_node_client::Failure;
use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::output::columns::{Column, Listed};
use quorumfence_node_client::view::{dash, instant};
use quorumfence_proto::pb;
use serde::Serialize;

use super::super::super::Globals;
use super::super::super::listing::TableArgs;
use super::{holder, listed};

/// Arguments of `cert list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    display: TableArgs,
}

/// A member and the certificate that it last presented to the answering controller.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CertificateView {
    member: String,
    state: &'static str,
    ends: Option<String>,
    connected: Option<String>,
}

impl Printed for CertificateView {
    const KIND: &'static str = "Certificate";
}

impl Listed for CertificateView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("MEMBER", |row| row.member.clone()),
        Column::new("STATE", |row| row.state.into()),
        Column::new("ENDS", |row| dash(row.ends.as_ref())),
        Column::new("CONNECTED", |row| dash(row.connected.as_ref())),
    ];
    const NONE: &'static str = "No member is known.";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    args.display.print(globals, async |client: &mut Client| views(&listed(client, args.local).await?)).await
}

fn views(reports: &[pb::CertificateReport]) -> Result<Vec<CertificateView>, Failure> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
    let rows = reports.iter().map(|report| {
        Ok(CertificateView {
            member: holder(report)?.to_string(),
            state: state(report, now),
            ends: report.ends_ms.map(|millis| instant(WallMillis(millis))),
            connected: report.shown_ms.map(|millis| instant(WallMillis(millis))),
        })
    });
    rows.collect()
}

fn state(report: &pb::CertificateReport, now: u128) -> &'static str {
    match report.ends_ms {
        _ if report.refused || !report.joined => "revoked",
        Some(ends) if u128::from(ends) <= now => "ended",
        Some(_) => "valid",
        None => "not seen",
    }
}
