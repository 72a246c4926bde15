#!/bin/sh
# Benchmark: three controllers beside Masakari, on this machine, in one run: first their APIs, then the recovery of a host.
#
#   ./deploy/bench-masakari.sh
#   ./deploy/bench-masakari.sh 20      # seconds of each measurement, instead of 5
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)

"$root/deploy/packages.sh" masakari >&2
. "$root/deploy/target.sh"
venv="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/masakari"
if [ ! -e "$venv/bin/masakari-api" ]; then
    echo "bench: installing masakari 22.0.0 into $venv" >&2
    rm -rf "$venv"
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet "masakari==22.0.0"
fi
"$root/deploy/cargo.sh" build --quiet --release --locked -p quorumfence-node --bin quorumfence
bench="$root/node/benches/beside_masakari"
python3 -B "$bench/compare.py" "$CARGO_TARGET_DIR/release/quorumfence" "$venv/bin" "$@"
exec python3 -B "$bench/recover.py" "$CARGO_TARGET_DIR/release/quorumfence" "$venv/bin"
