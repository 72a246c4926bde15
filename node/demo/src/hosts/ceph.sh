#!/bin/sh
# A Ceph cluster of one monitor and one in-memory OSD, with cephx and the RBD pool "vms".
#
# usage: ceph.sh DIRECTORY ADDRESS   (as PID 1 of a namespace, so that the daemons end with it)
#
# It prints "ready" when the pool works. A line on its standard input adds CephFS, and the end of that input ends the cluster.
set -eu

directory=$1
address=$2
fsid=$(cat /proc/sys/kernel/random/uuid)
monitor="[v2:$address:3300,v1:$address:6789]"
export CEPH_CONF="$directory/ceph.conf"
exec 3>&1 >&2
cd "$directory"
mkdir mon osd mds

cat >ceph.conf <<END
[global]
fsid = $fsid
mon_host = $monitor
keyring = $directory/keyring
run_dir = $directory
crash_dir = $directory
log_file = $directory/\$name.log
mon_cluster_log_file = $directory/cluster.log
mon_data = $directory/mon
mon_data_avail_crit = 0
mds_data = $directory/mds
osd_data = $directory/osd
osd_objectstore = memstore
osd_class_update_on_start = false
osd_crush_chooseleaf_type = 0
osd_pool_default_size = 1
osd_pool_default_pg_autoscale_mode = off
[osd]
public_addr = $address
cluster_addr = $address
[mds]
public_addr = $address
END

# add_key NAME MON_CAPABILITIES OSD_CAPABILITIES [MDS_CAPABILITIES]
add_key() {
    ceph-authtool keyring --name "$1" --gen-key --cap mon "$2" --cap osd "$3" ${4:+--cap mds "$4"}
}

ceph-authtool --create-keyring keyring
for name in mon. osd.0 mds.a client.admin; do
    add_key "$name" 'allow *' 'allow *' 'allow *'
done
add_key client.libvirt 'profile rbd' 'profile rbd pool=vms'
ceph-authtool keyring --name client.quorumfence --gen-key --cap mon 'allow r, allow command "osd blocklist"'

monmaptool --create --fsid "$fsid" --addv a "$monitor" monmap
ceph-mon --id a --mkfs --monmap monmap
ceph-mon --id a
timeout 60 ceph osd create
ceph-osd --id 0 --mkfs --no-mon-config
ceph-osd --id 0
timeout 60 ceph osd pool create vms 1
timeout 60 rbd pool init vms
echo ready >&3

read -r _ || exit 0
for pool in metadata files; do
    timeout 60 ceph osd pool create "$pool" 1
done
timeout 60 ceph fs new shared metadata files
ceph-mds --id a
timeout 60 sh -c 'until ceph mds stat | grep -q up:active; do sleep 1; done'
echo ready >&3
cat >/dev/null
