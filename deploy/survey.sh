#!/bin/sh
# cargo-mutants over the machine: changes one thing of it after the other, and looks whether its own tests notice.
# Some three hours of one core. Fails when they notice fewer than 95 % of the changes that compile.
#
#   ./deploy/survey.sh
#   ./deploy/survey.sh --in-diff changes.patch      arguments are those of `cargo mutants`
#
# What happened to each mutant is written into mutants.out of the present directory; chaos/README.md explains the survey.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
tools=${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/tools
PATH=$PATH:$tools/bin
caught_percent_min=95

# Random logs, random stories and every order of leaders take longer than all exact tests together.
random="--skip any_log_leaves_a_consistent_state --skip an_instance_that_people_move_runs_once --skip nova_never_gets_a_second_call"
slow="--skip a_storm_of_crashes_is_bounded --skip the_newest_fences_are_remembered"

# Each run builds in a copy of the tree.
unset CARGO_TARGET_DIR
# Tests fail by the thousand here, and nobody reads where.
export RUST_BACKTRACE=0

if ! command -v cargo-mutants >/dev/null; then
    echo "survey: installing cargo-mutants in $tools"
    cargo install --quiet --locked --root "$tools" cargo-mutants
fi

# Exit codes 2 and 3 say that a mutant was missed or ran for too long, which is counted below.
survey() {
    code=0
    cargo mutants --dir "$root" --output . --package quorumfence-machine --no-shuffle "$@" || code=$?
    case $code in
    0 | 2 | 3) ;;
    *) exit "$code" ;;
    esac
}

count() {
    cat "$@" | wc -l
}

rm -rf mutants.out
echo "survey: all mutants against the quick unit tests"
# shellcheck disable=SC2086
survey "$@" --timeout 30 --cargo-arg=--lib -- -- $random $slow
if [ ! -d mutants.out ]; then
    echo "survey: there is no mutant to try"
    exit 0
fi
unviable=$(count mutants.out/unviable.txt)
caught=$(count mutants.out/caught.txt)

if [ "$(count mutants.out/missed.txt mutants.out/timeout.txt)" -gt 0 ]; then
    echo "survey: the rest against all exact tests and the journals"
    # shellcheck disable=SC2086
    survey "$@" --iterate -- -- $random
    caught=$((caught + $(count mutants.out/caught.txt)))
fi
endless=$(count mutants.out/timeout.txt)
missed=$(count mutants.out/missed.txt)

echo "survey: $caught caught, $endless ran for too long, $missed missed, $unviable do not compile"
if [ $((100 * caught)) -lt $((caught_percent_min * (caught + endless + missed))) ]; then
    echo "survey: fewer than $caught_percent_min % were caught. Write tests for those in mutants.out/missed.txt." >&2
    exit 1
fi
