//! The end of the table of segment options, with those that only libvirt has.

/// Calls a macro with the given sections, followed by those for libvirt.
#[doc(hidden)]
#[macro_export]
macro_rules! with_libvirt_options {
    ($front_end:ident $($sections:tt)*) => { $front_end! {
        $($sections)*

        // These are for libvirt only. Their places in the view and in the listing are fixed.
        Placement {
            overcommit {
                stored { placement.overcommit_percent }
                given { overcommit_percent }
                flag {
                    /// Memory overcommit: guests may be given this multiple of a host's available memory, 0.1 to 10.
                    /// Initially 1.
                    file::Ratio, value_name = "RATIO"
                }
                site {
                    /// Guests may be given this multiple of a host's memory.
                    file::Ratio
                }
                rest {
                    /// The overcommit ratio times 100: 10 to 1000.
                    key "overcommitPercent": u32
                }
                form { number("Memory limit", 10..=1000), "In percent of a host's memory." }
            }
            shared_storage {
                stored { placement.shared_storage }
                given { shared_storage }
                flag {
                    /// A path below which all hosts of the segment see the same storage. Repeat it or use commas; the
                    /// list replaces the earlier one.
                    Vec<String>, value_name = "PATH", value_delimiter = ','
                }
                site {
                    /// Paths below which all of its hosts see the same storage.
                    file::List
                }
                rest { key "sharedStorage": Vec<String> }
                form { list("Shared storage"), "Paths below which all of its hosts see the same storage." }
            }
        }

        // These are for libvirt only, and off until an operator sets them.
        Planning {
            vcpu_ratio {
                stored { policy.planning.vcpu_percent }
                given { policy.planning.vcpu_percent }
                flag {
                    /// Guests may be given this multiple of a host's logical CPUs: 0.1 to 64, or off. Initially off.
                    file::VcpuRatio, value_name = "RATIO"
                }
                site {
                    /// Guests may be given this multiple of a host's logical CPUs, or off.
                    file::VcpuRatio
                }
                rest {
                    /// The vCPU ratio times 100: 10 to 6400, or 0 for no limit.
                    key "vcpuPercent": u32
                }
                form { number("vCPU limit", 0..=6400), "In percent of a host's logical CPUs. 0 is no limit." }
                view {
                    /// The vCPU ratio times 100. This and the following values are left out while they are off.
                    vcpu_percent: u32, |policy| unless_off(policy.planning.vcpu_percent)
                }
                column { "VCPU RATIO", |view| dash(view.vcpu_percent.map(|percent| f64::from(percent) / 100.0)) }
            }
            tolerate {
                stored { policy.planning.losses_wanted }
                given { policy.planning.losses_wanted }
                flag {
                    /// How many hosts it should be able to lose, up to 8. Below that, 'status --check' fails. Initially
                    /// 0.
                    u8, value_name = "COUNT"
                }
                site {
                    /// How many hosts it should be able to lose.
                    u8
                }
                rest {
                    /// How many hosts it should be able to lose: 0 to 8.
                    key "tolerate": u8
                }
                form {
                    number("Host losses to tolerate", 0..=machine::LOSSES_MAX as u64),
                    "A person is called when the segment could not lose so many hosts."
                }
                view {
                    /// How many hosts it should be able to lose.
                    tolerate: u8, |policy| unless_off(policy.planning.losses_wanted)
                }
                column { "TOLERATE", |view| dash(view.tolerate) }
            }
            restore_after {
                stored { policy.planning.restore_after }
                given { policy.planning.restore_after }
                flag {
                    /// A host that is back gets its guests again once it has been stable for this long: 10s to 24h, or
                    /// off. Initially off.
                    file::TimeOrOff, value_name = "TIME"
                }
                site {
                    /// How long a host must be stable before it gets its guests back by itself, or off.
                    file::TimeOrOff
                }
                rest {
                    /// How long a host must be stable before it gets its guests back by itself; 0 for never.
                    key "restoreAfterMs": u64
                }
                form {
                    duration("Restore hosts after"),
                    "A host that is back gets its guests again once it has been stable for this long. 0 is never."
                }
                view {
                    /// How long a host must be stable before it gets its guests back by itself.
                    restore_after_ms: u64, |policy| unless_off(policy.planning.restore_after.0)
                }
                column { "RESTORE AFTER", |view| dash(view.restore_after_ms.map(threshold)) }
            }
            restore_uri {
                stored { policy.planning.restore_options().uri }
                given { policy.planning.restore_uri }
                flag {
                    /// The URI for those migrations, as for 'host restore'. Initially qemu+ssh://{host}/system.
                    String, value_name = "TEMPLATE"
                }
                site {
                    /// The URI for those migrations, with {host} for the target's name.
                    String
                }
                rest {
                    /// How the sources of those migrations reach the host.
                    key "restoreUri": String
                }
                form { text("Migration URI for that") }
                view { restore_uri: String, |policy| if_restoring(policy, policy.planning.restore_options().uri) }
            }
            restore_tls {
                stored { policy.planning.restore_tls }
                given { policy.planning.restore_tls }
                flag {
                    /// Whether those migrations use TLS. Initially off.
                    Switch, value_enum, value_name = "SWITCH"
                }
                site { bool }
                rest { key "restoreTls": bool }
                form { switch("TLS for that") }
                view { restore_tls: bool, |policy| if_restoring(policy, policy.planning.restore_tls) }
            }
        }
    } };
}
