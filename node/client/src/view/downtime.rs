//! Each guest's downtime by month, from the kept incidents.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorumfence_drivers::calendar::month;
use quorumfence_machine::incident::Incident;
use quorumfence_machine::text::one_line;
use quorumfence_machine::{InstanceId, WallMillis};
use serde::Serialize;
use utoipa::ToSchema;

use super::age;
use crate::output::Printed;
use crate::output::columns::{Column, Listed};

/// What the figures mean.
pub const WHAT_COUNTS: &str = "Downtime counts from a failed host's last heartbeat, or from the report of a guest's crash, until the guest was started again \
    or was left stopped. It leaves out the guest's own boot, planned stops and reboots, and hosts that came back without a reboot. It covers the last \
    2,000 incidents. Months are in UTC.";

/// A controller's wrong clock can make an incident last for ages. All of it beyond this many months counts in the last.
const MONTHS_MAX: usize = 120;

/// One guest's downtime in one month: from its host's last heartbeat, or from its crash, until its next start.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DowntimeView {
    /// Such as 2027-01, in UTC.
    pub month: String,
    #[schema(value_type = String)]
    pub instance: InstanceId,
    pub name: String,
    pub incidents: u32,
    pub downtime_ms: u64,
}

impl DowntimeView {
    /// Sums incidents up, which come oldest first. The rows begin with the newest month and its longest downtime.
    pub fn all<'a>(incidents: impl IntoIterator<Item = &'a Incident>, now: WallMillis) -> Vec<Self> {
        let mut rows = BTreeMap::new();
        for incident in incidents {
            for (&instance, guest) in &incident.guests {
                for (month, millis) in by_month(incident.began, incident.downtime(guest, now).0) {
                    let key = (month.clone(), instance);
                    let row = rows.entry(key).or_insert(Self {
                        month,
                        instance,
                        name: String::new(),
                        incidents: 0,
                        downtime_ms: 0,
                    });
                    row.name = one_line(&guest.name);
                    row.incidents += 1;
                    row.downtime_ms = row.downtime_ms.saturating_add(millis);
                }
            }
        }
        let mut rows = Vec::from_iter(rows.into_values());
        rows.sort_by_cached_key(|row| Reverse((row.month.clone(), row.downtime_ms)));
        rows
    }
}

/// Splits a duration at the ends of months.
fn by_month(mut from: WallMillis, mut left: u64) -> Vec<(String, u64)> {
    let mut parts = Vec::new();
    while left > 0 {
        let (name, end) = month(from);
        let part = if parts.len() + 1 == MONTHS_MAX { left } else { left.min(end.0 - from.0) };
        parts.push((name, part));
        left -= part;
        from = end;
    }
    parts
}

/// Returns the rows for a spreadsheet. The byte order mark makes Excel read them as UTF-8.
pub fn csv(rows: &[DowntimeView]) -> String {
    let mut writer =
        csv::WriterBuilder::new().quote_style(csv::QuoteStyle::NonNumeric).from_writer(Vec::from("\u{feff}"));
    let mut write = |cells: [&str; 5]| writer.write_record(cells).expect("rows of one length go into memory");
    write(["month", "guest", "uuid", "incidents", "downtime_seconds"]);
    for row in rows {
        let seconds = format!("{}.{:03}", row.downtime_ms / 1000, row.downtime_ms % 1000);
        write([&row.month, &as_text(&row.name), &row.instance.to_string(), &row.incidents.to_string(), &seconds]);
    }
    String::from_utf8_lossy(&writer.into_inner().expect("it writes into memory")).into()
}

/// Keeps a spreadsheet from taking a name for a formula, also one that splits rows at semicolons.
fn as_text(name: &str) -> String {
    let guard = |part: &str| {
        let is_formula = part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@']);
        if is_formula { format!("'{part}") } else { part.into() }
    };
    Vec::from_iter(name.split(';').map(guard)).join(";")
}

impl Printed for DowntimeView {
    const KIND: &'static str = "Downtime";
}

impl Listed for DowntimeView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("GUEST", |row| row.name.clone()),
        Column::new("MONTH", |row| row.month.clone()),
        Column::new("INCIDENTS", |row| row.incidents.to_string()),
        Column::new("DOWNTIME", |row| age(Some(row.downtime_ms))),
        Column::wide("UUID", |row| row.instance.to_string()),
    ];
    const NONE: &'static str = "No guest has been down.";
}

#[cfg(test)]
mod tests {
    use quorumfence_drivers::calendar::parse_time;

    use super::*;

    #[test]
    fn a_downtime_is_split_at_the_ends_of_months() {
        let day = 86_400_000;
        let parts = by_month(parse_time("2027-12-31T23:59:58Z").unwrap(), 60 * day + 5000);
        let expected = [("2027-12", 2000), ("2028-01", 31 * day), ("2028-02", 29 * day), ("2028-03", 3000)];
        assert_eq!(parts, expected.map(|(month, millis)| (month.to_string(), millis)));
        assert_eq!(by_month(WallMillis(0), u64::MAX).iter().map(|(_, part)| part).sum::<u64>(), u64::MAX);
    }

    #[test]
    fn no_cell_begins_a_formula() {
        assert_eq!(["=1+1", " @x", "-a", "a;=b", "web-1"].map(as_text), ["'=1+1", "' @x", "'-a", "a;'=b", "web-1"]);
        let instance = InstanceId([1; 16]);
        let row =
            DowntimeView { month: "2027-01".into(), instance, name: "+a,\"b".into(), incidents: 2, downtime_ms: 1050 };
        assert_eq!(csv(&[row]).lines().nth(1), Some(&*format!(r#""2027-01","'+a,""b","{instance}",2,1.050"#)));
    }
}
