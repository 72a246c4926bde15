#!/bin/sh
# Benchmark: three controllers beside three members of etcd, on this machine and its disk, in one run.
#
#   ./deploy/bench-etcd.sh
#   ./deploy/bench-etcd.sh --rounds 9 --clients 64
#
# Prints medians for commits and linearizable reads, for the pause when the leader is killed, and for memory. Commits are
# synced by both. Ours travel over mutual TLS, those of etcd in clear unless --etcd-wire tls is given. Ours are built as they are
# packaged, with the profile 'dist'.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)

"$root/deploy/packages.sh" etcd >&2
. "$root/deploy/target.sh"
export QUORUMFENCE_BENCH_ETCD="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/etcd/usr/bin/etcd"
cd "$root"
exec ./deploy/cargo.sh bench --quiet --locked --profile dist -p quorumfence-node --bench beside_etcd -- "$@"
