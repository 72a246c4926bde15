//! Controllers as the command line shows them.

use quorumfence_proto::pb;
use serde::Serialize;
use utoipa::ToSchema;

use super::super::output::Printed;
use super::dash;
use crate::output::columns::{Column, Listed};

/// One controller.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct MemberView {
    pub id: u64,
    pub name: String,
    pub address: String,
    pub role: &'static str,
    pub leader: bool,
    /// The last entry that the leader knows to be there.
    pub matched: Option<u64>,
    /// Entries of the leader's log that it lacks.
    pub behind: Option<u64>,
    /// Whether it answered the leader within the leader's lease.
    pub answers: Option<bool>,
    /// How long ago it last answered the leader; at the leader itself, how long ago a quorum last did.
    pub answered_ms: Option<u64>,
    /// The host that it runs on, or last ran on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

impl MemberView {
    /// Returns words such as "controller-2 on host2".
    pub fn name_with_host(&self) -> String {
        match &self.host {
            Some(host) => format!("{} on {host}", self.name),
            None => self.name.clone(),
        }
    }
}

impl Printed for MemberView {
    const KIND: &'static str = "Member";
}

impl From<pb::Member> for MemberView {
    fn from(member: pb::Member) -> Self {
        let role = match member.role() {
            pb::MemberRole::Voter => "voter",
            pb::MemberRole::Learner => "learner",
            pb::MemberRole::Outside => "outside",
            pb::MemberRole::Unspecified => "unknown",
        };
        let peer = member.peer.unwrap_or_default();
        Self {
            id: peer.id,
            name: format!("controller-{}", peer.id),
            address: peer.address,
            role,
            leader: member.leader,
            matched: member.matched,
            behind: member.behind,
            answers: member.answers,
            answered_ms: member.answered_ms,
            host: member.host,
        }
    }
}

impl Listed for MemberView {
    const COLUMNS: &'static [Column<Self>] = &[
        Column::new("CONTROLLER", |member| member.name.clone()),
        Column::new("ADDRESS", |member| member.address.clone()),
        Column::new("ROLE", |member| member.role.to_string()),
        Column::new("LEADER", |member| if member.leader { "yes" } else { "-" }.to_string()),
        Column::new("LOG", |member| dash(member.matched.map(|index| format!("#{index}")))),
        Column::new("BEHIND", |member| dash(member.behind)),
        Column::new("ANSWERS", answers),
        // Last, because the Helm chart, also that of earlier releases, reads the first two columns by position.
        Column::new("HOST", |member| dash(member.host.as_ref())),
    ];
    const NONE: &'static str = "No controller is known.";
}

fn answers(member: &MemberView) -> String {
    let ago = member.answered_ms.map(|age| format!("{} ago", super::age(Some(age))));
    match (member.answers, ago) {
        (None, _) => "-".into(),
        (Some(true), Some(ago)) if member.leader => format!("a quorum, {ago}"),
        (Some(true), Some(ago)) => format!("yes, {ago}"),
        (Some(true), None) => "yes".into(),
        (Some(false), Some(ago)) => format!("NO, last {ago}"),
        (Some(false), None) => "NO, not to this leader".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::output::Format;
    use super::*;
    use crate::output::columns::listing;

    #[test]
    fn a_table_tells_who_is_behind_and_who_is_silent() {
        let member = |id, leader, answers: Option<bool>, answered_ms| {
            let peer = Some(pb::Peer { id, address: format!("c{id}:1") });
            let known = answers.is_some();
            let (matched, behind) = (known.then_some(10 - id), known.then_some(id - 1));
            let role = if known { pb::MemberRole::Voter } else { pb::MemberRole::Outside };
            MemberView::from(pb::Member {
                snapshot: None,
                host: (id == 2).then(|| "h2".into()),
                peer,
                role: role.into(),
                leader,
                matched,
                behind,
                answers,
                answered_ms,
            })
        };
        let members = [
            member(1, true, Some(true), Some(31)),
            member(2, false, Some(true), Some(40)),
            member(3, false, Some(false), Some(12_041)),
            member(4, false, Some(false), None),
            member(5, false, None, None),
        ];
        let expected = "\
            CONTROLLER    ADDRESS  ROLE     LEADER  LOG  BEHIND  ANSWERS                 HOST\n\
            controller-1  c1:1     voter    yes     #9   0       a quorum, 0.031 s ago   -\n\
            controller-2  c2:1     voter    -       #8   1       yes, 0.040 s ago        h2\n\
            controller-3  c3:1     voter    -       #7   2       NO, last 12.041 s ago   -\n\
            controller-4  c4:1     voter    -       #6   3       NO, not to this leader  -\n\
            controller-5  c5:1     outside  -       -    -       -                       -\n";
        assert_eq!(listing(Format::Table, &members), expected);
    }
}
