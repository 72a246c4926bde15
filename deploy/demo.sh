#!/bin/sh
# Builds quorumfence and runs its demo; every argument goes to `quorumfence demo`.
#
# Real hosts (network namespaces with libvirt and QEMU guests) need root. Anybody else gets the embedded demo, whose hosts are simulated.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)

embedded=no
for argument in "$@"; do
    [ "$argument" != --embedded ] || embedded=yes
done
if [ "$embedded" = no ] && [ "$(id -u)" -ne 0 ]; then
    echo "demo: not root, so the hosts are simulated inside the demo's own process (--embedded)" >&2
    embedded=yes
    set -- --embedded "$@"
fi

if [ "$embedded" = yes ]; then
    "$root/deploy/packages.sh" build
else
    "$root/deploy/packages.sh" demo
    case " $* " in *" --storage ceph "* | *" --storage=ceph "*) "$root/deploy/packages.sh" ceph ;; esac
fi
. "$root/deploy/target.sh"
# With the whole workspace the dependencies have the features that they have in the tests, so both share one build.
"$root/deploy/cargo.sh" build --locked --workspace --bin quorumfence
exec "$CARGO_TARGET_DIR/debug/quorumfence" demo "$@"
