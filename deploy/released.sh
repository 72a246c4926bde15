#!/bin/sh
# Builds a release from this clone's history, once, and prints the path of its program.
#
#   deploy/released.sh [RELEASE [static|any]]     0.1.0 unless named; the second word is for deploy/rocksdb.sh
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=deploy/target.sh
. "$root/deploy/target.sh"
release=${1:-0.1.0}
kind=${2:-static}
case $release in
0.1.0) commit=39bf378 ;;
0.2.0) commit=60be3b77 ;;
0.3.0) commit=c7145ad7 ;;
0.4.0) commit=fc3da68f ;;
*)
    echo "released: there is no release '$release'; choose 0.1.0, 0.2.0, 0.3.0 or 0.4.0" >&2
    exit 2
    ;;
esac
place=$cache/released-$commit-$kind
# A program with RocksDB linked statically serves every purpose.
[ ! -x "$cache/released-$commit-static/quorumfence" ] || place=$cache/released-$commit-static

# The releases have most dependencies in common. Their own crates differ in version, so cargo keeps those apart.
build=$cache/released-build

mkdir -p "$place" "$build"
exec 9>"$build/lock"
flock 9
if [ ! -x "$place/quorumfence" ]; then
    if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "released: this clone lacks commit $commit, which is release $release; run 'git fetch --unshallow'" >&2
        exit 1
    fi
    echo "released: building commit $commit into $place. This happens once." >&2
    mkdir -p "$place/source"
    git -C "$root" archive "$commit" | tar -x -C "$place/source"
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
