//! `quorumfence settings apply`

use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_node_client::operation::settings::SetSettings;
use quorumfence_node_client::operation::{canonical_text, read};
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::{Exit, Failure};

use super::policy::SettingsFile;
use crate::cli::{ChangeArgs, Globals};

/// A file of settings has about two kilobytes.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Arguments of `settings apply`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The file, as 'quorumfence settings export' writes it, or - for standard input. At most 64 KiB.
    file: PathBuf,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(super) async fn run(args: Args, globals: &Globals) -> Result<(), Failure> {
    let name = args.file.display();
    let unusable = |error: &(dyn std::error::Error + 'static)| {
        Failure::new(Exit::Usage, format!("the settings in {name} cannot be used, so nothing was changed"))
            .because(Some(error))
    };
    let bytes = read(&args.file).map_err(|error| unusable(&error))?;
    let text = input::text(bytes.as_slice(), FILE_BYTES_MAX).map_err(|error| unusable(&error))?;
    let wanted: SettingsFile = text.parse().map_err(|error: toml::de::Error| unusable(&error))?;
    if wanted.is_empty() {
        let message =
            format!("{name} has no settings, so nothing was changed; start from 'quorumfence settings export'");
        return Err(Failure::new(Exit::Usage, message));
    }
    let values = wanted.values().map_err(|error| unusable(&error))?;
    // The request id covers the file as it was saved, line endings included.
    let identity = canonical_text("settings apply", &String::from_utf8_lossy(&bytes));
    let mut context = args.change.context(globals, "")?.identified_by(identity);
    // Before the revision is compared: the first of two such commands has changed it.
    context.refuse_repetition().await?;
    let from = read::cluster(&mut context.client).await?.settings;
    if !wanted.is_from(&from) {
        let message = format!(
            "the settings in force are not those that {name} was exported from, so nothing was changed: somebody changed them \
             since. Export them again, or take the line 'revision' out of the file to overrule that"
        );
        return Err(Failure::new(Exit::Conflict, message));
    }
    SetSettings { from, values }.run(&mut context).await?.print(globals.output)
}

fn read(file: &Path) -> std::io::Result<Vec<u8>> {
    if file == Path::new("-") {
        let _pause = Pause::begin();
        input::bytes(std::io::stdin().lock(), FILE_BYTES_MAX)
    } else {
        input::file_bytes(file, FILE_BYTES_MAX)
    }
}
