# shellcheck shell=sh
# Sourced by the scripts beside it: names the cache, and the directory in it where deploy/cargo.sh builds.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$cache/target}"
