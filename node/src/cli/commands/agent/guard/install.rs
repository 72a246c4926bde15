//! `quorumfence agent guard install`

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorumfence_drivers::hypervisor::guard::GuardFiles;
use quorumfence_node_client::output::Printed;
use quorumfence_node_client::{Exit, Failure, output};
use rustix::fs::Access;
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;

use super::{bundle, unwritten};
use crate::cli::{Globals, paths};

const QEMU_HOOK: &str = include_str!("../../../../../../deploy/libvirt/qemu-hook.sh");
const DAEMON_HOOK: &str = include_str!("../../../../../../deploy/libvirt/daemon-hook.sh");

const HOOKS: &str = "/etc/libvirt/hooks";
const BUNDLE: &str = "/var/lib/quorumfence-guard";

/// A libvirt that was told to reload has five seconds to run the guard.
const RELOAD_POLLS: u32 = 50;
const RELOAD_POLL: Duration = Duration::from_millis(100);

/// Arguments of `agent guard install`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The agent's directory.
    #[arg(long, value_name = "DIRECTORY", default_value = paths::AGENT_DIRECTORY)]
    data_dir: PathBuf,
    /// libvirt's directory of hooks.
    #[arg(long, value_name = "DIRECTORY", default_value = HOOKS)]
    hooks_dir: PathBuf,
    /// For a libvirt in a container: copy this program and its libraries into a directory, and name the mounts that the
    /// container needs [default: /var/lib/quorumfence-guard].
    #[arg(long, value_name = "DIRECTORY", num_args = 0..=1, default_missing_value = BUNDLE)]
    container: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Installed {
    message: String,
    changed: bool,
    /// The mounts that libvirt's container needs, as `SOURCE:TARGET:ro`; empty once it runs the guard.
    missing_mounts: Vec<String>,
}

impl Printed for Installed {
    const KIND: &'static str = "GuardChange";
}

pub(super) fn run(args: &Args, globals: &Globals) -> Result<(), Failure> {
    if !args.data_dir.is_dir() {
        let why = format!(
            "{} is not a directory; --data-dir must name the one that 'quorumfence agent join' made",
            args.data_dir.display()
        );
        return Err(Failure::new(Exit::NotFound, why));
    }
    let hooks = args.hooks_dir.display();
    let installed = install(args).map_err(|error| unwritten(&format!("the hooks in {hooks}"), &error))?;
    let mounts: String = installed.missing_mounts.iter().flat_map(|mount| ["  ", mount, "\n"]).collect();
    let text = format!("{}\n{mounts}", installed.message);
    output::print(globals.output, &[installed], |_| text)
}

fn install(args: &Args) -> io::Result<Installed> {
    let data_dir = args.data_dir.canonicalize()?;
    let done = format!("installed the start guard in {}", args.hooks_dir.display());
    let Some(bundle) = &args.container else {
        let changed = write_hooks(&args.hooks_dir, &std::env::current_exe()?, &data_dir)?;
        let message = format!("{done}; 'systemctl reload libvirtd' loads it");
        return Ok(Installed { message, changed, missing_mounts: Vec::new() });
    };
    fs::create_dir_all(bundle)?;
    let bundle = bundle.canonicalize()?;
    let mut changed = bundle::update(&bundle)?;
    changed |= write_hooks(&args.hooks_dir, &bundle::program(&bundle), &data_dir)?;
    // Hooks in another directory may not be those of this machine's libvirt.
    if args.hooks_dir == Path::new(HOOKS) && make_libvirt_load(&GuardFiles::new(&data_dir)) {
        return Ok(Installed { message: format!("{done}, and libvirt runs it"), changed, missing_mounts: Vec::new() });
    }
    let mounts =
        [(args.hooks_dir.canonicalize()?, HOOKS.into()), (bundle.clone(), bundle), (data_dir.clone(), data_dir)];
    Ok(Installed {
        message: format!(
            "{done}; libvirt runs it once its container is recreated with the host's /run and these mounts:"
        ),
        changed,
        missing_mounts: mounts.map(|(source, target)| format!("{}:{}:ro", source.display(), target.display())).into(),
    })
}

/// Returns whether a hook has changed.
fn write_hooks(hooks_dir: &Path, program: &Path, data_dir: &Path) -> io::Result<bool> {
    let qemu_hook = QEMU_HOOK.replacen(paths::AGENT_DIRECTORY, &quoted(data_dir), 1);
    let qemu_hook = qemu_hook.replacen("/usr/bin/quorumfence", &quoted(program), 1);
    let mut changed = false;
    for (directory, script) in [("qemu.d", qemu_hook.as_str()), ("daemon.d", DAEMON_HOOK)] {
        fs::create_dir_all(hooks_dir.join(directory))?;
        changed |= replace_script(&hooks_dir.join(directory).join("quorumfence"), script, hooks_dir)?;
    }
    Ok(changed)
}

/// Writes a script unless it is there, and returns whether it did. libvirt runs every executable file in its
/// directories of hooks, so the script is drafted elsewhere, and appears whole.
pub(super) fn replace_script(path: &Path, script: &str, drafts: &Path) -> io::Result<bool> {
    let may_run = |path: &Path| rustix::fs::access(path, Access::EXEC_OK).is_ok();
    if fs::read_to_string(path).is_ok_and(|known| known == script) && may_run(path) {
        return Ok(false);
    }
    let draft = drafts.join(".quorumfence");
    fs::write(&draft, script)?;
    fs::set_permissions(&draft, Permissions::from_mode(0o755))?;
    // A QEMU hook that cannot be run fails the start of every guest.
    if !may_run(&draft) {
        fs::remove_file(&draft)?;
        return Err(io::Error::other(format!("{} is on a noexec mount", drafts.display())));
    }
    File::open(&draft)?.sync_all()?;
    fs::rename(draft, path)?;
    Ok(true)
}

pub(super) fn quoted(path: &Path) -> String {
    format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"))
}

/// Has libvirt look for hooks, which leaves its guests alone. Returns whether it runs the guard.
fn make_libvirt_load(files: &GuardFiles) -> bool {
    if files.is_loaded() {
        return true;
    }
    let is_libvirt = |daemon: &u32| {
        let name = fs::read_to_string(format!("/proc/{daemon}/comm")).unwrap_or_default();
        ["libvirtd", "virtqemud"].contains(&name.trim_end())
    };
    let daemon = files.libvirt_daemon().filter(is_libvirt).and_then(|daemon| Pid::from_raw(daemon.cast_signed()));
    if daemon.is_none_or(|daemon| kill_process(daemon, Signal::HUP).is_err()) {
        return false;
    }
    (0..RELOAD_POLLS).any(|_| {
        std::thread::sleep(RELOAD_POLL);
        files.is_loaded()
    })
}
