//! Process settings: core dumps and the open file limit.

use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};

/// Keeps keys and passwords out of core dumps. Nearly every command holds one.
pub fn forbid_core_dumps() {
    // RLIMIT_CORE is not enough: the kernel ignores it when it pipes dumps to a program.
    if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tracing::warn!(%error, "if this process crashes, its core dump holds keys and passwords; turn core dumps off");
    }
}

/// Raises the open file limit to its maximum: every connection needs a descriptor.
pub fn raise_file_limit() {
    let files = getrlimit(Resource::Nofile);
    if files.current != files.maximum
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })
    {
        tracing::warn!(%error, limit = ?files.current, "cannot raise the open file limit, which caps connections; raise LimitNOFILE");
    }
}

/// Tells systemd that a service without signal handlers of its own is ready.
pub fn notify_ready() {
    super::systemd::notify(&[sd_notify::NotifyState::Ready]);
}
