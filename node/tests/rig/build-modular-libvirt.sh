#!/bin/sh
# Builds libvirt's modular daemons, which RHEL uses and Debian does not ship, from the source of the installed package.
# They use the installed library and its drivers.
#
# usage: build-modular-libvirt.sh DIRECTORY
set -eu

place=$1
work=$place/work
mkdir -p "$work/lists/partial" "$work/sources"
cd "$work"

# This machine's own list of sources stays as it is.
# shellcheck disable=SC2016
apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Origin: Debian' | sort -u >sources.list
for action in update "source libvirt=$(dpkg-query -W -f '${source:Version}' libvirt0)"; do
    # shellcheck disable=SC2086
    apt-get -qq -o "Dir::Etc::sourcelist=$work/sources.list" -o "Dir::Etc::sourceparts=$work/sources" \
        -o "Dir::State::lists=$work/lists" -o "Dir::Cache=$work" -o APT::Sandbox::User=root $action >/dev/null
done

libraries=/usr/lib/$(gcc -print-multiarch)
meson setup build libvirt-*/ --prefix /usr --libdir "$libraries" --sysconfdir /etc --localstatedir /var --buildtype plain \
    --auto-features disabled -Drunstatedir=/run -Ddriver_remote=enabled -Ddriver_libvirtd=enabled -Ddriver_qemu=enabled \
    -Ddriver_network=enabled -Ddriver_secrets=enabled -Dstorage_dir=enabled -Dyajl=enabled -Dlibnl=enabled >meson.log ||
    { tail meson.log && exit 1; }
cd build
ninja --quiet src/remote/remote_protocol.h src/remote/qemu_protocol.h src/remote/lxc_protocol.h
for daemon in virtqemud virtnetworkd virtstoraged virtsecretd; do
    # Only the daemon's own objects are compiled, and not the library.
    objects=$(ninja -t query "src/$daemon" | grep -oE 'src/[^ ]*\.(o|a)$')
    # shellcheck disable=SC2086
    ninja --quiet $objects
    # shellcheck disable=SC2046,SC2086
    gcc -o "$place/$daemon" $objects -lvirt -lvirt-qemu -lvirt-lxc $(pkg-config --libs gio-2.0 libtirpc)
done
cd "$place"
rm -rf "$work"
