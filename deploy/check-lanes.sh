#!/bin/sh
# Checks that every test, ignored or not, is in exactly one of these profiles of .config/nextest.toml, and that the
# filters there name only modules that have tests. deploy/test.sh calls it with the gate and all lanes.
#
#   deploy/check-lanes.sh PROFILE...
set -eu

if [ $# -eq 0 ]; then
    echo "usage: $0 PROFILE..." >&2
    exit 2
fi
cd "$(dirname -- "$0")/.."
export LC_ALL=C
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT

# With these two files nextest does not ask cargo again for each profile.
./deploy/cargo.sh nextest list --locked --workspace --list-type binaries-only --message-format json >"$scratch/programs"
cargo metadata --locked --no-deps --format-version 1 >"$scratch/packages"

list() {
    cargo nextest list --binaries-metadata "$scratch/programs" --cargo-metadata "$scratch/packages" \
        --color never --run-ignored all --message-format oneline --profile "$1"
}

status=0
report() {
    if [ -n "$2" ]; then
        printf 'lanes: %s; correct .config/nextest.toml:\n%s\n' "$1" "$2" >&2
        status=1
    fi
}

list default >"$scratch/all"
for profile in "$@"; do
    list "$profile"
done >"$scratch/chosen"
report "neither the gate nor a lane runs these tests" "$(sort "$scratch/all" "$scratch/chosen" | uniq --unique)"
report "these tests are in more than one profile" "$(sort "$scratch/chosen" | uniq --repeated)"

# nextest refuses an unknown program, but not an unknown module. The tests of a renamed one would slip into the gate.
grep -oE '\w+::' "$scratch/all" | tr -d : | sort -u >"$scratch/modules"
grep -oE '\(/[^/]*/\)' .config/nextest.toml | grep -oE '\w+' | sort -u >"$scratch/named"
report "no test is in a module of these names" "$(comm -13 "$scratch/modules" "$scratch/named")"
exit "$status"
