# shellcheck shell=sh
# Sourced by the scripts beside it: names the cache, and the directory in it where deploy/cargo.sh builds.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$cache/target}"

# Makes cargo link the RocksDB in a directory that deploy/rocksdb.sh printed.
link_rocksdb() {
    export ROCKSDB_LIB_DIR="$1"
    unset ROCKSDB_STATIC CARGO_ENCODED_RUSTFLAGS
    if [ -e "$1/librocksdb.so" ]; then
        # This replaces the flags of .cargo/config.toml. Unlike RUSTFLAGS it allows blanks in the path.
        CARGO_ENCODED_RUSTFLAGS=$(printf -- '--cfg\037tokio_unstable\037-Clink-arg=-Wl,-rpath,%s' "$1")
        export CARGO_ENCODED_RUSTFLAGS
    else
        export ROCKSDB_STATIC=1
    fi
}
