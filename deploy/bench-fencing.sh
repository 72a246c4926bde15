#!/bin/sh
# Benchmark: our proven power-off beside fence_ipmilan and fence_redfish, at the same simulated BMCs, in one run.
#
#   ./deploy/bench-fencing.sh
#   ./deploy/bench-fencing.sh --rounds 15
#
# Prints medians, and fails if a target is missed. Our drivers are built as for the tests, since they mostly wait.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cd "$root"
given_target=${CARGO_TARGET_DIR:-}
# shellcheck source=deploy/target.sh
. ./deploy/target.sh
# The drivers need no RocksDB, so this uses plain cargo and keeps out of the directory of deploy/cargo.sh.
export CARGO_TARGET_DIR="${given_target:-$cache/bench-fencing}"
export QUORUMFENCE_TEST_PYTHON="$cache/pyghmi/bin/python3"
export QUORUMFENCE_TEST_DEVICES="$cache/devices"

./deploy/packages.sh test >&2
"$QUORUMFENCE_TEST_PYTHON" -c 'import pyghmi' 2>/dev/null ||
    ./node/drivers/fixtures/ipmi_sim/install-pyghmi.sh "$cache/pyghmi" >&2
"$QUORUMFENCE_TEST_DEVICES/bin/python3" -c 'import sushy_tools' 2>/dev/null ||
    ./node/drivers/fixtures/install-devices.sh "$QUORUMFENCE_TEST_DEVICES" >&2
exec cargo bench --quiet --locked --profile test -p quorumfence-drivers --bench beside_agents -- "$@"
