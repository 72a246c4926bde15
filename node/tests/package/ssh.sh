#!/bin/sh
# Stands in for ssh between Ansible and the test's machines:  ssh.sh OPTION... ADDRESS COMMAND
# The file ADDRESS in the directory $MACHINES has the machine's first process. Each command is recorded there.
set -eu
shift $(($# - 2))
printf '%s\n' "$2" >>"$MACHINES/commands"
exec nsenter --target "$(cat "$MACHINES/$1")" --all --root --wd env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/var/tmp LANG=C.UTF-8 sh -c "$2"
