#!/bin/sh
# Cargo calls this in place of rustc for the crates of this workspace (deploy/fuzz.sh), and keeps what comes of it apart from
# their usual build. They count which way each branch goes; their dependencies stay as they are, and are not built again.
#
# Cargo does not notice a change of this file: touch the sources.
case "${CARGO_CRATE_NAME:-}" in
'' | build_script_build | quorumfence_fuzz | seeds) exec "$@" ;;
esac
exec "$@" -C opt-level=0 -C passes=sancov-module \
    -C llvm-args=-sanitizer-coverage-level=3 \
    -C llvm-args=-sanitizer-coverage-inline-8bit-counters \
    -C llvm-args=-sanitizer-coverage-pc-table \
    -C llvm-args=-sanitizer-coverage-trace-compares
