#!/bin/sh
# Makes the Debian package with cargo-deb, and prints its path. What is in it stands in node/Cargo.toml.
#
#   deploy/package/build.sh DIRECTORY                             builds the program with the profile 'dist' first
#   deploy/package/build.sh DIRECTORY BINARY [CARGO-DEB OPTIONS]  takes one that is built
#
# One package serves controllers, agents and operators: it is one binary, and two packages of it could be of two versions on
# one machine. Its services are off until somebody switches them on.
set -eu

[ $# -ge 1 ] || { echo "usage: $0 DIRECTORY [BINARY [CARGO-DEB OPTIONS]]" >&2; exit 2; }
root=$(CDPATH='' cd -- "$(dirname -- "$0")/../.." && pwd)
mkdir -p "$1"
place=$(CDPATH='' cd -- "$1" && pwd)
shift

"$root/deploy/packages.sh" package >&2
if [ $# -eq 0 ]; then
    . "$root/deploy/target.sh"
    "$root/deploy/cargo.sh" build --locked --profile dist -p quorumfence-node
    set -- "$CARGO_TARGET_DIR/dist/quorumfence"
fi

# This is cargo-deb's 'target/release': the program, and what it says about itself.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
made=$work/release
install -D "$1" "$made/quorumfence"
shift
"$made/quorumfence" manual "$made/man" >/dev/null
for shell in bash zsh fish; do
    "$made/quorumfence" completions "$shell" >"$made/completions.$shell"
done

# The time of the last change, so that equal sources give equal packages.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
version=$("$made/quorumfence" --version | cut -d ' ' -f 2)
maintainer="Quorumfence maintainers <maintainers@quorumfence.dev>"
printf 'quorumfence (%s) unstable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' \
    "$version" "$version" "$maintainer" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" >"$made/changelog"
gzip -9n "$made/changelog" "$made"/man/*

cd "$root"
CARGO_TARGET_DIR=$work "${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/cargo-deb/bin/cargo-deb" --locked --no-build \
    -p quorumfence-node --deb-version "$version" --maintainer "$maintainer" --output "$place/" "$@"
