//! What the program wants of the kernel for its own process.

use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};

/// Keeps keys and passwords out of core dumps. Nearly every command holds one.
pub fn forbid_core_dumps() {
    // A limit of the size would not do: the kernel does not ask it when another program takes the dump.
    if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tracing::warn!(%error, "if this process crashes, its core dump holds keys and passwords; turn core dumps off");
    }
}

/// Lets a node open as many files as it may: every agent, operator and stranger has one.
pub fn raise_file_limit() {
    let files = getrlimit(Resource::Nofile);
    if files.current != files.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })
    {
        tracing::warn!(%error, limit = ?files.current, "few connections fit into this process; let LimitNOFILE allow more");
    }
}
