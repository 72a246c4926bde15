#!/bin/sh
# Prints "yes" if a running node is older than its program or than one of the files:  needs-restart.sh NODE FILE...
# It keeps no state, so a run that was interrupted before the restart is completed by the next.
set -eu

unit=quorumfence-$1.service
shift
process=$(systemctl show --property MainPID --value "$unit")
[ "$process" != 0 ] || exit 0
started=$(date --date "$(LC_ALL=C TZ=UTC systemctl show --timestamp us --property ExecMainStartTimestamp --value "$unit")" +%s.%N)
if ! cmp --silent "/proc/$process/exe" /usr/bin/quorumfence || [ -n "$(find "$@" -newermt "@$started" 2>/dev/null)" ]; then
    echo yes
fi
