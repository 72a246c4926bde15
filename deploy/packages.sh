#!/bin/sh
# Installs the Debian packages that a build, the tests or the demo need; what is there already is left alone.
#
#   deploy/packages.sh build        compile the product
#   deploy/packages.sh test         compile it and run its tests
#   deploy/packages.sh lint         run deploy/lint.sh
#   deploy/packages.sh web          test its notifications with nginx, Prometheus and Alertmanager
#   deploy/packages.sh demo         compile it and run the demo with real hosts
#   deploy/packages.sh ceph         run that demo on Ceph
#   deploy/packages.sh guests       test it with libvirt's modular daemons, and beside Debian 13
#   deploy/packages.sh storage      test and measure it on Ceph, NFS and iSCSI
#   deploy/packages.sh cloud        test it on OpenStack with real compute hosts
#   deploy/packages.sh package      compile it and make its Debian package
#   deploy/packages.sh image        make its OCI image
#   deploy/packages.sh deploy       test the RPM, the image, the Helm chart and the Ansible collection
#   deploy/packages.sh etcd         compile it and measure it beside etcd
#   deploy/packages.sh masakari     compile it and measure it beside Masakari
set -eu

build_packages="ca-certificates clang g++ libclang-dev libvirt-dev make pkg-config"
host_packages="busybox-static cpio ipmitool iproute2 iputils-ping kmod libvirt-clients libvirt-daemon-system nftables openipmi qemu-system-x86 util-linux"
test_packages="chromium dbus faketime fence-agents fonts-dejavu-core openssl ovmf polkitd python3 python3-aiosmtpd python3-venv qemu-utils snmp swtpm swtpm-tools systemd systemd-container virtinst"
ceph_packages="ceph-common ceph-mon ceph-osd qemu-block-extra"
storage_packages="binutils ceph-fuse ceph-mds lvm2 nfs-ganesha nfs-ganesha-vfs nfs-kernel-server python3-fusepy python3-pyghmi tgt valgrind"
libvirt_build_packages="dpkg-dev gettext libglib2.0-dev libgnutls28-dev libnl-route-3-dev libtirpc-dev libxml2-dev libxml2-utils libyajl-dev meson python3-docutils rpcsvc-proto xsltproc"
cloud_packages="binutils ceph-mgr curl mariadb-client-core mariadb-server-core openvswitch-switch python3-libvirt python3-rados python3-rbd rabbitmq-server"
debian_13_packages="dbus iproute2 iputils-ping libvirt-clients libvirt-daemon-system openssh-server ovmf polkitd python3 python3-apt qemu-block-extra qemu-system-x86 qemu-utils sudo swtpm swtpm-tools systemd-sysv"
lint_packages="git python3 python3-venv shellcheck"
image_packages="buildah mmdebstrap netavark"
guest_kernel_package="linux-image-cloud-amd64"

usage() {
    echo "usage: $0 build|test|lint|web|demo|ceph|guests|storage|cloud|package|image|deploy|etcd|masakari" >&2
    exit 2
}

missing_packages() {
    for package in "$@"; do
        status=$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null || true)
        [ "$status" = installed ] || printf '%s ' "$package"
    done
}

install_packages() {
    missing=$(missing_packages "$@")
    if [ -z "$missing" ]; then
        return 0
    fi
    if [ "$(id -u)" -ne 0 ]; then
        echo "packages: these Debian packages are missing and only root can install them: $missing" >&2
        echo "packages: run 'apt-get install $missing' as root, then start this again" >&2
        exit 1
    fi
    echo "packages: installing $missing"
    apt_update_once
    case " $missing" in *" qemu-system-x86 "*) missing="$missing $(matching_qemu)" ;; esac
    # The list is split into words on purpose.
    # shellcheck disable=SC2086
    DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends -o DPkg::Lock::Timeout=600 $missing
}

# qemu-utils from backports conflicts with the release's emulator. Prints the arguments that make apt install a matching pair.
matching_qemu() {
    [ -z "$(missing_packages qemu-utils)" ] || return 0
    utils=$(dpkg-query -W -f '${Version}' qemu-utils)
    emulator=$(LC_ALL=C apt-cache policy qemu-system-x86 | sed -n 's/^ *Candidate: //p')
    dpkg --compare-versions "$utils" gt "$emulator" || return 0
    echo "packages: qemu-utils $utils conflicts with qemu-system-x86 $emulator, and is replaced by that version" >&2
    echo "--allow-downgrades qemu-utils=$emulator"
}

apt_updated=no
apt_update_once() {
    if [ "$apt_updated" = no ]; then
        apt-get update -q
        apt_updated=yes
    fi
}

# The guests of the demo and of the host tests boot this kernel; the machine itself keeps the one that it runs.
install_guest_kernel() {
    for kernel in /boot/vmlinuz-*-cloud-amd64; do
        if [ -r "$kernel" ]; then
            return 0
        fi
    done
    install_packages "$guest_kernel_package"
}

# Only the full kernel has drivers for watchdogs and IPMI. It is unpacked, so this machine never boots it.
take_full_kernel() {
    place="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/full-kernel"
    if [ -e "$place/complete" ]; then
        return 0
    fi
    echo "packages: unpacking Debian's full kernel into $place"
    apt_update_once
    package=$(LC_ALL=C apt-cache depends linux-image-amd64 | sed -n 's/^ *Depends: //p')
    rm -rf "$place"
    mkdir -p "$place"
    (cd "$place" && apt-get download -q "$package" && dpkg-deb --extract "$package"_*.deb . && rm "$package"_*.deb)
    depmod --basedir "$place" "${package#linux-image-}"
    touch "$place/complete"
}

# The files of a hypervisor with Debian 13, which tests run in namespaces.
make_debian_13() {
    place="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/debian-13"
    if [ -e "$place/complete" ]; then
        return 0
    fi
    echo "packages: installing Debian 13 into $place"
    rm -rf "$place"
    mmdebstrap --quiet --variant=apt --include="$debian_13_packages" --dpkgopt=force-unsafe-io trixie "$place"
    touch "$place/complete"
}

install_nextest() {
    if command -v cargo-nextest >/dev/null 2>&1; then
        return 0
    fi
    echo "packages: building cargo-nextest with cargo install"
    cargo install --locked cargo-nextest
}

# In the version that the package is tested with, whichever is on the PATH.
install_cargo_deb() {
    place="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/cargo-deb"
    version=3.8.0
    if [ "$("$place/bin/cargo-deb" --version 2>/dev/null)" = "cargo-deb $version" ]; then
        return 0
    fi
    echo "packages: building cargo-deb with cargo install, into $place"
    CARGO_PROFILE_RELEASE_LTO=off cargo install --quiet --locked --root "$place" "cargo-deb@$version"
}

# In fixed versions: a newer linter has new findings.
install_linters() {
    place="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/linters"
    versions="ruff==0.17.8 mypy==2.5.0"
    if [ "$(cat "$place/versions" 2>/dev/null)" = "$versions" ]; then
        return 0
    fi
    echo "packages: installing $versions into $place"
    rm -rf "$place"
    python3 -m venv "$place"
    # shellcheck disable=SC2086
    "$place/bin/pip" install --quiet $versions
    echo "$versions" >"$place/versions"
}

# Takes one program out of a Debian package: with the whole package a server would start on this machine.
#
#   take_program promtool prometheus        Prometheus' own tool, which tests the alerts
#   take_program etcd etcd-server           another store, to measure ours beside it
#   take_program qemu-ga qemu-guest-agent sbin   for the guests; its libraries come with QEMU
#
# A fourth argument names a folder of /usr/share that is taken too.
take_program() {
    place="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/$1"
    if [ -x "$place/usr/${3:-bin}/$1" ]; then
        return 0
    fi
    echo "packages: taking $1 out of the Debian package $2"
    mkdir -p "$place"
    cd "$place"
    apt-get download -q "$2" || { apt_update_once && apt-get download -q "$2"; }
    dpkg-deb --fsys-tarfile "$2"_*.deb | tar -x "./usr/${3:-bin}/$1" ${4:+"./usr/share/$4"}
    rm "$2"_*.deb
    cd - >/dev/null
}

if ! command -v dpkg-query >/dev/null 2>&1; then
    echo "packages: this is not a Debian system; install the equivalents of: $build_packages $host_packages" >&2
    exit 1
fi
# The lists are split into words on purpose.
# shellcheck disable=SC2086
case "${1:-}" in
build)
    install_packages $build_packages
    ;;
test)
    install_packages $build_packages $host_packages $test_packages
    install_packages $ceph_packages
    install_guest_kernel
    command -v npm >/dev/null 2>&1 || install_packages nodejs npm
    install_nextest
    take_program promtool prometheus
    take_program qemu-ga qemu-guest-agent sbin
    ;;
web)
    take_program nginx nginx sbin
    install_packages liblua5.3-0 libopentracing-c-wrapper0
    take_program haproxy haproxy sbin
    take_program prometheus prometheus
    take_program prometheus-alertmanager prometheus-alertmanager bin prometheus/alertmanager
    ;;
lint)
    install_packages $lint_packages
    install_linters
    ;;
demo)
    install_packages $build_packages $host_packages
    install_guest_kernel
    take_program qemu-ga qemu-guest-agent sbin
    ;;
ceph)
    install_packages $ceph_packages
    ;;
guests)
    install_packages $libvirt_build_packages dnsmasq-base binutils mmdebstrap xorriso
    make_debian_13
    ;;
storage)
    install_packages $ceph_packages $storage_packages
    take_full_kernel
    ;;
cloud)
    install_packages $ceph_packages $cloud_packages
    ;;
package)
    install_packages $build_packages dpkg-dev lintian
    install_cargo_deb
    ;;
image)
    install_packages $image_packages
    ;;
deploy)
    install_packages $image_packages curl libwrap0 openssh-client python3-apt python3-venv rpm selinux-policy-dev sudo
    take_program etcd etcd-server
    take_program sshd openssh-server sbin
    make_debian_13
    ;;
etcd)
    install_packages $build_packages
    take_program etcd etcd-server
    ;;
masakari)
    install_packages $build_packages openipmi python3 python3-venv wrk
    ;;
*)
    usage
    ;;
esac
