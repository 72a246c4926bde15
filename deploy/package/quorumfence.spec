# build-rpm.sh defines version, program and tree. The files are those of the Debian package, which node/Cargo.toml lists,
# and a policy module for SELinux.
%global debug_package %{nil}
%global _build_id_links none

Name: quorumfence
Version: %{version}
Release: 1%{?dist}
Summary: High availability for virtual machines, by a quorum that fences
License: Apache-2.0 AND LGPL-2.1-only AND 0BSD
URL: https://quorumfence.dev
Requires: systemd
Requires(post): systemd
Requires(preun): systemd
Suggests: ipmitool, libvirt-daemon-kvm, polkit

%description
Controllers agree by Raft which hypervisor is dead, power it off, prove that
it is off, and only then start its instances on other hosts.

This package holds the controller, the agent of a hypervisor and the command
line, which are one program. Neither service runs before it is switched on.

%build
mkdir policy
cp %{tree}/deploy/package/selinux/* policy/
make --directory policy --file /usr/share/selinux/devel/Makefile quorumfence.pp

%install
install -D -m 644 policy/quorumfence.pp %{buildroot}/usr/share/selinux/packages/quorumfence.pp
cd %{buildroot}
install -D %{program} usr/bin/quorumfence
usr/bin/quorumfence manual usr/share/man/man1 >/dev/null
gzip -9n usr/share/man/man1/*
completions() {
    usr/bin/quorumfence completions "$1" | install -D -m 644 /dev/stdin "usr/share/$2"
}
completions bash bash-completion/completions/quorumfence
completions zsh zsh/site-functions/_quorumfence
completions fish fish/vendor_completions.d/quorumfence.fish
install -D %{tree}/deploy/libvirt/qemu-hook.sh usr/libexec/quorumfence/qemu-hook
install -D %{tree}/deploy/libvirt/activate-guard.sh usr/libexec/quorumfence/activate-guard
install -D %{tree}/deploy/libvirt/daemon-hook.sh etc/libvirt/hooks/daemon.d/quorumfence
install -D -m 644 -t usr/lib/systemd/system %{tree}/deploy/systemd/*.service
for unit in libvirtd virtqemud; do
    mkdir usr/lib/systemd/system/$unit.service.wants
    ln -s ../quorumfence-guard.service usr/lib/systemd/system/$unit.service.wants/
done
install -D -m 644 -t usr/share/polkit-1/rules.d %{tree}/deploy/systemd/*.rules
install -D -m 644 %{tree}/deploy/systemd/quorumfence.sysusers usr/lib/sysusers.d/quorumfence.conf
install -D -m 644 %{tree}/deploy/systemd/quorumfence.tmpfiles usr/lib/tmpfiles.d/quorumfence.conf
install -D -m 644 %{tree}/deploy/package/needrestart.conf etc/needrestart/conf.d/quorumfence.conf
doc=usr/share/doc/quorumfence
install -D -m 644 -t $doc %{tree}/README.md %{tree}/CONTRIBUTING.md %{tree}/deploy/package/copyright %{tree}/deploy/monitoring/alerts.yaml \
    %{tree}/deploy/monitoring/dashboard.json
install -D -m 644 -t $doc/chaos %{tree}/chaos/README.md
install -D -m 644 -t $doc/chaos/seeds %{tree}/chaos/seeds/README.md
install -D -m 644 -t $doc/chaos/mutants %{tree}/chaos/mutants/README.md
mkdir -p $doc/deploy etc/quorumfence/controller.d etc/quorumfence/agent.d var/lib/quorumfence var/lib/quorumfence-agent
cp -r %{tree}/deploy/docs $doc/deploy/
ln -s ../../../etc/quorumfence/controller.d var/lib/quorumfence/
ln -s ../../../etc/quorumfence/agent.d var/lib/quorumfence-agent/

%pre
# These hold the keys of the cluster.
umask 077
mkdir -p /var/lib/quorumfence /var/lib/quorumfence-agent

%post
# An upgrade restarts nothing: controllers are upgraded one after the other.
systemd-sysusers quorumfence.conf
if [ -d /run/systemd/system ]; then
    systemd-tmpfiles --create quorumfence.conf
    systemctl daemon-reload
fi
if [ -e /etc/selinux/config ]; then
    semodule --priority 200 --install /usr/share/selinux/packages/quorumfence.pp &&
        restorecon -i /etc/libvirt/hooks/daemon.d/quorumfence /etc/libvirt/hooks/qemu.d/quorumfence ||
        echo "Quorumfence's SELinux module is not installed, so libvirt may be unable to run the start guard"
fi
# It says why if it fails, and everything else works without the guard.
/usr/libexec/quorumfence/activate-guard || true

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    if systemctl --quiet is-active quorumfence-agent.service; then
        echo "The agent stops. Put this host in maintenance or run 'quorumfence host remove': otherwise it may be fenced."
    fi
    systemctl --no-reload disable --now quorumfence-controller.service quorumfence-agent.service
    # It only names them: a guest that gets its autostart back while the cluster recovers it elsewhere would run twice.
    if [ -e /var/lib/quorumfence-agent/agent.toml ]; then
        quorumfence agent release --dry-run || echo "Protected guests may not start at boot; see 'virsh list --all --no-autostart'."
    fi
    # A feeder with an armed watchdog goes on, so that the host does not reset.
    systemctl stop quorumfence-feeder.service || true
fi

%postun
# Without its program the start guard lets every start pass. The directory stays, since a container may have mounted it.
if [ "$1" = 0 ]; then
    rm -rf /var/lib/quorumfence-guard/*
fi
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
fi
if [ "$1" = 0 ] && [ -e /etc/selinux/config ]; then
    semodule --priority 200 --remove quorumfence || true
fi

%files
/usr/bin/quorumfence
/usr/libexec/quorumfence
/usr/lib/systemd/system/*.service
/usr/lib/systemd/system/*.service.wants/quorumfence-guard.service
/usr/share/selinux/packages/quorumfence.pp
/usr/lib/sysusers.d/quorumfence.conf
/usr/lib/tmpfiles.d/quorumfence.conf
/usr/share/polkit-1/rules.d/*.rules
/usr/share/bash-completion/completions/quorumfence
/usr/share/zsh/site-functions/_quorumfence
/usr/share/fish/vendor_completions.d/quorumfence.fish
/usr/share/man/man1/*
%doc /usr/share/doc/quorumfence
/etc/libvirt/hooks/daemon.d/quorumfence
# activate-guard writes it. Owning it keeps it through an upgrade from 0.2.0, and removes it with the package.
%ghost %attr(755, root, root) /etc/libvirt/hooks/qemu.d/quorumfence
%config(noreplace) /etc/needrestart/conf.d/quorumfence.conf
/etc/quorumfence
# The package does not own the two directories above these. systemd gives them to the services' users, and each upgrade
# would hand them back to root, which locks a running node out.
/var/lib/quorumfence/controller.d
/var/lib/quorumfence-agent/agent.d
