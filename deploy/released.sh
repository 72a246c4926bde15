#!/bin/sh
# Builds a release from this clone's history, once, and prints the path of its program.
#
#   deploy/released.sh [RELEASE [static|any]]     0.1.0 unless named; the second word is for deploy/rocksdb.sh
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=deploy/target.sh
. "$root/deploy/target.sh"
# shellcheck source=deploy/releases.sh
. "$root/deploy/releases.sh"
release=${1:-0.1.0}
kind=${2:-static}
commit=$(commit_of_release "$release")
place=$cache/released-$commit-$kind
# A program with RocksDB linked statically serves every purpose.
[ ! -x "$cache/released-$commit-static/quorumfence" ] || place=$cache/released-$commit-static

# The releases have most dependencies in common. Their own crates differ in version, so cargo keeps those apart.
build=$cache/released-build

mkdir -p "$place" "$build"
exec 9>"$build/lock"
flock 9
if [ ! -x "$place/quorumfence" ]; then
    echo "released: building commit $commit into $place. This happens once." >&2
    unpack_release "$release" "$place/source"
    # The release's own script would compile RocksDB. The library is the same as long as the version is.
    cp "$root/deploy/rocksdb.sh" "$place/source/deploy/"
    library=$("$place/source/deploy/rocksdb.sh" "$kind")
    (
        cd "$place/source"
        link_rocksdb "$library"
        # Optimisation would take most of the build, and changes nothing that the release stores or sends.
        CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_INCREMENTAL=0 \
            cargo build --quiet --locked --release --package quorumfence-node --target-dir "$build" >&2
    )
    mv "$build/release/quorumfence" "$place/"
    rm -rf "$place/source"
fi
echo "$place/quorumfence"
