//! Configuration layering: merges a file with its drop-in directory.
//!
//! `controller.toml` is read first, then `controller.d/*.toml` by name. The last file that sets a key replaces its
//! whole value.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorumfence_drivers::input;
use toml::de::DeTable;

use super::{Error, FILE_BYTES_MAX, File, Location};

/// A key within this edit distance of a known one is treated as a typo.
const TYPO_DISTANCE_MAX: usize = 2;

/// The location of each key that is set. The others have their defaults.
pub type KeyLocations = BTreeMap<String, Location>;

/// Reads and merges a file and its drop-ins.
pub fn read<T: File>(path: &Path) -> Result<(T, KeyLocations), Error> {
    let mut texts = vec![(path.to_path_buf(), text(path)?)];
    for path in drop_ins(&path.with_extension("d"))? {
        let text = text(&path)?;
        texts.push((path, text));
    }
    if texts.iter().all(|(_, text)| text.trim().is_empty()) {
        let message = "it is empty; 'quorumfence cluster init' and the join commands write a configuration".into();
        return Err(Error::Invalid { path: path.into(), message });
    }
    parse(&texts)
}

/// Reads one configuration file.
pub fn text(path: &Path) -> Result<String, Error> {
    input::open_promptly(path).and_then(|file| input::text(file, FILE_BYTES_MAX)).map_err(|source| {
        if source.kind() == std::io::ErrorKind::FileTooLarge {
            return Error::TooLarge { path: path.into() };
        }
        Error::Read { path: path.into(), source }
    })
}

/// Returns a directory's TOML files sorted by name, or none if it does not exist.
fn drop_ins(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let unreadable = |source| Error::Read { path: directory.into(), source };
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unreadable(error)),
    };
    let paths: Result<Vec<PathBuf>, _> = entries.map(|entry| entry.map(|entry| entry.path())).collect();
    let mut paths = paths.map_err(unreadable)?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    Ok(paths)
}

/// Merges the texts of several files; later ones win.
pub(super) fn parse<T: File>(texts: &[(PathBuf, String)]) -> Result<(T, KeyLocations), Error> {
    let (mut values, mut locations) = (toml::Table::new(), KeyLocations::new());
    for (path, text) in texts {
        let location = |offset: usize| Location { path: path.clone(), line: line_of(text, offset) };
        let invalid = |error: toml::de::Error| Error::Value {
            location: location(error.span().map_or(0, |span| span.start)),
            message: error.message().replace('\n', ", "),
        };
        let spans = DeTable::parse(text).map_err(invalid)?;
        for key in spans.get_ref().keys() {
            let name: &str = key.get_ref();
            let location = location(key.span().start);
            if !T::KEYS.contains(&name) {
                let near = nearest(name, T::KEYS);
                return Err(Error::UnknownKey { location, key: name.into(), near, known: T::KEYS.to_vec() });
            }
            locations.insert(name.into(), location);
        }
        values.extend(text.parse::<toml::Table>().map_err(invalid)?);
    }
    let beginning = Location { path: texts.first().map(|(path, _)| path.clone()).unwrap_or_default(), line: 1 };
    let understood = serde_path_to_error::deserialize(values).map_err(|error| {
        let path = error.path().to_string();
        let key = path.split(['.', '[']).next().unwrap_or_default();
        let message = error.inner().message().replace('\n', ", ");
        Error::Value {
            location: locations.get(key).cloned().unwrap_or(beginning),
            message: if path == key || path == "." { message } else { format!("{path}: {message}") },
        }
    });
    Ok((understood?, locations))
}

fn line_of(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

fn nearest(key: &str, known: &'static [&'static str]) -> Option<&'static str> {
    let measured = known.iter().map(|candidate| (strsim::levenshtein(key, candidate), *candidate));
    measured.filter(|(edits, _)| *edits <= TYPO_DISTANCE_MAX).min().map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use quorumfence_node_pki::sample::untidy;

    use super::super::{Agent, Controller};
    use super::*;

    const WHOLE: &str = "data_dir = \"/d\"\nlisten = \"l:1\"\nadvertise = \"a:1\"\nsnapshot_after = 7\n";

    #[test]
    fn the_last_file_that_sets_a_key_wins() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("controller.toml");
        let beside = folder.path().join("controller.d");
        std::fs::create_dir(&beside).expect("a directory");
        let write = |path: &Path, text: &str| std::fs::write(path, text).expect("a file");
        write(&path, WHOLE);
        write(&beside.join("20-last.toml"), "\nlog_kept = 20\n");
        write(&beside.join("10-first.toml"), "log_kept = 10\nlisten = \"l:2\"\n");
        write(&beside.join("30-not-read.toml.old"), "nonsense");
        let (config, locations) = read::<Controller>(&path).expect("it is understood");
        let usual = Controller::new("/d".into(), "l:2".into(), "a:1".into());
        assert_eq!(config, Controller { snapshot_after: 7, log_kept: 20, ..usual });
        let location = |key: &str| locations.get(key).map(|location| (location.path.clone(), location.line));
        assert_eq!(location("log_kept"), Some((beside.join("20-last.toml"), 2)));
        assert_eq!(location("listen"), Some((beside.join("10-first.toml"), 2)));
        assert_eq!(location("snapshot_after"), Some((path, 4)));
        assert_eq!(location("laboratory"), None);
    }

    #[test]
    fn an_error_names_the_file_that_caused_it() {
        let refusal = |text: &str| {
            let texts = [("c.toml".into(), WHOLE.into()), ("c.d/10.toml".into(), text.into())];
            parse::<Controller>(&texts).expect_err("it is refused").to_string()
        };
        assert_eq!(
            refusal("\nlog_kept = \"many\""),
            "c.d/10.toml:2: invalid type: string \"many\", expected u64; correct it and try again"
        );
        assert!(
            refusal("log_keep = 3").starts_with("c.d/10.toml:1: unknown key 'log_keep' (did you mean 'log_kept'?)")
        );
    }

    #[test]
    fn a_mistake_inside_of_a_list_is_named() {
        let text =
            "data_dir = \"/d\"\nhost = \"h1\"\n[[controllers]]\nid = 1\naddress = \"a:1\"\n[[controllers]]\nid = 2\n";
        let refused = parse::<Agent>(&[("a.toml".into(), text.into())]).expect_err("an address is missing");
        assert_eq!(refused.to_string(), "a.toml:3: controllers[1]: missing field `address`; correct it and try again");
    }

    #[test]
    fn a_key_within_two_edits_is_suggested() {
        assert_eq!(
            ["lisen", "lisn", "lsn"].map(|key| nearest(key, &["listen"])),
            [Some("listen"), Some("listen"), None]
        );
    }

    #[test]
    fn a_file_saved_by_an_editor_gives_the_same_values_and_lines() {
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("controller.toml");
        let [clean, crlf, cr] = [WHOLE.to_owned(), untidy(WHOLE), WHOLE.replace('\n', "\r")].map(|text| {
            std::fs::write(&path, text).expect("a file");
            read::<Controller>(&path).expect("it is valid")
        });
        assert_eq!([&crlf, &cr], [&clean; 2]);
    }

    #[test]
    fn an_empty_file_is_called_empty() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        assert!(read::<Controller>(file.path()).expect_err("it has no keys").to_string().contains(": it is empty;"));
    }

    #[test]
    fn an_oversized_or_endless_file_is_refused() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(FILE_BYTES_MAX + 1).expect("it can grow");
        for path in [file.path(), Path::new("/dev/zero")] {
            assert!(matches!(read::<Controller>(path), Err(Error::TooLarge { .. })), "{path:?}");
        }
    }
}
