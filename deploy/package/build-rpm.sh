#!/bin/sh
# Makes the RPM with rpmbuild, and prints its path. Run it on the distribution that is to install it.
#
#   deploy/package/build-rpm.sh DIRECTORY           builds the program with the profile 'dist' first
#   deploy/package/build-rpm.sh DIRECTORY BINARY    takes one that is built
set -eu

[ $# -ge 1 ] || { echo "usage: $0 DIRECTORY [BINARY]" >&2; exit 2; }
command -v rpmbuild >/dev/null || { echo "build-rpm: rpmbuild is missing; install rpm-build, or rpm on Debian" >&2; exit 1; }
if [ ! -e /usr/share/selinux/devel/Makefile ]; then
    echo "build-rpm: SELinux's build files are missing; install selinux-policy-devel, or selinux-policy-dev on Debian" >&2
    exit 1
fi
root=$(CDPATH='' cd -- "$(dirname -- "$0")/../.." && pwd)
mkdir -p "$1"
if [ $# -eq 1 ]; then
    # shellcheck source=deploy/target.sh
    . "$root/deploy/target.sh"
    "$root/deploy/cargo.sh" build --locked --profile dist -p quorumfence-node
    set -- "$1" "$CARGO_TARGET_DIR/dist/quorumfence"
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# rpm's macros do not quote, so they get paths without blanks.
ln -s "$root" "$work/tree"
cp "$2" "$work/program"
rpmbuild --quiet -bb --define "_topdir $work" --define "tree $work/tree" --define "program $work/program" \
    --define "version $("$work/program" --version | cut -d ' ' -f 2)" "$root/deploy/package/quorumfence.spec" >&2
for package in "$work"/RPMS/*/*.rpm; do
    mv "$package" "$1/"
    echo "$1/${package##*/}"
done
