#!/bin/sh
# Installs what the tests need and runs them. Continuous integration runs the gate.
#
#   ./deploy/test.sh               the gate: format, linters, and the tests that are quick and deterministic
#   ./deploy/test.sh LANE...       slower suites by name; `gate` may be one of them
#   ./deploy/test.sh all           the gate and every lane
#
# Each lane is a profile in .config/nextest.toml. CONTRIBUTING.md says when to run which.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
cd "$root"
# shellcheck source=deploy/target.sh
. ./deploy/target.sh
export CARGO_TERM_COLOR="${CARGO_TERM_COLOR:-never}"

lanes="cluster guests storage openstack cloud soak release deploy"

chosen=
for lane in "${@:-gate}"; do
    case $lane in
    all) lane="gate $lanes" ;;
    consensus | fencing | cli | web | processes | security) lane=cluster ;;
    hosts) lane="cluster guests" ;;
    seeds) lane=soak ;;
    install | package) lane=release ;;
    # The part of `release` that needs no optimised build.
    upgrade) ;;
    *)
        if ! echo "gate $lanes" | tr ' ' '\n' | grep -qxF -e "$lane"; then
            echo "test: there is no lane '$lane'; choose from: gate $lanes all" >&2
            exit 2
        fi
        ;;
    esac
    chosen="$chosen $lane"
done

# Succeeds if one of these lanes was chosen.
runs() {
    for wanted in "$@"; do
        case "$chosen " in *" $wanted "*) return 0 ;; esac
    done
    return 1
}

# Installs other people's programs into the cache, again whenever the files that pin them change.
#
#   prepare NAME INSTALLER [FILE...]
prepare() {
    venv=$cache/$1
    shift
    pinned=$(cat "$@" | cksum)
    [ "$(cat "$venv/pinned" 2>/dev/null)" != "$pinned" ] || return 0
    echo "test: preparing $venv"
    rm -rf "$venv"
    "$1" "$venv"
    echo "$pinned" >"$venv/pinned"
}

# A step that fails does not keep the later ones from running; the end names each.
failed=
step() {
    name=$1
    shift
    echo "test: $name"
    began=$(date +%s)
    "$@" || failed="$failed, $name"
    echo "test: $name took $(($(date +%s) - began)) s"
}

#   nextest PROFILE [ARGUMENT...]
nextest() {
    ./deploy/cargo.sh nextest run --locked --workspace --run-ignored all --test-threads $(($(nproc) + 1)) --profile "$@"
}

# Runs the tests of those of these lanes that were chosen.
run_lanes() {
    for lane in "$@"; do
        if runs "$lane"; then
            step "tests of $lane" nextest "$lane"
        fi
    done
}

# The argument is for deploy/rocksdb.sh.
build_releases() {
    QUORUMFENCE_TEST_RELEASE_0_1_0=$(./deploy/released.sh 0.1.0 "$1") &&
        QUORUMFENCE_TEST_RELEASE_0_2_0=$(./deploy/released.sh 0.2.0 "$1") &&
        QUORUMFENCE_TEST_RELEASE_0_3_0=$(./deploy/released.sh 0.3.0 "$1") &&
        QUORUMFENCE_TEST_RELEASE_0_4_0=$(./deploy/released.sh 0.4.0 "$1") &&
        export QUORUMFENCE_TEST_RELEASE_0_1_0 QUORUMFENCE_TEST_RELEASE_0_2_0 QUORUMFENCE_TEST_RELEASE_0_3_0 \
            QUORUMFENCE_TEST_RELEASE_0_4_0
}

# As README says it, so it installs the last commit and not what is uncommitted.
install_program() (
    # Cargo never checks its own git checkouts for changes, so it would reuse our crates as another commit built them.
    rm -rf "$CARGO_TARGET_DIR"/release/.fingerprint/quorumfence-*
    trap 'rm -rf "$CARGO_TARGET_DIR"/release/.fingerprint/quorumfence-*' EXIT
    ./deploy/cargo.sh install --locked --git "file://$root" --root "$cache/installed" quorumfence-node
)

installed_demo() (
    cd / && env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$QUORUMFENCE_TEST_INSTALLED" demo --embedded
)

with_a_fresh_seed() (
    seed=$(date +%s)
    export PROPTEST_RNG_SEED="$seed" QUORUMFENCE_TEST_CALL_SEED="$seed"
    echo "test: PROPTEST_RNG_SEED=$seed QUORUMFENCE_TEST_CALL_SEED=$seed"
    nextest seeded
)

./deploy/packages.sh test
if runs gate; then
    ./deploy/packages.sh lint
fi
if runs guests; then
    ./deploy/packages.sh guests
    prepare modular-libvirt ./node/tests/rig/build-modular-libvirt.sh /usr/sbin/libvirtd
fi
if runs storage; then
    ./deploy/packages.sh storage
fi
if runs cloud; then
    ./deploy/packages.sh cloud
    prepare cloud ./node/tests/rig/cloud/install.sh node/tests/cli/nova/constraints.txt node/tests/rig/cloud/control_plane.py
fi
if runs cluster storage; then
    prepare devices ./node/drivers/fixtures/install-devices.sh node/drivers/fixtures/devices-constraints.txt
fi
if runs openstack; then
    prepare openstack ./node/tests/cli/masakari/install-clients.sh
    prepare masakari ./node/tests/cli/nova/install-masakari.sh node/tests/cli/nova/masakari-constraints.txt
fi
if runs gate cluster; then
    prepare web ./node/tests/web/install-browser.sh
fi
if runs cluster; then
    ./deploy/packages.sh web
    prepare pyghmi ./node/drivers/fixtures/ipmi_sim/install-pyghmi.sh
    prepare schemathesis ./node/tests/web/install-schemathesis.sh
    prepare openapi-client ./node/tests/web/install-openapi-client.sh
    prepare webhooks ./node/tests/web/install-webhooks.sh
fi
if runs deploy; then
    ./deploy/packages.sh deploy
    prepare deploy ./node/tests/package/install-tools.sh
fi
if runs gate openstack deploy; then
    prepare nova ./node/tests/cli/nova/install-nova.sh node/tests/cli/nova/constraints.txt node/tests/cli/nova/start_keystone.py
fi

if runs gate; then
    step format cargo fmt --all --check
    step "script linters" ./deploy/lint.sh
    step clippy ./deploy/cargo.sh clippy --locked --workspace --all-targets -- -D warnings
    step "layers of the state machine" ./deploy/check-layers.sh
    # shellcheck disable=SC2086
    step "test programs and their lanes" ./deploy/check-lanes.sh gate $lanes
fi
run_lanes gate cluster guests storage openstack cloud soak
if runs soak; then
    step "properties and disk faults with a fresh seed" with_a_fresh_seed
    step fuzzing ./deploy/fuzz.sh 15 "$cache/fuzz"
    step mutants ./deploy/cargo.sh run --quiet --locked --bin quorumfence-chaos -- mutants
fi

if runs release upgrade; then
    step "released Rust signatures" ./deploy/check-signatures.sh
    step "pinned digests against the released machines" ./deploy/pin-journals.sh
fi

# These come last: with an empty cache their optimised builds take most of an hour, which no other result should wait for.
if runs deploy; then
    # A package needs RocksDB linked statically.
    step "earlier releases" build_releases static
elif runs release upgrade; then
    step "earlier releases" build_releases any
fi
if runs release deploy; then
    export QUORUMFENCE_TEST_INSTALLED="$cache/installed/bin/quorumfence"
    step "cargo install" install_program
fi
if runs release; then
    step "demo of the installed program" installed_demo
fi
if runs release deploy; then
    step "packaging tools" ./deploy/packages.sh package
fi
if runs upgrade && ! runs release; then
    step "tests of upgrade" nextest release --filterset 'not binary(package)'
fi
run_lanes release deploy

if [ -n "$failed" ]; then
    echo "test: FAILED: ${failed#, }" >&2
    exit 1
fi
echo "test: passed:$chosen"
