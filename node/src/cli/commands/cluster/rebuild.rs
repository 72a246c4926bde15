//! Single-controller restart of a cluster, shared by `cluster restore` and `cluster recover`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use quorumfence_drivers::hypervisor::record::Record;
use quorumfence_drivers::secret::ClusterKey;
use quorumfence_machine::{ClusterId, HostId, Version};
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::view::dry_run::DryRunReport;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::authority::Authority;
use quorumfence_node_pki::directory::{ControllerDescription, ControllerDirectory};
use quorumfence_node_pki::file;
use quorumfence_node_pki::file::Readers;
use quorumfence_node_pki::signer::Signer;
use quorumfence_node_server::config;
use quorumfence_node_server::daemon::controller;
use quorumfence_raft::offline::{self, Restoration, RestorePosition, StorePaths};
use quorumfence_raft::{Backup, Clock, Peer, SystemClock};
use serde::Serialize;

use super::dead::DeadArgs;
use super::key;
use super::trust::{self, TrustMode};
use crate::cli::{Globals, confirm_by_name, paths};

/// Where the definitions of instances go, below the data directory.
const INSTANCES: &str = "instances-of-the-backup";

/// Options that `cluster restore` and `cluster recover` share.
#[derive(Debug, clap::Args)]
pub(super) struct RebuildArgs {
    /// The reason, recorded with your name in the audit trail.
    #[arg(long)]
    pub(super) reason: String,
    /// Your name, for the audit trail.
    #[arg(long, value_name = "NAME", default_value = "admin")]
    operator: HostId,
    /// Go on although the cluster key does not open all passwords, notification targets, definitions and TPM state.
    #[arg(long)]
    lose_secrets: bool,
    #[command(flatten)]
    dead: DeadArgs,
}

/// The controller from which the cluster is rebuilt.
pub(super) struct Rebuild {
    data_dir: PathBuf,
    /// Where its store is, or will be.
    pub(super) store: PathBuf,
    description: ControllerDescription,
    cluster_key: ClusterKey,
    directory: ControllerDirectory,
    signer: Signer,
    trust_mode: TrustMode,
    own: Peer,
    /// The state that it starts from.
    backup: Backup,
}

/// The result of a restore or recovery.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rebuilt {
    cluster: String,
    controller: String,
    log_index: u64,
    /// The definitions of all instances, below the hosts that had them.
    instances: PathBuf,
    /// Where the files of the old cluster are kept, if this is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    old_identity: Option<PathBuf>,
    #[serde(skip)]
    address: String,
    #[serde(skip)]
    data_dir: PathBuf,
}

impl Printed for Rebuilt {
    const KIND: &'static str = "Restoration";
}

impl Rebuild {
    /// Opens a controller's directory. Fails if the controller could not start from it, or decrypt passwords.
    pub(super) fn new(
        data_dir: &Path,
        backup: Backup,
        trust_mode: TrustMode,
        options: &RebuildArgs,
    ) -> Result<Self, Failure> {
        let unusable = |error| Failure::of(Exit::Failed, &error);
        let directory = ControllerDirectory::open(data_dir).map_err(unusable)?;
        let description = directory.description().map_err(unusable)?;
        let as_of = directory.identity().map_err(unusable)?.as_of();
        let signer = Signer { found: Arc::new(directory.authority().map_err(unusable)?), as_of, life: None };
        let cluster_key = directory.cluster_key().map_err(unusable)?;
        let mut own = member(&backup, &description)?;
        // A directory may have been saved without its configuration.
        let config = data_dir.join("controller.toml");
        if config.exists() {
            own.address =
                config::Controller::load(&config).map_err(|error| Failure::of(Exit::Usage, &error))?.advertise;
        }
        if !options.lose_secrets {
            key::require(&backup.state, &cluster_key)?;
            key::require_secrets(&backup.state, &cluster_key)?;
        }
        offline::require_own(data_dir).map_err(|error| Failure::of(Exit::Usage, &error))?;
        Ok(Self {
            data_dir: data_dir.into(),
            store: directory.store(),
            description,
            cluster_key,
            directory,
            signer,
            trust_mode,
            own,
            backup,
        })
    }

    /// Checks that the old controllers are gone, and asks for confirmation. `from` names the source of the state.
    pub(super) async fn confirm(&self, options: &RebuildArgs, from: &str, globals: &Globals) -> Result<(), Failure> {
        options.dead.require(self.own.id, &self.backup.members.peers).await?;
        let mut meaning = format!(
            "Cluster {} will be rebuilt from {from}, with {} alone. Old controllers that still run would act as a \
             second cluster, and both could start the same instances: all must be permanently gone. Do this on one \
             machine only; every other controller must join again.",
            self.description.cluster_name, self.description.controller
        );
        if let Some(note) = self.upgrade_note() {
            meaning += &format!(" Also, {note}.");
        }
        confirm_by_name(globals, &self.description.cluster_name, &meaning)
    }

    fn upgrade_note(&self) -> Option<String> {
        if !self.backup.needs_upgrade() {
            return None;
        }
        Some(format!(
            "the cluster version becomes {}, so controllers of older releases cannot join",
            Version::KEEPS_RESTORED_GUESTS
        ))
    }

    /// Returns what the restore would do, or why it would be refused. Writes nothing.
    pub(super) async fn dry_run(&self, options: &RebuildArgs) -> Result<DryRunReport, Failure> {
        let Backup { at, members, state, .. } = &self.backup;
        let (cluster, own) = (&self.description.cluster_name, self.own.id);
        options.dead.require(own, &members.peers).await?;
        RestorePosition::after(&self.backup, SystemClock.wall()).map_err(|error| Failure::of(Exit::Failed, &error))?;
        let (segments, hosts, instances) = (state.segments().count(), state.hosts().count(), state.instances().count());
        let mut events = vec![
            format!("cluster {cluster} is rebuilt, disarmed, with {own} alone and what was known at log {at}"),
            format!("{segments} segment(s) and {hosts} host(s) are kept"),
            format!("{instances} instance(s) are kept; those that no host runs wait until their disks are confirmed"),
            "old tokens, permits and join tokens are void".into(),
        ];
        events.extend(self.upgrade_note());
        if self.trust_mode == TrustMode::NewCluster {
            events.push("it has another id and another authority: every agent and person has to join again".into());
        }
        let others = members.peers.iter().filter(|peer| peer.id != own);
        events.extend(others.map(|peer| format!("{} leaves for good", peer.id)));
        Ok(DryRunReport { events, next: Vec::new() })
    }

    /// Writes the new store, and records `reason` in the history.
    #[expect(clippy::disallowed_methods, reason = "a cluster is restored once, by hand")]
    pub(super) async fn begin(
        mut self,
        place: &StorePaths,
        options: &RebuildArgs,
        reason: String,
    ) -> Result<Rebuilt, Failure> {
        let failed = |error: &(dyn std::error::Error + 'static)| Failure::of(Exit::Failed, error);
        let instances =
            save_instances(&self.data_dir, &self.backup, &self.cluster_key).map_err(|error| failed(&error))?;
        let (by, now) = (options.operator.to_string(), SystemClock.wall());
        let at = RestorePosition::after(&self.backup, now).map_err(|error| failed(&error))?.at;
        let new_id = (self.trust_mode == TrustMode::NewCluster).then(|| ClusterId(rand::random()));
        self.backup.state = match new_id {
            Some(id) => trust::new_cluster(&self.backup.state, id),
            None => trust::same_cluster(&self.backup.state, &self.signer, &self.cluster_key, at)
                .map_err(|error| failed(&error))?,
        };
        self.backup.state = key::continued(&self.backup.state, &self.cluster_key);
        let address = self.own.address.clone();
        let restoration = Restoration { controller: self.own, by, reason, now };
        let restored = offline::restore(place, &self.backup, &restoration).await;
        let beginning = restored.map_err(|error| failed(&error))?;
        controller::has_opened(&self.data_dir).map_err(|error| failed(&error))?;
        // Last, because no controller starts until the directory and the store have the same cluster id.
        let old_identity = new_id.map(|id| {
            let unfinished = |error: &(dyn std::error::Error + 'static)| {
                let message = format!("the new cluster has no keys; remove {} and restore again", self.store.display());
                Failure::new(Exit::Failed, message).because(Some(error))
            };
            let authority = Authority::create(&id, SystemTime::now()).map_err(|error| unfinished(&error))?;
            self.directory.refound(id, &authority, SystemTime::now()).map_err(|error| unfinished(&error))
        });
        Ok(Rebuilt {
            cluster: self.description.cluster_name,
            controller: self.description.controller.to_string(),
            log_index: beginning.at.0,
            instances,
            old_identity: old_identity.transpose()?,
            data_dir: self.data_dir,
            address,
        })
    }
}

impl Rebuilt {
    /// Says what to do next.
    pub(super) fn print(self, globals: &Globals) -> Result<(), Failure> {
        output::print(globals.output, &[self], |rebuilt| rebuilt.iter().map(next_steps).collect())
    }
}

/// Returns the directory's controller with its address in the backup.
fn member(backup: &Backup, description: &ControllerDescription) -> Result<Peer, Failure> {
    let refused = |message: String| Failure::new(Exit::Conflict, message);
    let cluster = backup.state.cluster().map(|cluster| cluster.id);
    if cluster != Some(description.cluster) {
        let message =
            "the backup is from a different cluster than the directory, so nothing was written; its keys would not fit";
        return Err(refused(message.into()));
    }
    let own = backup.members.peers.iter().find(|peer| peer.id == description.controller);
    own.cloned().ok_or_else(|| {
        let members: Vec<String> = backup.members.peers.iter().map(ToString::to_string).collect();
        refused(format!(
            "{} was not a member when the backup was taken, so agents would not look for it; take the directory of \
             one that was: {}",
            description.controller,
            members.join(", ")
        ))
    })
}

/// Saves each instance's definition under its last host. The operator can compare them with the hosts' own.
/// A definition that the key cannot decrypt is saved as `.sealed`.
fn save_instances(data_dir: &Path, backup: &Backup, key: &ClusterKey) -> Result<PathBuf, file::Error> {
    let place = data_dir.join(INSTANCES);
    for row in backup.state.instances() {
        let folder = place.join(row.owner.to_string());
        file::create_directory(&folder)?;
        let (name, text) = match key.open_definition(row.id, &row.definition).map(|text| Record::read(&text).started) {
            Ok(clear) => (format!("{}.xml", row.id), clear),
            Err(error) => {
                tracing::warn!(instance = %row.id, %error, "cannot decrypt a definition with this cluster key");
                (format!("{}.sealed", row.id), row.definition.to_string())
            }
        };
        file::replace(&folder.join(name), text.as_bytes(), Readers::Owner)?;
    }
    Ok(place)
}

/// Says how to start the controller. A directory that was copied elsewhere still names its old place, with the old store.
fn start_command(data_dir: &Path) -> String {
    let path = data_dir.join("controller.toml");
    let command = if path == Path::new(paths::CONTROLLER_CONFIG) || !path.exists() {
        "'quorumfence controller run'.".into()
    } else {
        format!("'quorumfence controller run --config {}'.", output::path_argument(&path))
    };
    match config::Controller::load(&path) {
        Ok(config) if config.data_dir.canonicalize().ok() != data_dir.canonicalize().ok() => format!(
            "{command}\n   FIRST set data_dir = \"{}\" in {}: it names {}, which is not what was rebuilt.\n  ",
            paths::anchored(data_dir).display(),
            path.display(),
            config.data_dir.display()
        ),
        Ok(_) | Err(_) => command,
    }
}

fn next_steps(rebuilt: &Rebuilt) -> String {
    let members = rebuilt.old_identity.as_ref().map_or_else(|| format!("Agents must reach it at {}.", rebuilt.address), |kept| {
        format!(
            "It is a new cluster, and rejects all old certificates.\n   \
             Move your context away, and get another with 'quorumfence operator issue'. On each host stop the agent, run\n   \
             'quorumfence agent join --again --new-cluster' with a token, and start it; no host is fenced before that.\n   \
             Save this directory again and take a new backup. The old cluster's files are in {}.",
            kept.display()
        )
    });
    let start = start_command(&rebuilt.data_dir);
    format!(
        "Cluster {} is rebuilt with {}, at log #{}. Old tokens, permits and join tokens are void.\n\n\
         1. Start it here, and on no other machine: {start} {members}\n\
         2. Bring the hosts back. The guests that they run are adopted. A host that stays away may still run guests.\n   \
         Switch it off at its BMC, see that it is off, and run 'quorumfence host confirm-dead HOST'.\n\
         3. The other guests are down until you run 'quorumfence instance confirm-disks --all'. Their definitions are also in\n   \
         {}/HOST.\n\
         4. Let other controllers join, each in an empty directory.\n\
         5. Test fencing with 'quorumfence fence test', then 'quorumfence arm'. Until then nothing is fenced.\n",
        rebuilt.cluster,
        rebuilt.controller,
        rebuilt.log_index,
        rebuilt.instances.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_that_names_another_directory_is_pointed_out() {
        let directory = tempfile::tempdir().expect("a directory");
        let advice = |named: &Path| {
            let text = format!("data_dir = {named:?}\nlisten = \"l:1\"\nadvertise = \"a:1\"\n");
            std::fs::write(directory.path().join("controller.toml"), text).expect("a file");
            start_command(directory.path())
        };
        let command = format!("'quorumfence controller run --config {}/controller.toml'.", directory.path().display());
        assert_eq!(advice(directory.path()), command);
        assert!(advice(Path::new("/")).contains("it names /, which is not what was rebuilt"));
    }
}
