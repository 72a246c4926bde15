#!/bin/sh
# The whole gate: packages, format, lints, tests, fuzzing. What continuous integration runs is this file and nothing else.
#
# An optional lane is left out because it needs the internet, for the advisories: `cargo deny check` and `cargo audit`.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cd "$root"

cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence
export CARGO_TERM_COLOR="${CARGO_TERM_COLOR:-never}"
mkdir -p "$cache"

# pyghmi's BMC is a second implementation of IPMI, by other people: the driver must get along with it too.
prepare_pyghmi() {
    venv="$cache/pyghmi"
    QUORUMFENCE_TEST_PYTHON="$venv/bin/python3"
    export QUORUMFENCE_TEST_PYTHON
    if "$QUORUMFENCE_TEST_PYTHON" -c 'import pyghmi' 2>/dev/null; then
        return 0
    fi
    echo "test: preparing pyghmi in $venv"
    rm -rf "$venv"
    ./node/drivers/fixtures/ipmi_sim/install-pyghmi.sh "$venv"
}

# Masakari's clients and monitors, by other people: what they ask for is the contract.
prepare_openstack() {
    venv="$cache/openstack"
    QUORUMFENCE_TEST_OPENSTACK="$venv/bin"
    export QUORUMFENCE_TEST_OPENSTACK
    if "$venv/bin/python3" -c 'import masakariclient, masakaridashboard, masakarimonitors, schemathesis' 2>/dev/null; then
        return 0
    fi
    echo "test: preparing Masakari's clients in $venv"
    rm -rf "$venv"
    ./node/tests/masakari/install-clients.sh "$venv"
}

# A real Nova and Keystone: what they answer, and what runs where after it, is the contract of recovery there.
prepare_nova() {
    QUORUMFENCE_TEST_NOVA="$cache/nova"
    export QUORUMFENCE_TEST_NOVA
    if [ -e "$QUORUMFENCE_TEST_NOVA/keystone/made" ]; then
        return 0
    fi
    echo "test: preparing Nova in $QUORUMFENCE_TEST_NOVA"
    rm -rf "$QUORUMFENCE_TEST_NOVA"
    ./node/tests/nova/install-nova.sh "$QUORUMFENCE_TEST_NOVA"
}

./deploy/packages.sh test
export QUORUMFENCE_TEST_PROMTOOL="$cache/promtool/usr/bin/promtool"
prepare_pyghmi
prepare_openstack
prepare_nova
. "$root/deploy/target.sh"

echo "test: format"
cargo fmt --all --check
echo "test: lints"
cargo clippy --locked --release --workspace --all-targets -- -D warnings
echo "test: tests"
cargo nextest run --locked --release --workspace --profile gate --test-threads $(($(nproc) + 1))
echo "test: fuzzing"
./deploy/fuzz.sh 15 "$cache/fuzz"
