#!/bin/sh
# Makes a host of the rig a compute host, once in each boot. As installers leave it, nova-compute starts at boot.
#
# usage: compute-host.sh VIRTUAL_ENVIRONMENT CONTROL_PLANE_DIRECTORY HOST_DIRECTORY   (in a new UTS namespace)
set -eu

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
cloud=$2
directory=$3
name=$(basename "$directory")
address=$(sed -n 's/^ADDRESS=//p' "$directory/host.env")
mkdir /run/compute-host 2>/dev/null || exit 0

# Nova names a compute node as libvirt names its host, and the rig's hosts share this machine's name.
hostname "$name"
mount --bind "$cloud/hosts" /etc/hosts
libvirtd=$(cat /run/libvirtd.pid)
kill "$libvirtd"
timeout 30 sh -c 'while [ -e /run/libvirtd.pid ]; do sleep 0.1; done'
grep -q listen_tcp /etc/libvirt/libvirtd.conf ||
    printf 'listen_tls = 0\nlisten_tcp = 1\nauth_tcp = "none"\nlisten_addr = "%s"\n' "$address" >>/etc/libvirt/libvirtd.conf
libvirtd --daemon --listen

# A resize uses SSH only to find out that the directory of instances is shared.
printf '#!/bin/sh\nshift 3\nexec "$@"\n' >/run/compute-host/ssh
chmod +x /run/compute-host/ssh

# Every host has 1 GiB for servers.
mkdir -p "$directory/nova" "$cloud/instances"
cat >"$directory/nova.conf" <<END
[DEFAULT]
host = $name
my_ip = $address
state_path = $directory/nova
instances_path = $cloud/instances
compute_driver = libvirt.LibvirtDriver
cpu_allocation_ratio = 16
disk_allocation_ratio = 64
shutdown_timeout = 1
reserved_host_memory_mb = $(($(sed -n 's/^MemTotal: *\([0-9]*\) kB/\1/p' /proc/meminfo) / 1024 - 1024))
[compute]
# Neutron sends no such event for a port whose new binding is not active yet.
live_migration_wait_for_vif_plug = false
[libvirt]
virt_type = qemu
cpu_mode = none
images_type = rbd
images_rbd_pool = vms
images_rbd_ceph_conf = $cloud/../ceph/ceph.conf
rbd_user = libvirt
rbd_secret_uuid = 5ec4e700-0000-4000-8000-000000000001
swtpm_enabled = true
swtpm_user = root
swtpm_group = root
[nova_sys_admin]
helper_command = privsep-helper --config-file $cloud/compute.conf
[vif_plug_ovs_privileged]
helper_command = privsep-helper
END
printf '[DEFAULT]\nhost = %s\nstate_path = %s\n[oslo_concurrency]\nlock_path = %s\n' "$name" "$directory/nova" "$directory/nova" \
    >"$directory/switch.conf"

unset PYTHONDONTWRITEBYTECODE
export PATH="/run/compute-host:$1/bin:/usr/sbin:/usr/bin:/sbin:/bin" HOME="$directory" OPENBLAS_NUM_THREADS=1
{
    mkdir -p /run/openvswitch
    ovsdb-tool create /run/openvswitch/conf.db
    ovsdb-server /run/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock --remote=ptcp:6640:127.0.0.1 --pidfile --detach
    ovs-vsctl --no-wait init
    ovs-vswitchd --pidfile --detach
    ovs-vsctl add-br br-ex -- set bridge br-ex datapath_type=netdev
} >>"$directory/switch.log" 2>&1 </dev/null
# A test ends a service by its process id, and starts it again with its script.
cat >/run/compute-host/switch-agent <<END
export PATH='$PATH' HOME='$HOME' OPENBLAS_NUM_THREADS=1
echo \$\$ >/run/compute-host/switch-agent.pid
exec neutron-openvswitch-agent --config-file '$cloud/switch.conf' --config-file '$directory/switch.conf' >>'$directory/switch.log' 2>&1 </dev/null
END
cat >/run/compute-host/nova-compute <<END
export PATH='$PATH' HOME='$HOME' OPENBLAS_NUM_THREADS=1
echo \$\$ >/run/compute-host/nova-compute.pid
exec python '$here/compute.py' --config-file '$cloud/compute.conf' --config-file '$directory/nova.conf' >>'$directory/compute.log' 2>&1 </dev/null
END
setsid --fork sh /run/compute-host/switch-agent
setsid --fork sh /run/compute-host/nova-compute
