//! The proof that libvirt runs the start guard, and that the guard sees this agent's directory.
//!
//! A libvirt in a container may see the hooks and neither the program nor the agent's directory, and then every start
//! passes. So whenever libvirt loads its hooks, they run the program, which leaves a *greeting* below `/run`. It counts
//! only for the libvirt process that has caused it: a container that is recreated without the hooks leaves none. And it
//! names the directories that it saw, because a container keeps one that the host has deleted or replaced.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::GuardFiles;

const FILE: &str = "reached";

const HOOKS: &str = "etc/libvirt/hooks";

/// libvirt's QEMU driver keeps the process id of its daemon here.
const DRIVER_PID_FILE: &str = "run/libvirt/qemu/driver.pid";

#[derive(Debug, Serialize, Deserialize)]
struct Greeting {
    /// The process id of libvirt's daemon.
    daemon: u32,
    /// As [`GuardFiles::directory_identities`], where the hook ran.
    directory: Vec<String>,
    /// The [`identity`] of the directory of hooks.
    hooks: Option<String>,
    /// The copy of the program that has run, if it is one for a container, with the [`identity`] of its directory.
    bundle: Option<(PathBuf, String)>,
}

fn identity(path: &Path) -> io::Result<String> {
    fs::metadata(path).map(|found| format!("{}:{}", found.dev(), found.ino()))
}

/// On some distributions only root may look into /etc/libvirt. The agent can then only believe the greeting.
fn is_still(path: &Path, seen: Option<&String>) -> bool {
    match identity(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => true,
        found => found.ok().as_ref() == seen,
    }
}

impl GuardFiles {
    /// Notes that the libvirt daemon with this process id has run the guard's program, or this copy of it.
    pub fn greet(&self, daemon: u32, copy: Option<&Path>) -> io::Result<()> {
        let bundle = match copy.zip(copy.and_then(Path::parent)) {
            Some((copy, directory)) => Some((copy.into(), identity(directory)?)),
            None => None,
        };
        let hooks = identity(&self.root.join(HOOKS)).ok();
        let greeting = Greeting { daemon, directory: self.directory_identities(), hooks, bundle };
        fs::create_dir_all(self.runtime())?;
        let mut file = tempfile::NamedTempFile::new_in(self.runtime())?;
        file.write_all(&serde_json::to_vec(&greeting)?)?;
        file.as_file().set_permissions(Permissions::from_mode(0o644))?;
        file.persist(self.runtime().join(FILE))?;
        Ok(())
    }

    /// Returns the process id of the libvirt daemon that runs guests, if this user can read it.
    pub fn libvirt_daemon(&self) -> Option<u32> {
        fs::read_to_string(self.root.join(DRIVER_PID_FILE)).ok()?.trim().parse().ok()
    }

    /// Returns whether the running libvirt has a guard that uses this agent's directory.
    pub(super) fn is_greeted(&self) -> io::Result<bool> {
        let greeting: Greeting = match fs::read(self.runtime().join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            bytes => serde_json::from_slice(&bytes?)?,
        };
        let is_of_this_daemon = self.libvirt_daemon().is_none_or(|daemon| daemon == greeting.daemon);
        let sees_directory = self.directory_identities().iter().any(|identity| greeting.directory.contains(identity));
        let sees_hooks = is_still(&self.root.join(HOOKS), greeting.hooks.as_ref());
        let sees_program = greeting.bundle.as_ref().is_none_or(|(copy, seen)| {
            fs::exists(copy).unwrap_or(true) && copy.parent().is_some_and(|directory| is_still(directory, Some(seen)))
        });
        Ok(is_of_this_daemon && sees_directory && sees_hooks && sees_program)
    }

    /// Returns what is equal for the agent's directory in all mount namespaces: its inode, and its name in its parent's.
    /// The second serves a libvirt on the host that has started before the agent joined.
    fn directory_identities(&self) -> Vec<String> {
        let own = fs::metadata(&self.data_dir).ok();
        let mut identities = Vec::from_iter(own.iter().map(|own| format!("{}:{}", own.dev(), own.ino())));
        // The parent says nothing about a file system that is mounted on the directory.
        if let Some(Ok(parent)) = self.data_dir.parent().map(fs::metadata)
            && let Some(name) = self.data_dir.file_name()
            && own.is_none_or(|own| own.dev() == parent.dev())
        {
            identities.push(format!("{}:{}/{}", parent.dev(), parent.ino(), name.display()));
        }
        identities
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(root: &Path, data_dir: &str) -> GuardFiles {
        GuardFiles { data_dir: root.join(data_dir), root: root.into() }
    }

    fn start_libvirt(root: &Path, daemon: u32) {
        fs::create_dir_all(root.join("run/libvirt/qemu")).unwrap();
        fs::write(root.join(DRIVER_PID_FILE), daemon.to_string()).unwrap();
    }

    #[test]
    fn a_greeting_ends_with_the_libvirt_that_has_caused_it() {
        let root = tempfile::tempdir().unwrap();
        let agent = files(root.path(), "agent");
        start_libvirt(root.path(), 70);
        assert!(!agent.is_greeted().unwrap());
        agent.greet(70, None).unwrap();
        fs::create_dir(&agent.data_dir).unwrap();
        assert!(agent.is_greeted().unwrap(), "the agent may join after libvirt has started");
        start_libvirt(root.path(), 71);
        assert!(!agent.is_greeted().unwrap());
    }

    #[test]
    fn a_container_that_has_a_replaced_directory_of_hooks_or_of_the_program_is_not_guarded() {
        let root = tempfile::tempdir().unwrap();
        let (agent, copy) = (files(root.path(), "agent"), root.path().join("bundle/quorumfence"));
        let install = || {
            fs::create_dir_all(root.path().join(HOOKS)).unwrap();
            fs::create_dir_all(root.path().join("bundle")).unwrap();
            fs::write(&copy, "").unwrap();
        };
        install();
        for (number, replaced) in [HOOKS, "bundle"].into_iter().enumerate() {
            agent.greet(70, Some(&copy)).unwrap();
            assert!(agent.is_greeted().unwrap());
            fs::rename(root.path().join(replaced), root.path().join(format!("mounted{number}"))).unwrap();
            install();
            assert!(!agent.is_greeted().unwrap(), "{replaced}");
        }
        agent.greet(70, Some(&copy)).unwrap();
        fs::remove_file(&copy).unwrap();
        assert!(!agent.is_greeted().unwrap());
    }

    #[test]
    fn a_guard_that_sees_another_directory_does_not_count() {
        let root = tempfile::tempdir().unwrap();
        let agent = files(root.path(), "host/agent");
        let in_container = files(root.path(), "container/agent");
        fs::create_dir_all(&agent.data_dir).unwrap();
        fs::create_dir_all(&in_container.data_dir).unwrap();
        in_container.greet(70, None).unwrap();
        assert!(!agent.is_greeted().unwrap());

        fs::remove_dir(&in_container.data_dir).unwrap();
        std::os::unix::fs::symlink(&agent.data_dir, &in_container.data_dir).unwrap();
        in_container.greet(70, None).unwrap();
        assert!(agent.is_greeted().unwrap());
    }
}
