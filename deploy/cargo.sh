#!/bin/sh
# Runs cargo with the build cache that the demo and the tests use. Every argument goes to cargo.
#
#   ./deploy/cargo.sh nextest run -p quorumfence-machine
#   ./deploy/cargo.sh nextest run --workspace --test cli a_backup_holds
#
# Optimised builds (--release, the profiles release and dist, install, bench) link RocksDB statically, as the package does.
# All others use the prebuilt library where there is one (deploy/rocksdb.sh).
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cd "$root"
# shellcheck source=deploy/target.sh
. ./deploy/target.sh

kind=any
previous=
for argument in "$@"; do
    case "$previous $argument" in
    *" --") break ;;
    # For nextest, --profile names a lane.
    "--profile release" | *" --profile=release") [ "$1" = nextest ] || kind=static ;;
    " install" | " bench" | *" --release" | *" -r" | *profile[\ =]release | *profile[\ =]dist) kind=static ;;
    esac
    previous=$argument
done
library=$(./deploy/rocksdb.sh "$kind")
link_rocksdb "$library"

if [ "$kind" = any ]; then
    export RUSTC_WRAPPER="${RUSTC_WRAPPER:-$root/deploy/rustc.sh}"
fi

# Where deploy/test.sh installs the programs that tests run.
export QUORUMFENCE_TEST_PROMTOOL="$cache/promtool/usr/bin/promtool"
export QUORUMFENCE_TEST_PYTHON="$cache/pyghmi/bin/python3"
export QUORUMFENCE_TEST_DEVICES="$cache/devices"
export QUORUMFENCE_TEST_OPENSTACK="$cache/openstack/bin"
export QUORUMFENCE_TEST_NOVA="$cache/nova"
export QUORUMFENCE_TEST_CLOUD="$cache/cloud"
export QUORUMFENCE_TEST_MASAKARI="$cache/masakari"
export QUORUMFENCE_TEST_MODULAR_LIBVIRT="$cache/modular-libvirt"
export QUORUMFENCE_TEST_WEB="$cache/web"
export QUORUMFENCE_TEST_DEPLOY="$cache/deploy"
# Property tests draw the same cases in each run, unless the caller names another seed.
export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"

exec ./deploy/reuse.sh cargo "$@"
