//! The table of segment options, from which every front end is generated.
//!
//! A row is named by the option's key in site files. With dashes, that name is its flag. These are its parts:
//!
//! | part | content | read by |
//! | --- | --- | --- |
//! | `stored` | its place in the machine's `Segment` | the form and `site export` |
//! | `given` | its place in [`SegmentValues`](crate::operation::segment::SegmentValues) | everything that changes it |
//! | `flag` | help, type, and clap's settings | `node/src/cli/commands/segment/values.rs` |
//! | `site` | description and type | `node/site/src/file/segment.rs` |
//! | `rest` | description, key and type | `node/server/src/api/web/actions/segments.rs` |
//! | `form` | kind of field with its label, and help | `node/server/src/api/console/forms/segments.rs` |
//! | `view` | description, field, type, and its value unless it is off | `view/segment.rs` |
//! | `column` | heading and cell in `segment list -o wide` | `view/segment.rs` |
//!
//! The types of `flag` and `site` become the stored type through `From`, and a text of `rest` through `FromStr`. Names
//! in a row are looked up in the file that reads it, where `machine` is the state machine and `file` the site format.
//!
//! A new option usually goes at the end of `OptIn`. The location, the platform, the recovery method and Nova's rules
//! have no row, because each front end presents them in a way of its own.

mod libvirt;

/// Calls a macro with the whole table, in the form `Section { name { parts } ... } ...`.
#[doc(hidden)]
#[macro_export]
macro_rules! segment_options {
    ($front_end:ident) => { $crate::with_libvirt_options! { $front_end
        // The console asks for these when a segment is created. Their places in the view and in the listing are fixed.
        // The three that a location passes on share their flags and form fields with it.
        Basic {
            ha {
                stored { policy.enabled }
                given { policy.own.enabled }
                flag {}
                site {
                    /// While this is false, its hosts are treated as in a disarmed cluster.
                    bool
                }
                rest { key "haEnabled": bool }
                form {}
            }
            failure_threshold {
                stored { failure_threshold }
                given { policy.own.failure_threshold }
                flag {}
                site {
                    /// Checks in a row that a silent host must fail before it is fenced.
                    u32
                }
                rest { key "failureThreshold": u32 }
                form {}
            }
            check_interval {
                stored { check_interval }
                given { policy.check_interval }
                flag {
                    /// Time between checks. A silent host is fenced after --failure-threshold times this. Initially
                    /// 30s.
                    machine::Millis, value_name = "TIME", value_parser = duration::millis
                }
                site { file::Time }
                rest { key "checkIntervalMs": u64 }
                form {
                    duration("Check interval"), "Keep threshold times interval longer than a reboot of your switches."
                }
            }
            evacuation {
                stored { evacuation_enabled }
                given { policy.own.evacuation_enabled }
                flag {}
                site {
                    /// Whether instances are moved after a fence.
                    bool
                }
                rest { key "evacuationEnabled": bool }
                form {}
            }
            minimum_healthy {
                stored { minimum_healthy_percent }
                given { policy.minimum_healthy_percent }
                flag {
                    /// A fence that would leave less than this share of the hosts healthy waits for a person. Initially
                    /// 50.
                    u8, value_name = "PERCENT"
                }
                site {
                    /// The percentage of its hosts that must stay healthy.
                    u8
                }
                rest { key "minimumHealthyPercent": u8 }
                form {
                    number("Minimum healthy", 0..=100), "In percent of its hosts. Below it, fences wait for a person."
                }
            }
            power_on {
                stored { policy.power_on }
                given { policy.power_on }
                flag {
                    /// Whether a fenced host is powered on again after its instances are recovered. Initially off.
                    Switch, value_enum, value_name = "SWITCH"
                }
                site {
                    /// Whether a fenced host is powered on again.
                    bool
                }
                rest { key "powerOn": bool }
                form { switch("Power on after a fence") }
            }
            stop_grace {
                stored { policy.stop_grace }
                given { policy.stop_grace }
                flag {
                    /// How long a host may take to come back after it announced a stop or was powered on. Initially
                    /// 15m.
                    machine::Millis, value_name = "TIME", value_parser = duration::millis
                }
                site {
                    /// How long a host may take to come back after it announced a stop.
                    file::Time
                }
                rest { key "stopGraceMs": u64 }
                form { duration("Stop grace"), "How long a host may take to come back after it announced a stop." }
            }
            recover_after_shutdown {
                stored { policy.recover_after_shutdown.0 }
                given { policy.recover_after_shutdown }
                flag {
                    /// Whether the guests of a host that was shut down are recovered as soon as it reads Off, and not
                    /// after the grace. Initially off.
                    Switch, value_enum, value_name = "SWITCH"
                }
                site {
                    /// Whether the guests of a host that was shut down are recovered as soon as it reads Off.
                    bool
                }
                rest {
                    /// Whether the guests of a host that was shut down are recovered as soon as it reads Off.
                    key "recoverAfterShutdown": bool
                }
                form {
                    switch("Recover after a shutdown"),
                    "The guests of a host that was shut down start elsewhere once it reads Off, and not after the \
                     grace."
                }
            }
            storage_heartbeat {
                stored { policy.storage_heartbeat.0 }
                given { policy.storage_heartbeat }
                flag {
                    /// Where its hosts write storage heartbeats: rados:POOL, rados:USER@POOL, a shared directory, or
                    /// off. A silent host that stops writing them is fenced after 15s, unless you have changed the
                    /// wait. Initially off.
                    machine::HeartbeatSetting, value_name = "PLACE"
                }
                site {
                    /// Where its hosts write storage heartbeats: rados:POOL, rados:USER@POOL, a shared directory, or off.
                    file::HeartbeatPlace
                }
                rest {
                    /// rados:POOL, rados:USER@POOL, a shared directory, or off.
                    key "storageHeartbeat": String
                }
                form {
                    text("Storage heartbeats"),
                    "off, rados:POOL or a shared directory. With the default wait, a silent host that stops writing \
                     there is fenced after 15 s."
                }
            }
        }

        // The view leaves these out until an operator changes them.
        OptIn {
            ceph_fencing {
                stored { policy.fencing.ceph }
                given { policy.fencing.ceph }
                flag {
                    /// The Ceph cluster in which a host is blocklisted when no fencing level works: FSID, USER@FSID, or
                    /// off. Its guests may then still run and use the network. Initially off.
                    machine::CephFencing, value_name = "CLUSTER"
                }
                site {
                    /// The Ceph cluster in which a host is blocklisted when no level works: FSID, USER@FSID, or off. Its guests may then
                    /// still run and use the network.
                    file::CephCluster
                }
                rest {
                    /// The Ceph cluster in which hosts are blocklisted: FSID, USER@FSID, or off.
                    key "cephFencing": String
                }
                form { text("Ceph fencing: off, or the cluster's fsid"), machine::FencingOptions::CEPH_RISK }
                view {
                    /// The Ceph cluster in which its hosts are blocklisted.
                    ceph_fencing: String, |policy| policy.fencing.ceph.0.as_ref().map(ToString::to_string)
                }
                column { "CEPH FENCING", |view| dash(view.ceph_fencing.as_ref()) }
            }
            watchdog_fencing {
                stored { policy.fencing.watchdog }
                given { policy.fencing.watchdog }
                flag {
                    /// A directory that all hosts share, or off. With it, watchdogs reset hosts that no fencing level
                    /// can switch off; and also healthy ones that reach neither a quorum nor that directory for a whole
                    /// lease. Initially off.
                    machine::WatchdogFencing, value_name = "DIR"
                }
                site {
                    /// A directory that all hosts share, or off. With it, watchdogs reset hosts that no level can switch off; and also
                    /// healthy ones that reach neither a quorum nor that directory for a whole lease.
                    file::MailboxDirectory
                }
                rest {
                    /// The shared directory for self-fencing, or off.
                    key "watchdogFencing": String
                }
                form { text("Self-fencing: off, or a shared directory"), machine::FencingOptions::WATCHDOG_RISK }
                view {
                    /// The directory of its watchdogs' mailboxes.
                    watchdog_fencing: String, |policy| policy.fencing.watchdog.0.clone()
                }
                column { "WATCHDOG FENCING", |view| dash(view.watchdog_fencing.as_ref()) }
            }
            watchdog_lease {
                stored { policy.fencing.lease }
                given { policy.fencing.lease }
                flag {
                    /// That lease. Keep it longer than a reboot of your switches. Initially 100s.
                    machine::Millis, value_name = "TIME", value_parser = duration::millis
                }
                site { file::Time }
                rest { key "watchdogLeaseMs": u64 }
                form { duration("Watchdog lease"), "Keep it longer than a reboot of your switches." }
                view { watchdog_lease_ms: u64, |policy| if_self_fencing(policy, policy.fencing.lease.0) }
                column { "LEASE", |view| dash(view.watchdog_lease_ms.map(threshold)) }
            }
            bmc_heartbeat {
                stored { policy.fencing.bmc_heartbeat }
                given { policy.fencing.bmc_heartbeat }
                flag {
                    /// Whether hosts restart a timer of their BMC, so that one that hangs is fenced within seconds.
                    /// Initially off.
                    Switch, value_enum, value_name = "SWITCH"
                }
                site {
                    /// Whether hosts restart a timer of their BMC, so that one that hangs is fenced within seconds.
                    bool
                }
                rest { key "bmcHeartbeat": bool }
                form {
                    switch("BMC timer"),
                    "A silent host that has also stopped restarting its BMC's timer is fenced within seconds."
                }
                view { bmc_heartbeat: bool, |policy| unless_off(policy.fencing.bmc_heartbeat) }
                column { "BMC HEARTBEAT", |view| switch(view.bmc_heartbeat.is_some()) }
            }
            guest_check_interval {
                stored { policy.guest_checks.interval }
                given { policy.guest_check_interval }
                flag {
                    /// Time between two checks of a guest for a hang: 1s to 1h. Initially 0, with which each agent's
                    /// own value applies.
                    machine::Millis, value_name = "TIME", value_parser = duration::millis_or_zero
                }
                site {
                    /// Time between two checks of a guest for a hang. With 0, each agent's own value applies.
                    file::TimeOrOff
                }
                rest {
                    /// Time between two checks of a guest for a hang; 0 leaves it to each agent's configuration.
                    key "guestCheckIntervalMs": u64
                }
                form {
                    duration("Guest check interval"),
                    "How often guests are checked for a hang. With 0 each agent's own value applies, by default 30 s."
                }
                view {
                    /// Time between two checks of a guest. This and the next are left out while the agents' own values apply.
                    guest_check_interval_ms: u64, |policy| unless_off(policy.guest_checks.interval.0)
                }
                column { "GUEST INTERVAL", |view| dash(view.guest_check_interval_ms.map(threshold)) }
            }
            guest_check_threshold {
                stored { policy.guest_checks.threshold }
                given { policy.guest_check_threshold }
                flag {
                    /// Such intervals without an answer and without I/O after which a guest hangs: 1 to 100. Initially
                    /// 0, as above.
                    u32, value_name = "COUNT"
                }
                site {
                    /// Such intervals after which a guest hangs. With 0, each agent's own value applies.
                    u32
                }
                rest {
                    /// Such intervals after which a guest hangs; 0 leaves it to each agent's configuration.
                    key "guestCheckThreshold": u32
                }
                form {
                    number("Guest check threshold", 0..=machine::GuestCheckTiming::THRESHOLD_MAX.into()),
                    "Intervals without an answer and without I/O after which a guest hangs. With 0 each agent's own \
                     value applies, by default 3."
                }
                view { guest_check_threshold: u32, |policy| unless_off(policy.guest_checks.threshold) }
                column { "GUEST THRESHOLD", |view| dash(view.guest_check_threshold) }
            }
            announce {
                stored { policy.announce.is_on }
                given { policy.announce.0 }
                flag {
                    /// Whether a libvirt guest that starts on another host announces its MAC addresses. libvirt then
                    /// shows it as tainted. Initially on.
                    Switch, value_enum, value_name = "SWITCH"
                }
                site {
                    /// Whether a libvirt guest that starts on another host announces its MAC addresses.
                    bool
                }
                rest {
                    /// Whether a libvirt guest that starts on another host announces its MAC addresses.
                    key "announce": bool
                }
                form {
                    switch("Announce recovered guests"),
                    "Switches learn a guest's new port at once. libvirt then shows the guest as tainted."
                }
                view { announce: bool, |policy| if policy.announce.is_on { None } else { Some(false) } }
            }
            evacuations_at_once {
                stored { policy.evacuations.at_once }
                given { policy.evacuations.at_once }
                flag {
                    /// How many servers Nova evacuates at once: 1 to 200. Initially 0, which means 8.
                    u32, value_name = "COUNT"
                }
                site {
                    /// How many servers Nova evacuates at once. 0 means 8.
                    u32
                }
                rest {
                    /// How many servers Nova evacuates at once; 0 means 8.
                    key "evacuationsAtOnce": u32
                }
                form {
                    number("Evacuations at once", 0..=machine::EvacuationLimits::AT_ONCE_MAX.into()),
                    "For Nova. 0 means 8."
                }
                view { evacuations_at_once: u32, |policy| unless_off(policy.evacuations.at_once) }
            }
            evacuation_timeout {
                stored { policy.evacuations.timeout }
                given { policy.evacuations.timeout }
                flag {
                    /// An evacuation of Nova's that takes longer needs a person: 1m to 24h. Initially 0, which means
                    /// 20m.
                    machine::Millis, value_name = "TIME", value_parser = duration::millis_or_zero
                }
                site {
                    /// An evacuation of Nova's that takes longer needs a person. 0 means 20m.
                    file::TimeOrOff
                }
                rest {
                    /// An evacuation of Nova's that takes longer needs a person; 0 means 20 minutes.
                    key "evacuationTimeoutMs": u64
                }
                form { duration("Evacuation timeout"), "For Nova. One that takes longer needs a person. 0 means 20 min." }
                view { evacuation_timeout_ms: u64, |policy| unless_off(policy.evacuations.timeout.0) }
            }
            recover_from {
                stored { policy.reactions.failures }
                given { policy.reactions.failures }
                flag {
                    /// The failures of a host that still answers from which its guests are recovered: some of
                    /// uplink,storage,frozen, or off. Initially off.
                    machine::PartialFailures, value_name = "FAILURES"
                }
                site {
                    /// The failures of a host that still answers from which its guests are recovered: some of
                    /// uplink,storage,frozen, or off.
                    file::FailureNames
                }
                rest {
                    /// Some of uplink,storage,frozen with commas between them, or off.
                    key "recoverFrom": String
                }
                form { text("Recover from: off, or some of uplink,storage,frozen"), machine::ReactionOptions::RISK }
                view {
                    /// The failures of a host that still answers from which its guests are recovered.
                    recover_from: String, |policy| unless_off(policy.reactions.failures.clone()).map(|set| set.to_string())
                }
                column { "RECOVER FROM", |view| dash(view.recover_from.as_ref()) }
            }
            recover_after {
                stored { policy.reactions.wait }
                given { policy.reactions.wait }
                flag {
                    /// How long such a failure must last: 20s to 30m. Initially 5m.
                    machine::Millis, value_name = "TIME", value_parser = duration::millis
                }
                site {
                    /// How long such a failure must last.
                    file::Time
                }
                rest { key "recoverAfterMs": u64 }
                form { duration("Recover after"), "How long such a failure must last. Keep it longer than a failover of your storage." }
                view { recover_after_ms: u64, |policy| policy.reactions.clone().into_set().map(|options| options.wait.0) }
                column { "RECOVER AFTER", |view| dash(view.recover_after_ms.map(threshold)) }
            }
            protect_all {
                stored { policy.protect_all.0 }
                given { policy.protect_all.0 }
                flag {
                    /// Whether its persistent libvirt guests, present and future, are protected unless they opt out.
                    /// With off, those that are protected stay so. Initially off.
                    Switch, value_enum, value_name = "SWITCH"
                }
                site {
                    /// Whether its persistent libvirt guests, present and future, are protected unless they opt out.
                    bool
                }
                rest {
                    /// Whether its persistent libvirt guests, present and future, are protected unless they opt out.
                    key "protectAll": bool
                }
                form {
                    switch("Protect all guests"),
                    "Present and future libvirt guests are protected, unless you switch that off for one."
                }
                view { protect_all: bool, |policy| unless_off(*policy.protect_all) }
                column { "PROTECT ALL", |view| switch(view.protect_all.is_some()) }
            }
        }
    } };
}

#[cfg(test)]
mod tests;
