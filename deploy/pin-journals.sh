#!/bin/sh
# Has each released state machine compute the digests of its journals in raft/machine/tests/journal/pinned/RELEASE.
#
# It writes the files of digests that are missing, and fails if one that exists differs. It never replaces a file.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=deploy/target.sh
. "$root/deploy/target.sh"
# shellcheck source=deploy/releases.sh
. "$root/deploy/releases.sh"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

for pinned in "$root"/raft/machine/tests/journal/pinned/*; do
    release=${pinned##*/}
    unpack_release "$release" "$scratch/$release"
    # Only the reader of the journals comes from this clone.
    machine=$scratch/$release/raft/machine
    mkdir -p "$machine/examples"
    cp "$root/raft/machine/examples/pin-journals.rs" "$machine/examples/"
    cp "$root/raft/machine/tests/journal/digests.rs" "$root/raft/machine/tests/journal/entry.rs" "$machine/tests/journal/"
    (
        cd "$machine"
        cargo run --quiet --locked --example pin-journals --target-dir "$cache/pin-journals" -- "$pinned"
    )
    echo "pin-journals: the digests in $pinned are those of release $release"
done
