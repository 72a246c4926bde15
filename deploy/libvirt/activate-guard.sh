#!/bin/sh
# Activates the start guard, but only where libvirt has shown that it can run a hook.
#
# A QEMU hook that libvirt may not run, as under SELinux or on a noexec mount, fails the start of every guest. A daemon hook
# that it may not run does no harm. So the package installs only the daemon hook, which leaves a file when it runs, and
# this script adds the QEMU hook. It runs after the package is installed, and after each start of libvirt.
set -eu

hooks=/etc/libvirt/hooks
hook=$hooks/qemu.d/quorumfence
packaged=/usr/libexec/quorumfence/qemu-hook
loaded=/run/quorumfence-guard/loaded
bundle=/var/lib/quorumfence-guard
# libvirt ignores a reload until its drivers have started, so each attempt orders a new one.
reload_attempts=30

# Prints the unit of the libvirt daemon that runs guests, if it is running.
running_daemon() {
    [ -d /run/systemd/system ] || return 0
    for unit in libvirtd.service virtqemud.service; do
        if systemctl --quiet is-active "$unit"; then
            echo "$unit"
            return 0
        fi
    done
}

# Makes libvirt look for hooks, which leaves its guests alone. Succeeds once it has run the daemon hook.
reload_daemon() {
    rm -f "$loaded"
    for _ in $(seq "$reload_attempts"); do
        # A reload that fails says nothing about hooks, so it must not cost a host its guard.
        if ! systemctl reload "$daemon"; then
            echo "$daemon did not reload; restart it to load Quorumfence's start guard." >&2
            exit 1
        fi
        sleep 1
        [ ! -e "$loaded" ] || return 0
    done
    return 1
}

# libvirt runs every executable file in the directory, so the hook must appear there whole and with its final label.
install_hook() {
    install -m 755 "$packaged" "$hooks/.quorumfence"
    if selinuxenabled 2>/dev/null; then
        chcon --reference "$hooks/daemon.d/quorumfence" "$hooks/.quorumfence"
    fi
    mkdir -p "$hooks/qemu.d"
    mv "$hooks/.quorumfence" "$hook"
}

# An operator may have switched the hook off, or written one for another directory with 'agent guard install'.
is_packaged_hook() {
    [ -n "$(find "$hook" -perm -u+x 2>/dev/null)" ] && grep -qx 'data_dir=/var/lib/quorumfence-agent' "$hook"
}

umask 022
# The package's script and the unit may run at the same time.
exec 9<"$packaged"
flock 9

# A libvirt in a container runs a copy of the program, which must follow each upgrade.
if [ -d "$bundle" ] && [ -x "$hook" ]; then
    data_dir=$(sed -n "s/^data_dir='\(.*\)'\$/\1/p" "$hook")
    exec quorumfence agent guard install --container --data-dir "${data_dir:-/var/lib/quorumfence-agent}"
fi
if is_packaged_hook && ! cmp --silent "$packaged" "$hook"; then
    install_hook
fi
daemon=$(running_daemon)
[ -n "$daemon" ] || exit 0

if [ ! -e "$loaded" ] && ! reload_daemon; then
    rm -f "$hook"
    echo "Quorumfence's start guard is off on this host, because $daemon did not run $hooks/daemon.d/quorumfence." >&2
    echo "Look for the cause in 'journalctl -u $daemon': SELinux, AppArmor or a noexec mount may forbid hooks." >&2
    echo "Once that is corrected, run 'systemctl start quorumfence-guard'." >&2
    exit 1
fi
if [ ! -e "$hook" ]; then
    install_hook
elif [ ! -x "$hook" ]; then
    exit 0
fi
# Only a reload makes the guard greet the agent, who may have a new release or a new directory.
if ! reload_daemon; then
    echo "$daemon has not loaded Quorumfence's start guard; restart it." >&2
    exit 1
fi
