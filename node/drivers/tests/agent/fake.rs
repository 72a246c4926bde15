//! Fence agents that are shell scripts.

use std::fs;
use std::ops::Deref;

use tempfile::TempDir;

use crate::peers::{Machine, Setup, write_program};

/// Keeps its input and arguments, and answers `metadata`. What follows it has `$action`, and runs in the directory.
const PREAMBLE: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit 1
cat >input
echo "$@" >arguments
action=$(sed -n 's/^action=//p' input)
echo "$action" >>actions
if [ "$action" = metadata ]; then exec cat metadata; fi
"#;

const METADATA: &str = r#"<?xml version="1.0" ?>
<resource-agent name="fence_fake">
  <parameters>
    <parameter name="action" required="1"><content type="string" default="reboot"/></parameter>
    <parameter name="ip"/>
    <parameter name="ipport"/>
    <parameter name="username"/>
    <parameter name="password"/>
    <parameter name="token"/>
    <parameter name="plug"/>
  </parameters>
  <actions><action name="on"/><action name="off"/><action name="status"/><action name="metadata"/></actions>
</resource-agent>"#;

/// The agent `fence_fake` in a directory of its own.
pub(crate) struct Fake {
    files: Machine,
    _directory: TempDir,
}

impl Fake {
    pub(crate) fn new(script: &str) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let files = Machine::create(directory.path());
        files.write("metadata", METADATA);
        files.write("actions", "");
        write_program(&directory.path().join("fence_fake"), &format!("{PREAMBLE}{script}\n"));
        Self { files, _directory: directory }
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.join(name).to_str().expect("a temporary directory has a plain name").into()
    }

    pub(crate) fn setup(&self) -> Setup {
        Setup::new("agent", "").agent(&self.path("fence_fake"))
    }

    /// Returns the ids that the script has written to the file `processes`.
    pub(crate) fn processes(&self) -> Vec<String> {
        let ids = fs::read_to_string(self.0.join("processes")).unwrap_or_default();
        ids.lines().map(Into::into).collect()
    }

    /// Returns those of them that run. A zombie does not.
    pub(crate) fn survivors(&self) -> Vec<String> {
        let runs = |id: &String| fs::read(format!("/proc/{id}/cmdline")).is_ok_and(|command| !command.is_empty());
        self.processes().into_iter().filter(runs).collect()
    }
}

impl Deref for Fake {
    type Target = Machine;

    fn deref(&self) -> &Machine {
        &self.files
    }
}
