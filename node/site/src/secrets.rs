//! Resolves a site file's references to secrets and to other files.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use quorumfence_node_client::Failure;

use crate::file::{SecretRef, Site};
use crate::{FILE_BYTES_MAX, refused, yaml};

/// Size limit of a secret or of an option's file: that of a device's whole configuration.
const VALUE_BYTES_MAX: u64 = 16 * 1024;

/// The secrets file's entries, and the directory that relative paths start from.
#[derive(Default)]
pub struct Secrets {
    directory: PathBuf,
    named: BTreeMap<String, Option<String>>,
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Secrets {
    /// Reads the secrets file that the site file at `path` names, or the `given` one instead.
    pub fn read(site: &Site, path: &Path, given: Option<&Path>) -> Result<Self, Failure> {
        let directory = path.parent().map(PathBuf::from).unwrap_or_default();
        let file = given.map(PathBuf::from).or_else(|| Some(directory.join(site.secrets_file.as_ref()?)));
        let Some(file) = file else { return Ok(Self { directory, named: BTreeMap::new() }) };
        Self::parse(directory, &crate::read(&file, FILE_BYTES_MAX)?).map_err(|why| refused(file.display(), vec![why]))
    }

    /// Takes the entries of a secrets file that is yet to be written.
    pub(crate) fn of(entries: &BTreeMap<String, String>) -> Self {
        let named = entries.iter().map(|(name, secret)| (name.clone(), Some(secret.clone())));
        Self { directory: PathBuf::new(), named: named.collect() }
    }

    pub(crate) fn parse(directory: PathBuf, text: &str) -> Result<Self, String> {
        let named: Option<_> = yaml::parse_secret(text, "lines of the form 'NAME: SECRET'")?;
        Ok(Self { directory, named: named.unwrap_or_default() })
    }

    /// Returns a secret. It is empty where the cluster is to keep its own.
    pub(crate) fn resolve(&self, reference: Option<&SecretRef>) -> Result<String, String> {
        let (found, missing) = match reference {
            None | Some(SecretRef::Stored(_)) => return Ok(String::new()),
            Some(SecretRef::File(path)) => {
                (Some(self.file(path)?.trim_end_matches('\n').into()), format!("{} is empty", path.display()))
            }
            Some(SecretRef::Env(name)) => (std::env::var(name).ok(), format!("the variable {name} is not set")),
            Some(SecretRef::Secret(name)) => (
                self.named.get(name).cloned().flatten(),
                format!(
                    "the secret {name} is missing or empty; write it into the file that secrets_file or --secrets names"
                ),
            ),
        };
        found.filter(|secret: &String| !secret.is_empty()).ok_or(missing)
    }

    /// Returns a file's text.
    pub(crate) fn file(&self, path: &Path) -> Result<String, String> {
        let path = self.directory.join(path);
        input::file_text(&path, VALUE_BYTES_MAX).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(text: &str) -> Result<String, String> {
        Secrets::parse(PathBuf::new(), text)?.resolve(Some(&SecretRef::Secret("a".into())))
    }

    #[test]
    fn a_secret_that_looks_like_a_number_stays_as_it_is_written() {
        for written in ["0815", "1e5", "1.10", "0x1F", "no", "1_000", "12:30", "2026-01-02", "+1", ".inf"] {
            assert_eq!(secret(&format!("a: {written}\n")).as_deref(), Ok(written));
        }
    }

    #[test]
    fn a_secret_that_yaml_misreads_is_refused_and_not_repeated() {
        for written in ["!hunter2", "*hunter2", "&hunter2", "[hunter2", "{hunter2}", "'hunter2", "#hunter2", "@hunter2"]
        {
            let why = secret(&format!("b: c\na: {written}\n")).unwrap_err();
            assert!(!why.contains("hunter2"), "{why}");
        }
    }
}
