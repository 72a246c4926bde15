//! The gate's own scripts, tried on small projects: the linters find what they should, and the build cache is never stale.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, SystemTime};

pub(crate) fn script(name: &str) -> PathBuf {
    std::path::absolute(Path::new("../deploy").join(name)).expect("tests run in their package")
}

fn write(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
    fs::write(path, text).expect("it can be written");
}

/// Returns the last words of `deploy/lint.sh` about a clone with one file; `None` if it passes.
fn lint(name: &str, text: &str) -> Option<String> {
    let clone = tempfile::tempdir().expect("a temporary directory");
    assert!(Command::new("git").args(["init", "--quiet"]).current_dir(&clone).status().expect("git").success());
    write(clone.path(), name, text);
    let ran = Command::new(script("lint.sh")).current_dir(&clone).output().expect("a shell");
    (!ran.status.success()).then(|| String::from_utf8_lossy(&ran.stderr).trim().into())
}

#[test]
#[ignore = "needs the script linters"]
fn new_scripts_are_linted_and_those_of_the_release_are_not() {
    let found = |linter: &str| Some(format!("lint: findings of: {linter}"));
    let (unquoted, untyped) = ("#!/bin/sh\nrm $1\n", "def double(number):\n    return 2 * number\n");
    assert_eq!(lint("deploy/new.sh", "#!/bin/sh\nrm \"$1\"\n"), None);
    assert_eq!(lint("deploy/new.sh", unquoted), found("shellcheck"));
    assert_eq!(lint("deploy/hook", unquoted), found("shellcheck"));
    assert_eq!(lint("deploy/bench.sh", unquoted), None);
    assert_eq!(lint("deploy/new.py", "def double(number: int) -> int:\n    return 2 * number\n"), None);
    assert_eq!(lint("deploy/new.py", untyped), found("mypy"));
    assert_eq!(lint("node/tests/new.py", untyped), None);
    assert_eq!(lint("node/tests/new.py", "import os\n"), found("ruff"));
}

/// Returns the kind of RocksDB that `deploy/cargo.sh` chooses for these arguments. Nothing is built.
fn rocksdb_for(arguments: &str) -> String {
    let clone = tempfile::tempdir().expect("a temporary directory");
    let deploy = clone.path().join("deploy");
    for (name, body) in [("rocksdb.sh", "echo \"$1\""), ("reuse.sh", "echo \"$ROCKSDB_LIB_DIR\"")] {
        write(&deploy, name, &format!("#!/bin/sh\n{body}\n"));
        fs::set_permissions(deploy.join(name), fs::Permissions::from_mode(0o755)).expect("it was written");
    }
    for name in ["cargo.sh", "target.sh"] {
        fs::copy(script(name), deploy.join(name)).expect("it can be copied");
    }
    let ran = Command::new("sh").arg(deploy.join("cargo.sh")).args(arguments.split(' ')).output().expect("a shell");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8_lossy(&ran.stdout).trim().into()
}

#[test]
fn only_optimised_builds_link_rocksdb_statically() {
    for arguments in [
        "build --release",
        "build --profile release",
        "build --profile=dist",
        "install",
        "bench",
        "nextest run --cargo-profile dist",
    ] {
        assert_eq!(rocksdb_for(arguments), "static", "{arguments}");
    }
    // Another library would build all tests a second time for the lane `release`.
    for arguments in ["build", "run -- --release", "nextest run --profile release", "nextest run --profile=release"] {
        assert_eq!(rocksdb_for(arguments), "any", "{arguments}");
    }
}

/// Clones of a project of one program, which share a build directory.
struct Clones(tempfile::TempDir);

impl Clones {
    /// Writes a clone whose program prints `word`. Its files are dated so many hours back.
    fn write(&self, name: &str, word: &str, hours_old: u64) {
        let manifest =
            "[package]\nname = \"quorumfence-sample\"\nversion = \"0.0.0\"\nedition = \"2024\"\n[workspace]\n";
        let root = self.0.path().join(name);
        for (file, text) in [("Cargo.toml", manifest), ("src/main.rs", &format!("fn main() {{ print!(\"{word}\") }}"))]
        {
            write(&root, file, text);
            let written = File::open(root.join(file)).expect("it was written");
            written.set_modified(SystemTime::now() - Duration::from_hours(hours_old)).expect("a time");
        }
    }

    fn cargo(&self, name: &str, mut command: Command) -> Output {
        command.args(["run", "--offline", "--color", "never"]).current_dir(self.0.path().join(name));
        command.env("CARGO_TARGET_DIR", self.0.path().join("shared target")).output().expect("cargo")
    }

    /// Returns what a clone's program prints, and whether it was compiled for that.
    fn run(&self, name: &str) -> (String, bool) {
        let mut reuse = Command::new(script("reuse.sh"));
        reuse.arg("cargo");
        let ran = self.cargo(name, reuse);
        let said = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.success(), "{said}");
        (String::from_utf8_lossy(&ran.stdout).into(), said.contains("Compiling"))
    }
}

#[test]
fn a_clone_is_compiled_when_its_sources_differ_from_the_last_build_and_only_then() {
    let clones = Clones(tempfile::tempdir().expect("a temporary directory"));
    clones.write("first", "one", 1);
    assert_eq!(clones.run("first"), ("one".into(), true));
    clones.write("fresh clone", "one", 0);
    assert_eq!(clones.run("fresh clone"), ("one".into(), false));
    clones.write("older", "two", 2);
    assert_eq!(clones.run("older"), ("two".into(), true));
    assert_eq!(clones.run("first"), ("one".into(), true));

    // Plain cargo builds other sources and records nothing.
    clones.write("first", "three", 0);
    assert_eq!(clones.cargo("first", Command::new("cargo")).stdout, b"three");
    assert_eq!(clones.run("fresh clone"), ("one".into(), true));
    clones.write("first", "four", 0);
    assert_eq!(clones.cargo("first", Command::new("cargo")).stdout, b"four");
    assert_eq!(clones.run("fresh clone"), ("one".into(), true));

    // A file is replaced by an older one.
    clones.write("fresh clone", "five", 3);
    assert_eq!(clones.run("fresh clone"), ("five".into(), true));
    assert_eq!(clones.run("fresh clone"), ("five".into(), false));
}
