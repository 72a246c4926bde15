#!/bin/sh
# Makes a Debian package of a built binary, and prints its path.
#
#   deploy/package/build.sh BINARY DIRECTORY
#
# One package serves controllers, agents and operators: it is one binary, and two packages of it could be of two versions on
# one machine. Its services are off until somebody switches them on.
set -eu

[ $# -eq 2 ] || { echo "usage: $0 BINARY DIRECTORY" >&2; exit 2; }
deploy=$(CDPATH='' cd -- "$(dirname -- "$0")/.." && pwd)
binary=$1
mkdir -p "$2"
place=$(CDPATH='' cd -- "$2" && pwd)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
umask 022

install -D -m 755 "$binary" "$root/usr/bin/quorumfence"
strip --strip-unneeded --remove-section=.comment --remove-section=.note "$root/usr/bin/quorumfence"
version=$("$binary" --version | cut -d ' ' -f 2)
architecture=$(dpkg --print-architecture)

install -D -m 644 -t "$root/lib/systemd/system" "$deploy"/systemd/*.service
install -D -m 644 "$deploy/systemd/quorumfence.sysusers" "$root/usr/lib/sysusers.d/quorumfence.conf"
install -D -m 644 "$deploy/systemd/quorumfence.tmpfiles" "$root/usr/lib/tmpfiles.d/quorumfence.conf"

# Files in controller.d and agent.d change single keys of what 'init' and 'join' wrote beside the keys.
for node in controller:quorumfence agent:quorumfence-agent; do
    changes=/etc/quorumfence/${node%%:*}.d
    install -d "$root$changes"
    install -d -m 700 "$root/var/lib/${node#*:}"
    ln -s "$changes" "$root/var/lib/${node#*:}/${node%%:*}.d"
done

"$binary" manual "$root/usr/share/man/man1" >/dev/null
gzip -9n "$root"/usr/share/man/man1/*
complete() {
    mkdir -p "$root/usr/share/$2"
    "$binary" completions "$1" >"$root/usr/share/$2/$3"
}
complete bash bash-completion/completions quorumfence
complete zsh zsh/vendor-completions _quorumfence
complete fish fish/vendor_completions.d quorumfence.fish

install -D -m 644 "$deploy/package/lintian-overrides" "$root/usr/share/lintian/overrides/quorumfence"
doc=$root/usr/share/doc/quorumfence
install -D -m 644 "$deploy/package/copyright" "$doc/copyright"
install -D -m 644 -t "$doc" "$deploy"/docs/cli.md "$deploy"/docs/operations.md "$deploy"/monitoring/alerts.yaml
# The time of the last change, so that equal sources give equal packages.
date=$(date -u -R -d "@${SOURCE_DATE_EPOCH:-$(git -C "$deploy" log -1 --format=%ct 2>/dev/null || date +%s)}")
maintainer="Quorumfence maintainers <maintainers@quorumfence.dev>"
printf 'quorumfence (%s) unstable; urgency=medium\n\n  * Release %s.\n\n -- %s  %s\n' \
    "$version" "$version" "$maintainer" "$date" | gzip -9n >"$doc/changelog.gz"

mkdir "$work/debian"
touch "$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O "$root/usr/bin/quorumfence" | sed -n 's/^shlibs:Depends=//p')
install -d "$root/DEBIAN"
cat >"$root/DEBIAN/control" <<CONTROL
Package: quorumfence
Version: $version
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f 1)
Depends: $libraries, systemd | systemd-standalone-sysusers | systemd-sysusers
Suggests: libvirt-daemon-system
Section: admin
Priority: optional
Homepage: https://quorumfence.dev
Description: high availability for virtual machines, by a quorum that fences
 Controllers agree by Raft which hypervisor is dead, power it off, prove that
 it is off, and only then start its instances on other hosts.
 .
 This package holds the controller, the agent of a hypervisor and the command
 line, which are one program. Neither service runs before it is switched on.
CONTROL
install -m 755 -t "$root/DEBIAN" "$deploy"/package/postinst "$deploy"/package/prerm "$deploy"/package/postrm
(cd "$root" && find usr lib -type f -exec md5sum {} + | sort -k 2) >"$root/DEBIAN/md5sums"

package="$place/quorumfence_${version}_$architecture.deb"
dpkg-deb --root-owner-group -Zxz --build "$root" "$package" >/dev/null
echo "$package"
