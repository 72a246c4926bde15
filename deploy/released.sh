#!/bin/sh
# Builds release 0.1.0 from this clone's history, once, and prints the path of its program.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=deploy/target.sh
. "$root/deploy/target.sh"
commit=39bf378
place=$cache/released-$commit

mkdir -p "$place"
exec 9>"$place/lock"
flock 9
if [ ! -x "$place/quorumfence" ]; then
    if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "released: this clone lacks commit $commit, which is release 0.1.0; run 'git fetch --unshallow'" >&2
        exit 1
    fi
    echo "released: building commit $commit into $place. This happens once." >&2
    mkdir -p "$place/source"
    git -C "$root" archive "$commit" | tar -x -C "$place/source"
    # The release's own script would compile RocksDB. The library is the same as long as the version is.
    cp "$root/deploy/rocksdb.sh" "$place/source/deploy/"
    library=$("$place/source/deploy/rocksdb.sh" static)
    (
        cd "$place/source"
        # Less optimisation halves the build and changes nothing that the release stores or sends.
        ROCKSDB_LIB_DIR=$library ROCKSDB_STATIC=1 CARGO_PROFILE_RELEASE_OPT_LEVEL=1 CARGO_INCREMENTAL=0 \
            cargo build --quiet --locked --release --package quorumfence-node --target-dir "$place/build" >&2
    )
    mv "$place/build/release/quorumfence" "$place/"
    rm -rf "$place/source" "$place/build"
fi
echo "$place/quorumfence"
