#!/bin/sh
# Runs the targets of chaos/fuzz under libFuzzer, side by side, with the stable toolchain.
#
#   deploy/fuzz.sh                  15 seconds, from the corpus in the repository
#   deploy/fuzz.sh 3600 DIRECTORY   an hour; what is learnt stays in the directory, and the next run goes on from it
#
# An input that does harm is written to chaos/fuzz/artifacts. With its fix it goes to chaos/fuzz/corpus.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
seconds=${1:-15}
# In memory: some targets write and sync files for each input.
scratch=$(mktemp -d -p /dev/shm)
trap 'rm -rf "$scratch"' EXIT
learnt=$(realpath -m "${2:-$scratch}")
cd "$root"
. "$root/deploy/target.sh"

targets=$(basename -s .rs chaos/fuzz/fuzz_targets/*.rs)
# With the whole workspace and an example the dependencies have the features that they have in the tests, so none is built again.
# shellcheck disable=SC2046,SC2086
RUSTC_WORKSPACE_WRAPPER="$root/chaos/fuzz/rustc.sh" \
    ./deploy/cargo.sh build --locked --workspace --example seeds $(printf -- '--bin %s ' $targets)
"$CARGO_TARGET_DIR/debug/examples/seeds" "$learnt"

for target in $targets; do
    mkdir -p "$learnt/$target" "chaos/fuzz/artifacts/$target"
    TMPDIR=$scratch "$CARGO_TARGET_DIR/debug/$target" -max_total_time="$seconds" -timeout=60 -max_len=4096 \
        -dict=chaos/fuzz/words.dict -artifact_prefix="chaos/fuzz/artifacts/$target/" -print_funcs=0 \
        "$learnt/$target" "chaos/fuzz/corpus/$target" >"$scratch/$target.log" 2>&1 || touch "$scratch/$target.failed" &
done
wait

status=0
for target in $targets; do
    # A run that counted no branch was blind, and fails too.
    if [ ! -e "$scratch/$target.failed" ] && end=$(grep 'DONE *cov: ' "$scratch/$target.log"); then
        echo "fuzz: $target: $end"
    else
        echo "fuzz: $target failed; '$CARGO_TARGET_DIR/debug/$target FILE' reads one input again" >&2
        grep -av '^#[0-9]' "$scratch/$target.log" >&2
        status=1
    fi
done
exit $status
