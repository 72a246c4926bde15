//! `quorumfence doctor openstack`

use std::path::PathBuf;

use quorumfence_drivers::hypervisor::nova::diagnostics::{
    AccessCheck, ComputeHost, Diagnostics, ENCRYPTED_STAYS, TPM_STAYS,
};
use quorumfence_machine::{Evacuee, HostId, InstanceId, NovaInstance, Platform, Rules};
use quorumfence_node_client::operation::segment::RulesPatch;
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::output::{Format, Printed, table};
use quorumfence_node_client::{Exit, Failure, output};
use serde::Serialize;

use super::super::openstack::cloud_of;
use super::super::segment::Selection;
use crate::cli::{Globals, paths};
use quorumfence_node_client::doctor::HOSTS_SHOWN;

/// Arguments of `doctor openstack`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The controller's configuration, which names the cloud. Run this on a controller's machine.
    #[arg(long, value_name = "FILE", default_value = paths::CONTROLLER_CONFIG)]
    config: PathBuf,
    /// Assume that every host reaches every disk, as in segments with '--instances nova-shared-disks'.
    #[arg(long)]
    shared_disks: bool,
    #[command(flatten)]
    selection: Selection,
}

/// The report of `doctor openstack`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Diagnosis {
    /// Null if the login failed.
    user: Option<String>,
    is_admin: bool,
    questions: Vec<ApiCheck>,
    hosts: Vec<HostRow>,
}

/// An OpenStack call that a recovery makes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiCheck {
    question: &'static str,
    /// Null if it is permitted, or was not tested.
    why_not: Option<String>,
    /// Why it was not tested; null if it was.
    untested: Option<String>,
    /// The segment rule that needs the call; null if every recovery does.
    only_for: Option<&'static str>,
}

/// A host, and what would become of its servers.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct HostRow {
    host: String,
    /// Whether Nova may place servers there.
    enabled: bool,
    /// Whether Nova's name for it is a valid host name here.
    can_be_named: bool,
    /// Servers that would run elsewhere.
    moves: usize,
    /// Those of them whose owners accept the loss of their local disks.
    giving_up_disks: Vec<String>,
    stays: Vec<UnmovedServer>,
}

/// A server that would not be moved.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct UnmovedServer {
    server: InstanceId,
    name: String,
    why: String,
}

impl Printed for Diagnosis {
    const KIND: &'static str = "OpenStackDiagnosis";
}

pub(super) async fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    let openstack = cloud_of(&args.config)?;
    let platform = if args.shared_disks { Platform::NovaSharedDisks } else { openstack.platform() };
    if openstack.nova().is_unverified() {
        tracing::warn!(
            "clouds.yaml turns the verification of certificates off, so a machine that poses as Keystone gets the password; set cacert instead"
        );
    }
    let found = {
        let _waiting = waiting("checking permissions in OpenStack");
        openstack.nova().examine(&RulesPatch::of(&args.selection).over(&Rules::default())?).await
    };
    let diagnosis = Diagnosis::of(found, platform);
    let refusal = diagnosis.refusal();
    output::print(globals.output, &[diagnosis], |all| all.iter().map(|one| one.text(globals.output)).collect())?;
    refusal.map_or(Ok(()), |message| Err(Failure::new(Exit::Held, message)))
}

impl Diagnosis {
    fn of(found: Diagnostics, platform: Platform) -> Self {
        let question = |AccessCheck { what, why_not, untested, only_for }| ApiCheck {
            question: what,
            why_not,
            untested,
            only_for,
        };
        Self {
            hosts: found.hosts.iter().map(|host| HostRow::of(host, platform, &found)).collect(),
            is_admin: found.user.as_ref().is_some_and(|user| user.is_admin),
            user: found.user.map(|user| user.name),
            questions: found.access_checks.into_iter().map(question).collect(),
        }
    }

    /// Returns why nothing could be recovered, if it could not.
    fn refusal(&self) -> Option<String> {
        let needed = self.questions.iter().filter(|question| question.only_for.is_none());
        let refused = needed.filter(|question| question.why_not.is_some()).count();
        if refused > 0 {
            return Some(format!(
                "the servers of a dead host would not be recovered: {refused} of the required calls failed; if the login is the cause, \
                 'quorumfence openstack bootstrap-credential --clouds FILE --cloud NAME --out FILE' creates one \
                 that may make them"
            ));
        }
        let message = "the servers of a dead host would not be recovered: this login has no role 'admin' in its project, and Nova \
                       lets nobody else evacuate servers";
        (!self.is_admin).then(|| message.into())
    }

    fn text(&self, format: Format) -> String {
        let who = match &self.user {
            Some(user) if self.is_admin => format!("{user} is an administrator of the cloud.\n\n"),
            Some(user) => format!("{user} is not an administrator of the cloud.\n\n"),
            None => String::new(),
        };
        let row = |question: &ApiCheck| {
            let answer = match (&question.why_not, question.only_for) {
                (None, _) => question.untested.as_ref().map_or("ok".into(), |why| format!("not tested: {why}")),
                (Some(why), None) => why.clone(),
                (Some(why), Some(rule)) => format!("no segment can have the rule {rule}: {why}"),
            };
            vec![question.question.to_string(), answer]
        };
        let asked = table(&["A CONTROLLER ASKS TO", "ANSWER"], self.questions.iter().map(row).collect(), "");
        if self.hosts.is_empty() {
            return who + &asked;
        }
        who + &asked + "\n" + &self.outcome(format) + &self.staying(format) + &self.giving_up(format)
    }

    /// Returns what would become of the servers of each host.
    fn outcome(&self, format: Format) -> String {
        let row = |host: &HostRow| {
            let service = if host.enabled { "enabled" } else { "disabled" };
            let name =
                if host.can_be_named { host.host.clone() } else { format!("{} (INVALID AS A HOST NAME)", host.host) };
            vec![name, service.into(), host.moves.to_string(), host.stays.len().to_string()]
        };
        let rows = self.hosts.iter().map(row).collect();
        let rows = shortened(rows, format);
        table(&["IF IT DIES", "SERVICE", "SERVERS MOVE", "AND STAY"], rows, "")
    }

    fn giving_up(&self, format: Format) -> String {
        let of = |host: &HostRow, name: &String| vec![name.escape_debug().to_string(), host.host.clone()];
        let rows = self.hosts.iter().flat_map(|host| host.giving_up_disks.iter().map(move |name| of(host, name)));
        let rows = shortened(rows.collect(), format);
        if rows.is_empty() {
            return String::new();
        }
        format!("\n{}", table(&["MAY LOSE ITS DISKS, AS ITS OWNER ALLOWS", "ON"], rows, ""))
    }

    fn staying(&self, format: Format) -> String {
        let row = |host: &HostRow| -> Vec<Vec<String>> {
            host.stays
                .iter()
                .map(|row| vec![row.name.escape_debug().to_string(), host.host.clone(), row.why.clone()])
                .collect()
        };
        let rows: Vec<Vec<String>> = self.hosts.iter().flat_map(row).collect();
        if rows.is_empty() {
            return String::new();
        }
        format!("\n{}", table(&["STAYS", "ON", "BECAUSE THEN"], shortened(rows, format), ""))
    }
}

/// Returns the first rows, and how many more there are, unless every row is asked for.
fn shortened(mut rows: Vec<Vec<String>>, format: Format) -> Vec<Vec<String>> {
    let more = rows.len().saturating_sub(HOSTS_SHOWN);
    if format != Format::Wide && more > 0 {
        rows.truncate(HOSTS_SHOWN);
        rows.push(vec![format!("and {more} more; '-o wide' shows them")]);
    }
    rows
}

impl HostRow {
    fn of(host: &ComputeHost, platform: Platform, found: &Diagnostics) -> Self {
        let outcome = |instance: &NovaInstance| {
            let refused = found.with_tpm.contains(&instance.id).then(|| TPM_STAYS.into());
            let refused = refused.or_else(|| found.encrypted.contains(&instance.id).then(|| ENCRYPTED_STAYS.into()));
            let why = Evacuee::would_stay(instance, platform).map(|why| why.to_string()).or(refused)?;
            Some(UnmovedServer { server: instance.id, name: instance.name.clone(), why })
        };
        let stays: Vec<UnmovedServer> = host.instances.iter().filter_map(outcome).collect();
        let gives_up = |row: &&NovaInstance| found.giving_up_disks.contains(&row.id) && outcome(row).is_none();
        Self {
            host: host.name.clone(),
            enabled: host.is_enabled,
            can_be_named: host.name.to_ascii_lowercase().parse::<HostId>().is_ok(),
            moves: host.instances.len() - stays.len(),
            giving_up_disks: host.instances.iter().filter(gives_up).map(|row| row.name.clone()).collect(),
            stays,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumfence_drivers::hypervisor::nova::User;
    use quorumfence_machine::NovaState;

    use super::*;

    fn server(number: u8, state: NovaState, has_local_disk: bool) -> NovaInstance {
        NovaInstance {
            id: InstanceId([number; 16]),
            name: format!("vm{number}"),
            state,
            has_local_disk,
            group: None,
            last_migration: 0,
            harmless_to: 0,
            priority: 500,
            tags_unread: false,
            restore: None,
        }
    }

    fn found(is_admin: bool, why_not: Option<&str>) -> Diagnostics {
        let instances = vec![
            server(1, NovaState::Running, false),
            server(2, NovaState::Running, true),
            server(3, NovaState::Other, false),
            server(4, NovaState::Running, false),
        ];
        Diagnostics {
            user: Some(User { name: "fencer@Default".into(), is_admin, expires: None }),
            access_checks: vec![AccessCheck {
                what: "evacuate a server",
                why_not: why_not.map(Into::into),
                untested: None,
                only_for: None,
            }],
            hosts: vec![ComputeHost { name: "Cmp-1".into(), is_enabled: true, instances }],
            with_tpm: [InstanceId([4; 16])].into(),
            encrypted: [].into(),
            giving_up_disks: [1, 3].map(|number| InstanceId([number; 16])).into(),
        }
    }

    #[test]
    fn a_server_that_would_stay_is_named_with_the_reason() {
        let diagnosis = Diagnosis::of(found(true, None), Platform::Nova);
        assert_eq!(diagnosis.refusal(), None);
        let text = diagnosis.text(Format::Table);
        let expected = "fencer@Default is an administrator of the cloud.\n\n\
                        A CONTROLLER ASKS TO  ANSWER\nevacuate a server     ok\n\n\
                        IF IT DIES  SERVICE  SERVERS MOVE  AND STAY\nCmp-1       enabled  1             3\n\n\
                        STAYS  ON     BECAUSE THEN\n\
                        vm2    Cmp-1  a disk of it is on the dead host, so moving it would lose that data\n\
                        vm3    Cmp-1  it was neither active nor stopped, so Nova cannot move it\n\
                        vm4    Cmp-1  Nova evacuates no server with a vTPM\n\n\
                        MAY LOSE ITS DISKS, AS ITS OWNER ALLOWS  ON\n\
                        vm1                                      Cmp-1\n";
        assert_eq!(text, expected);
        let shared = Diagnosis::of(found(true, None), Platform::NovaSharedDisks);
        assert_eq!((shared.hosts[0].moves, shared.hosts[0].stays.len()), (2, 2));
    }

    #[test]
    fn a_login_that_may_not_do_everything_recovers_nothing() {
        let refusal = |found| Diagnosis::of(found, Platform::Nova).refusal().unwrap_or_default();
        assert!(refusal(found(true, Some("403"))).contains("1 of the required calls failed"));
        assert!(refusal(found(false, None)).contains("no role 'admin'"));
    }

    #[test]
    fn what_only_a_rule_needs_is_named_with_it_and_stops_no_recovery() {
        let mut found = found(true, Some("403"));
        found.access_checks[0].only_for = Some("restart_instances");
        let diagnosis = Diagnosis::of(found, Platform::Nova);
        assert_eq!(diagnosis.refusal(), None);
        assert!(diagnosis.text(Format::Table).contains("  no segment can have the rule restart_instances: 403\n"));
    }

    #[test]
    fn what_was_not_tested_is_not_called_ok() {
        let mut found = found(true, None);
        found.access_checks[0].untested = Some("there is no server".into());
        found.encrypted.insert(InstanceId([1; 16]));
        let diagnosis = Diagnosis::of(found, Platform::Nova);
        assert_eq!(diagnosis.hosts[0].moves, 0);
        let text = diagnosis.text(Format::Table);
        assert!(text.contains("evacuate a server     not tested: there is no server\n"), "{text}");
        assert!(text.contains("vm1    Cmp-1  it has an encrypted volume"), "{text}");
    }

    #[test]
    fn long_lists_are_cut_short_unless_all_is_wanted() {
        let rows = || (0..HOSTS_SHOWN + 2).map(|row| vec![row.to_string()]).collect::<Vec<_>>();
        let short = shortened(rows(), Format::Table);
        assert_eq!((short.len(), &*short[HOSTS_SHOWN][0]), (HOSTS_SHOWN + 1, "and 2 more; '-o wide' shows them"));
        assert_eq!(shortened(rows(), Format::Wide), rows());
    }
}
