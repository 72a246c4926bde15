#!/bin/sh
# Quorumfence's start guard: refuses to start a protected guest that may be running on another host.
# libvirt calls it as: NAME PHASE SUBPHASE -, with the guest's definition on standard input.
#
# Only 'prepare' may fail: a failure in 'reconnect' would kill a running guest.
# In 'migrate', standard output replaces the definition, so it gets a whole definition or nothing.
program=/usr/bin/quorumfence
data_dir=/var/lib/quorumfence-agent

case "${2:-}" in
prepare | migrate | started | stopped) ;;
# This call is the daemon hook's, with libvirt's process id on standard input.
greet) exec timeout 20 "$program" agent guard hook "$data_dir" greet ;;
*) exit 0 ;;
esac
# The agent writes its table once the cluster has been armed. This file stays when the package is removed.
[ -e "$data_dir/guard.json" ] && [ -e "$program" ] || exit 0

# After a start the program only removes marks, and most hosts have none.
if [ "$2" = started ]; then
    has_marks=no
    for mark in /run/quorumfence-guard/migrated.* /run/quorumfence-guard/deferred.*; do
        [ ! -e "$mark" ] || has_marks=yes
    done
    [ "$has_marks" = yes ] || exit 0
fi

umask 022
definition=$(cat)
if [ "$2" = migrate ]; then
    if stamped=$(printf '%s\n' "$definition" | QUORUMFENCE_HOOK_FILTERS=1 timeout 20 "$program" agent guard hook "$data_dir" migrate 2>/dev/null); then
        printf '%s' "$stamped"
    fi
    exit 0
fi
said=$(printf '%s\n' "$definition" | timeout 20 "$program" agent guard hook "$data_dir" "$2" 2>&1)
status=$?
[ "$2" = prepare ] && [ "$status" -ne 0 ] || exit 0

if [ "$status" -eq 4 ]; then
    printf '%s\n' "${said#error: }" >&2
    exit 1
fi
# The guard itself has failed. Guests without a tag are not its business.
case "$definition" in
*quorumfence.dev/xmlns/vm/* | *HA_Enabled*) ;;
*) exit 0 ;;
esac
printf "Quorumfence refuses to start %s: its start guard failed with status %s (%s). %s 'chmod -x %s' and start it again.\n" \
    "$1" "$status" "$said" "If you are sure that the guest runs nowhere else, switch the guard off with" "$0" >&2
exit 1
