#!/bin/sh
# Checks that the public Rust items of the last release are still there, with the same types.
#
# deploy/signatures.py compares rustdoc's descriptions of the two trees. The release's is made once for each compiler.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# shellcheck source=deploy/target.sh
. "$root/deploy/target.sh"
# shellcheck source=deploy/releases.sh
. "$root/deploy/releases.sh"

release=0.4.0
place=$cache/signatures
mkdir -p "$place"
exec 9>"$place/lock"
flock 9
link_rocksdb "$("$root/deploy/rocksdb.sh" any)"

#   describe SOURCE OUTPUT
describe() (
    cd "$1"
    # Both trees may have one version number, and then cargo would take the crates of one for those of the other.
    rm -rf "$place"/target/debug/.fingerprint/quorumfence-* "$place/target/doc" "$2"
    RUSTDOC=$root/deploy/rustdoc-json.sh cargo doc --quiet --locked --workspace --lib --no-deps --target-dir "$place/target"
    mv "$place/target/doc" "$2"
)

released=$place/$release-$(rustdoc --version | cksum | cut -d ' ' -f 1)
if [ ! -d "$released" ]; then
    rm -rf "$place/source"
    unpack_release "$release" "$place/source"
    describe "$place/source" "$released"
fi
describe "$root" "$place/present"
python3 "$root/deploy/signatures.py" "$released" "$place/present" "$root/deploy/docs/upgrading.md"
