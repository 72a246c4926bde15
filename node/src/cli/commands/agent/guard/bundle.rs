//! A copy of this program with its libraries and its loader, for a libvirt in a container of another distribution.
//!
//! ```text
//! quorumfence            a script that runs the newest copy
//! copy-DIGEST/program    with `loader` and `lib/` beside it
//! ```
//!
//! A container keeps the directory that it has mounted, so a new copy goes into that directory, and only the script is
//! replaced. The copy before it stays, since a hook may be loading it.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::install::{quoted, replace_script};

const COPY_PREFIX: &str = "copy-";

/// The script tells the program its own path in this variable.
pub(super) const SCRIPT_VARIABLE: &str = "QUORUMFENCE_GUARD_SCRIPT";

/// Returns the script that runs the copy in a bundle.
pub(super) fn program(bundle: &Path) -> PathBuf {
    bundle.join("quorumfence")
}

/// Brings the bundle up to date, and returns whether it had to.
pub(super) fn update(bundle: &Path) -> io::Result<bool> {
    let files = own_files()?;
    let name = format!("{COPY_PREFIX}{:016x}", digest(&files)?);
    let copy = bundle.join(&name);
    if !fs::exists(&copy)? {
        write_copy(bundle, &copy, &files)?;
    }
    // LD_LIBRARY_PATH would also reach the container's own programs, which the guard calls.
    let script = format!(
        "#!/bin/sh\ncopy={}\nexport {SCRIPT_VARIABLE}=\"$0\"\nexec \"$copy/loader\" --library-path \"$copy/lib\" \"$copy/program\" \"$@\"\n",
        quoted(&copy)
    );
    let earlier = fs::read_to_string(program(bundle)).unwrap_or_default();
    if !replace_script(&program(bundle), &script, bundle)? {
        return Ok(false);
    }
    for entry in fs::read_dir(bundle)? {
        let other = entry?.file_name().to_string_lossy().into_owned();
        if other.starts_with(COPY_PREFIX) && other != name && !earlier.contains(&other) {
            fs::remove_dir_all(bundle.join(other))?;
        }
    }
    Ok(true)
}

/// Returns each file of a copy, with its source.
fn own_files() -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let program = std::env::current_exe()?;
    // With this variable the loader lists the libraries, and runs nothing.
    let listed = Command::new(&program).env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    let mut files = loaded_files(&String::from_utf8_lossy(&listed.stdout));
    if !files.iter().any(|(name, _)| name == Path::new("loader")) {
        return Err(io::Error::other("the dynamic loader did not list this program's libraries"));
    }
    files.push(("program".into(), program));
    Ok(files)
}

/// Reads lines such as `libc.so.6 => /lib/libc.so.6 (0x7f00)`. The loader's own has only its path.
fn loaded_files(listing: &str) -> Vec<(PathBuf, PathBuf)> {
    let mut files = Vec::new();
    for line in listing.lines() {
        let Some((line, _address)) = line.trim().rsplit_once(" (") else { continue };
        match line.split_once(" => ") {
            Some((name, path)) if !name.starts_with('/') => files.push((Path::new("lib").join(name), path.into())),
            Some((_, path)) => files.push(("loader".into(), path.into())),
            None if line.starts_with('/') => files.push(("loader".into(), line.into())),
            None => {}
        }
    }
    files
}

fn digest(files: &[(PathBuf, PathBuf)]) -> io::Result<u64> {
    let mut hasher = DefaultHasher::new();
    for (name, source) in files {
        let found = fs::metadata(source)?;
        (name, found.len(), found.modified()?).hash(&mut hasher);
    }
    Ok(hasher.finish())
}

/// A copy gets its name only when it is whole and on disk.
fn write_copy(bundle: &Path, copy: &Path, files: &[(PathBuf, PathBuf)]) -> io::Result<()> {
    let draft = bundle.join("draft");
    if fs::exists(&draft)? {
        fs::remove_dir_all(&draft)?;
    }
    fs::create_dir_all(draft.join("lib"))?;
    for (name, source) in files {
        fs::copy(source, draft.join(name))?;
        File::open(draft.join(name))?.sync_all()?;
    }
    File::open(draft.join("lib"))?.sync_all()?;
    File::open(&draft)?.sync_all()?;
    fs::rename(draft, copy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loaders_listing_gives_the_libraries_by_the_names_that_programs_ask_for() {
        let listing = "\tlinux-vdso.so.1 (0x7ffc)\n\tlibvirt.so.0 => /opt/a b/libvirt.so.0 (0x7f01)\n\
                       \t/lib64/ld-linux-x86-64.so.2 (0x7f02)\n";
        let expected = [("lib/libvirt.so.0", "/opt/a b/libvirt.so.0"), ("loader", "/lib64/ld-linux-x86-64.so.2")];
        assert_eq!(loaded_files(listing), expected.map(|(name, source)| (name.into(), source.into())));
    }
}
