#!/bin/sh
# Builds the OCI image of a Debian package with buildah, as root, and prints the path of its archive.
#
#   deploy/container/build.sh DIRECTORY PACKAGE [BASE]
#
# BASE is an image of Debian 12. Without it, mmdebstrap makes one from this machine's Debian mirror.
set -eu

[ $# -ge 2 ] || { echo "usage: $0 DIRECTORY PACKAGE [BASE]" >&2; exit 2; }
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
"$here/../packages.sh" image >&2
mkdir -p "$1"
version=$(dpkg-deb --field "$2" Version)
archive=$1/quorumfence-$version.oci.tar
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# A store of its own and chroot isolation need neither a daemon nor a container runtime.
build() {
    buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs "$@"
}

base=${3:-}
if [ -z "$base" ]; then
    # shellcheck disable=SC2016 # It is apt's variable.
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' 'Codename: bookworm' | head -n 1)
    mmdebstrap --quiet --variant=apt --include=ca-certificates,curl,librbd1,libvirt0,passwd \
        bookworm "$work/base.tar" "${mirror:?run 'apt-get update' on a Debian 12, or give BASE}" >&2
    container=$(build from scratch)
    build add --quiet "$container" "$work/base.tar" / >/dev/null
    base=$(build commit --quiet --rm "$container")
fi
mkdir "$work/context"
cp "$2" "$work/context/quorumfence.deb"
build bud --quiet --isolation chroot --network host --build-arg "BASE=$base" --tag "quorumfence:$version" \
    --label "org.opencontainers.image.version=$version" --file "$here/Containerfile" "$work/context" >&2
build push --quiet "quorumfence:$version" "oci-archive:$archive:quorumfence:$version" >&2
echo "$archive"
