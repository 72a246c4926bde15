#!/bin/sh
# Checks that each layer of raft/machine uses only the layers before it: state, then policy, then health.
#
# It compiles the crate once for each layer, without the later layers and without the root's exports. So a function that
# `apply` calls cannot stand in policy or health, and no import can hide behind `crate::Name`.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)

#   check LAYER ARGUMENT...
check() {
    layer=$1
    shift
    # What only the later layers use is unused here. The lints of the whole crate are clippy's job.
    "$root/deploy/cargo.sh" rustc --quiet --locked --package quorumfence-machine --lib --profile check -- \
        --cap-lints allow --cfg 'without="exports"' "$@" && return 0
    echo "check-layers: the layer '$layer' does not compile by itself. Import each name from the module that defines it." >&2
    echo "check-layers: if that module is in a later layer, move the item; see deploy/docs/architecture.md#layers" >&2
    exit 1
}

check state --cfg 'without="policy"' --cfg 'without="health"'
check policy --cfg 'without="health"'
check health
