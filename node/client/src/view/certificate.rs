//! Members' certificates as the command line shows them.

use std::time::SystemTime;

use quorumfence_machine::{Actor, WallMillis};
use quorumfence_node_pki::identity::Peer;
use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::{dash, instant, required_field};
use crate::Failure;
use crate::client::from_proto;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// A member and the certificate that it last presented to the answering controller.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct CertificateView {
    pub member: String,
    pub state: &'static str,
    pub ends: Option<String>,
    pub connected: Option<String>,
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

/// Converts the reports. This machine's clock decides whether a certificate has ended.
pub fn views(reports: &[pb::CertificateReport]) -> Result<Vec<CertificateView>, Failure> {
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

/// Returns the member that a report is about.
pub fn holder(report: &pb::CertificateReport) -> Result<Peer, Failure> {
    let of = required_field(report.of.clone())?;
    from_proto::<_, Actor>(of).map(Peer::from)
}
