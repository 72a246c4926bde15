#!/bin/bash
# Cargo calls this in place of rustc (deploy/cargo.sh): test programs are not optimised, which no cargo profile can say.
#
# A unit test program is its whole crate compiled a second time, and most of that time would go into optimising it. The
# libraries and programs that tests call keep the profile's level, so the simulation stays fast. So do the machine's
# tests, which apply the logs of ten thousand hosts and would lose more time than the compiler saves.
#
# Bash, because dash drops variables such as CARGO_BIN_EXE_quorumfence-chaos from the environment.
for argument in "$@"; do
    if [ "$argument" = --test ] && [ "${CARGO_PKG_NAME:-}" != quorumfence-machine ]; then
        exec "$@" -C opt-level=0
    fi
done
# Without optimisation across codegen units, an edit recompiles only the units that it touches. The simulator is a third
# slower for it. A cargo profile could say this only for the dependencies too.
case ${CARGO_PKG_NAME:-} in quorumfence-*) exec "$@" -C lto=off ;; esac
exec "$@"
