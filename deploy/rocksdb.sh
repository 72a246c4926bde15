#!/bin/sh
# Puts RocksDB into the cache, once for each version, and prints the directory that holds the library.
#
#   deploy/rocksdb.sh static    librocksdb.a, compiled from the sources in the librocksdb-sys crate
#   deploy/rocksdb.sh any       conda-forge's build of the same version if micromamba is on the PATH, else as above
#
# With ROCKSDB_LIB_DIR set to that directory cargo never compiles RocksDB, whatever dependency, feature or profile changes.
set -eu

root=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
# The crate's version ends with RocksDB's: 0.19.0+11.8.1.
version=$(sed -n '/^name = "librocksdb-sys"$/{n;s/^version = ".*+\(.*\)"$/\1/p;}' "$root/Cargo.lock")
if [ -z "$version" ]; then
    echo "rocksdb: Cargo.lock does not say which version of RocksDB the crate librocksdb-sys holds" >&2
    exit 1
fi
place="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/rocksdb-$version"
mkdir -p "$place"

download() {
    [ ! -e "$place/conda/complete" ] || return 0
    # A library that is compiled already serves as well, and a download that failed is not tried in every build.
    [ ! -e "$place/static/librocksdb.a" ] || return 1
    command -v micromamba >/dev/null 2>&1 || return 1
    exec 9>"$place/conda.lock"
    flock 9
    [ ! -e "$place/conda/complete" ] || return 0
    echo "rocksdb: installing conda-forge's RocksDB $version into $place/conda"
    rm -rf "$place/conda"
    # The other variant brings jemalloc, which would replace the allocator of every program that links it.
    if ! micromamba create --quiet --yes --prefix "$place/conda" --override-channels --channel conda-forge \
        "rocksdb=$version=*_default"; then
        echo "rocksdb: micromamba could not install it, so it is compiled instead"
        return 1
    fi
    touch "$place/conda/complete"
}

compile() {
    exec 9>"$place/static.lock"
    flock 9
    [ ! -e "$place/static/librocksdb.a" ] || return 0
    echo "rocksdb: compiling RocksDB $version into $place/static. This happens once, and takes about 20 minutes on two cores."
    (
        cd "$root"
        unset ROCKSDB_LIB_DIR ROCKSDB_STATIC CARGO_BUILD_BUILD_DIR
        cargo build --quiet --locked --profile dist --package librocksdb-sys --target-dir "$place/build"
    )
    mkdir -p "$place/static"
    # GCC 12 gave std::condition_variable::wait a new symbol version, which RHEL 9 lacks. The older one differs only
    # for threads that are cancelled, and RocksDB cancels none.
    symbol=_ZNSt18condition_variable4waitERSt11unique_lockISt5mutexE
    objcopy --redefine-sym "$symbol=$symbol@GLIBCXX_3.4.11" "$place"/build/dist/build/librocksdb-sys-*/out/librocksdb.a
    mv "$place"/build/dist/build/librocksdb-sys-*/out/librocksdb.a "$place/static/"
    rm -rf "$place/build"
}

case "${1:-}" in
any | static) ;;
*)
    echo "usage: $0 any|static" >&2
    exit 2
    ;;
esac
if [ "$1" = any ] && download >&2; then
    echo "$place/conda/lib"
else
    compile >&2
    echo "$place/static"
fi
