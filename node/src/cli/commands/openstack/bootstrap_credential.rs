//! `quorumfence openstack bootstrap-credential`

use std::path::PathBuf;

use quorumfence_node_client::output::Printed;
use quorumfence_node_client::output::progress::waiting;
use quorumfence_node_client::{Exit, Failure, output};
use quorumfence_node_pki::file;
use quorumfence_node_pki::file::Readers;
use quorumfence_node_server::config::OpenStack;
use serde::Serialize;

use crate::cli::Globals;

/// Where a controller of the Debian package can read the file.
const INSTALLED: &str = "/etc/quorumfence/clouds.yaml";

/// Arguments of `openstack bootstrap-credential`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A clouds.yaml with an administrator's password login.
    #[arg(long, value_name = "FILE")]
    clouds: PathBuf,
    /// The cloud's name in that file.
    #[arg(long, value_name = "NAME")]
    cloud: String,
    /// The clouds.yaml to write for controllers. It holds the secret.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The credential's name in Keystone.
    #[arg(long, value_name = "NAME", default_value = "quorumfence")]
    name: String,
    /// Do not restrict it to the paths that controllers call, for a Cinder that refuses access rules. It may then do all
    /// that an administrator may, at every service.
    #[arg(long)]
    without_access_rules: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct CreatedCredential {
    name: String,
    id: String,
    cloud: String,
    clouds: PathBuf,
    access_rules: bool,
}

impl Printed for CreatedCredential {
    const KIND: &'static str = "OpenStackCredential";
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let Args { clouds, cloud, out, name, without_access_rules } = args;
    if out.exists() {
        let message = format!("{} exists already, so nothing was done; name another file with --out", out.display());
        return Err(Failure::new(Exit::Conflict, message));
    }
    let openstack = OpenStack { clouds, cloud: cloud.clone(), shared_disks: false };
    let described = openstack.read().map_err(|error| Failure::of(Exit::Usage, &error))?;
    let made = {
        let _waiting = waiting("asking Keystone for a credential");
        let nova = openstack.nova();
        if without_access_rules {
            nova.make_credential_without_rules(&name).await
        } else {
            nova.make_credential(&name).await
        }
    };
    let made = made.map_err(|error| {
        let message = format!(
            "Keystone did not make a credential '{name}'. It makes one for an administrator who logs in with a password, and \
             only one of each name: --name names another"
        );
        Failure::new(Exit::Failed, message).because(Some(&error))
    })?;
    if let Err(error) = file::create(&out, described.described_with(&made, &cloud).as_bytes(), Readers::Owner) {
        let message = format!(
            "credential '{name}' was made, and its secret could not be written; delete it with 'openstack application \
             credential delete {name}', and try again"
        );
        return Err(Failure::new(Exit::Failed, message).because(Some(&error)));
    }
    let made = CreatedCredential { name, id: made.id, cloud, clouds: out, access_rules: !without_access_rules };
    output::print(globals.output, &[made], |made| made.iter().map(text).collect())
}

fn text(made: &CreatedCredential) -> String {
    let CreatedCredential { name, cloud, clouds, .. } = made;
    let clouds = clouds.display();
    let reach = if made.access_rules {
        "Nova accepts it only on the paths that controllers call, but one of them allows every action on every server"
    } else {
        "it has no access rules, so every service lets it do all that an administrator may"
    };
    format!(
        "{clouds} holds the secret of credential '{name}'. Guard it like an administrator's password: {reach}.\nOn each controller:\n\n\
         install -o quorumfence -m 600 {clouds} {INSTALLED}\n\nand in its controller.toml:\n\n\
         [openstack]\nclouds = \"{INSTALLED}\"\ncloud = \"{cloud}\"\n"
    )
}
