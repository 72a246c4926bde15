#!/bin/sh
# Checks that every test, ignored or not, is run by the gate or a lane, and that the lanes name only tests that exist.
set -eu

cd "$(dirname -- "$0")/.."
# shellcheck source=deploy/lanes.sh
. ./deploy/lanes.sh

list() {
    ./deploy/cargo.sh nextest list --locked --workspace --cargo-quiet --run-ignored all --message-format oneline --filterset "$1"
}

rest="all() - ($(gate_filter))"
for lane in $unoptimised_lanes $optimised_lanes; do
    rest="$rest - ($(lane_filter "$lane"))"
done
never_run=$(list "$rest")
if [ -n "$never_run" ]; then
    printf 'lanes: neither the gate nor a lane runs these tests:\n%s\n' "$never_run" >&2
    exit 1
fi

# nextest refuses an unknown binary by itself, but not a name that matches no test.
all=$(list 'all()')
tests_of() {
    binary=$1
    shift
    for start in "$@"; do
        case $all in
        *"quorumfence-$binary $start"*) ;;
        *)
            echo "lanes: no test of $binary begins with '$start'; correct deploy/lanes.sh" >&2
            exit 1
            ;;
        esac
    done
}
for lane in $lanes; do
    lane_filter "$lane" >/dev/null
done
seeded_filter >/dev/null
