//! Keeps the agent's notes about guests across its own restart: one JSON file for each guest, in one folder.
//!
//! The values in memory count. A full or failing disk therefore loses nothing while the agent runs: [`Remembered::sync`]
//! tries again at each inventory, and its error becomes a finding.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io};

use quorumfence_machine::InstanceId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::hypervisor::guard::GuardFiles;

/// Each file is synced, so one inventory writes only this many for guests that have none yet.
const NEW_FILES_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Remembered<T> {
    files: GuardFiles,
    folder: &'static str,
    values: BTreeMap<InstanceId, T>,
    /// The guests that have a file. `None` until the folder has been read.
    on_disk: Option<BTreeSet<InstanceId>>,
    /// The guests whose file has yet to be written or removed.
    changed: BTreeSet<InstanceId>,
}

impl<T: Serialize + DeserializeOwned> Remembered<T> {
    pub(super) fn open(files: GuardFiles, folder: &'static str) -> Self {
        let mut remembered = Self { files, folder, values: BTreeMap::new(), on_disk: None, changed: BTreeSet::new() };
        if let Err(error) = remembered.sync() {
            tracing::warn!("{error}");
        }
        remembered
    }

    pub(super) fn get(&self, id: InstanceId) -> Option<&T> {
        self.values.get(&id)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.values.values()
    }

    pub(super) fn insert(&mut self, id: InstanceId, value: T) {
        self.values.insert(id, value);
        self.changed.insert(id);
    }

    /// Forgets the guests for which `keep` is false. What it changes in a value is not written.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(InstanceId, &mut T) -> bool) {
        let forgotten = self.values.extract_if(.., |id, value| !keep(*id, value));
        self.changed.extend(forgotten.map(|(id, _)| id));
    }

    /// Brings the files up to date. The error is a sentence for an operator.
    pub(super) fn sync(&mut self) -> Result<(), String> {
        self.read_once().and_then(|()| self.write_changes()).map_err(|error| {
            let folder = self.files.data_dir.join(self.folder);
            format!("the agent cannot keep its notes about guests in {}: {error}", folder.display())
        })
    }

    fn read_once(&mut self) -> io::Result<()> {
        if self.on_disk.is_some() {
            return Ok(());
        }
        let on_disk = BTreeSet::from_iter(self.files.guests_in(self.folder, "json")?);
        for id in on_disk.difference(&self.changed) {
            let bytes = fs::read(self.files.data_dir.join(self.folder).join(file_name(*id)))?;
            match serde_json::from_slice(&bytes) {
                Ok(value) => drop(self.values.insert(*id, value)),
                // Reading it again would not mend it.
                Err(error) => tracing::warn!(instance = %id, self.folder, %error, "ignoring a damaged note"),
            }
        }
        self.on_disk = Some(on_disk);
        Ok(())
    }

    fn write_changes(&mut self) -> io::Result<()> {
        let Some(on_disk) = &mut self.on_disk else { return Ok(()) };
        let mut new_files = 0;
        for id in self.changed.clone() {
            if let Some(value) = self.values.get(&id) {
                new_files += usize::from(!on_disk.contains(&id));
                if new_files > NEW_FILES_MAX && !on_disk.contains(&id) {
                    continue;
                }
                self.files.write(self.folder, &file_name(id), &serde_json::to_vec(value)?)?;
                on_disk.insert(id);
            } else {
                match fs::remove_file(self.files.data_dir.join(self.folder).join(file_name(id))) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    Ok(()) | Err(_) => on_disk.remove(&id),
                };
            }
            self.changed.remove(&id);
        }
        Ok(())
    }
}

fn file_name(id: InstanceId) -> String {
    format!("{id}.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DB: InstanceId = InstanceId([1; 16]);
    const WEB: InstanceId = InstanceId([2; 16]);

    #[test]
    fn a_folder_that_fails_for_a_while_is_named_and_loses_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let (folder, away) = (directory.path().join("notes"), directory.path().join("away"));
        let open = || Remembered::<u32>::open(GuardFiles::new(directory.path()), "notes");
        let mut first = open();
        first.insert(DB, 1);
        first.sync().unwrap();

        fs::rename(&folder, &away).unwrap();
        fs::write(&folder, "").unwrap();
        let mut second = open();
        second.insert(WEB, 2);
        assert!(second.sync().unwrap_err().contains("cannot keep its notes about guests in"));
        assert_eq!(second.get(WEB), Some(&2));

        fs::remove_file(&folder).unwrap();
        fs::rename(&away, &folder).unwrap();
        second.sync().unwrap();
        assert_eq!(Vec::from_iter(second.values()), [&1, &2]);
        second.retain(|id, _| id == WEB);
        second.sync().unwrap();
        assert_eq!(Vec::from_iter(open().values()), [&2]);
    }
}
