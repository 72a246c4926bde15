#!/bin/sh
# The long campaign: hours of seeds, seeds and stories of both real worlds, the planted bugs, and cargo-mutants.
# Needs root, and hours.
#
#   ./deploy/court.sh
#   ./deploy/court.sh 8 10      eight hours of soak instead of one, ten seeds of each real world instead of three
#
# A part that fails does not keep the others from running; the end names each one. Cases of broken promises are written
# into the present directory.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
hours=${1:-1}
first=$(date +%s)
last=$((first + ${2:-3} - 1))
failed=

part() {
    echo "court: $*"
    "$CARGO_TARGET_DIR/release/quorumfence-chaos" "$@" || failed="$failed
  quorumfence-chaos $*"
}

"$root/deploy/packages.sh" demo >&2
. "$root/deploy/target.sh"
"$root/deploy/cargo.sh" build --quiet --locked --release --workspace

part soak --hours "$hours" --keep-going
for seed in $(seq "$first" "$last"); do
    part run --world processes --seed "$seed" --seconds 600
    part run --world hosts --seed "$seed" --seconds 120
done
part run --world hosts --seed "$first" --seconds 210 --script "$root/chaos/scripts/every-fault-of-hosts.txt"
part stories --world processes --jobs 4 --scenarios "$root/chaos/scenarios"
part stories --world hosts --scenarios "$root/chaos/scenarios"
"$root/deploy/cargo.sh" run --quiet --locked --bin quorumfence-chaos -- mutants || failed="$failed
  quorumfence-chaos mutants"
"$root/deploy/survey.sh" || failed="$failed
  deploy/survey.sh"

if [ -n "$failed" ]; then
    echo "court: these parts failed:$failed" >&2
    exit 1
fi
echo "court: every promise held, and every planted bug was convicted"
