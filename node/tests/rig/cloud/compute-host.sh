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
END

unset PYTHONDONTWRITEBYTECODE
PATH="/run/compute-host:$1/bin:/usr/sbin:/usr/bin:/sbin:/bin" HOME=$directory OPENBLAS_NUM_THREADS=1 \
    setsid --fork python "$here/compute.py" --config-file "$cloud/compute.conf" --config-file "$directory/nova.conf" \
    >>"$directory/compute.log" 2>&1 </dev/null
