#!/bin/sh
# Boots one host of a rig as an emulated machine, and ends when that is reset.
#
# usage: emulated_host.sh RIG HOST_DIRECTORY PROGRAM   (on that host, in mount and PID namespaces of its own)
#
# The machine shares the rig's directory, and reaches the network through the host. It runs each file that appears as
# machine/jobs/next in the host's directory, and answers in machine/jobs/output.
set -eu

rig=$1
host=$2
program=$3
machine=$host/machine
export KERNEL_ROOT="${XDG_CACHE_HOME:-$HOME/.cache}/quorumfence/full-kernel"
# Controllers ping this address of the host. The machine stands in for that host, so its agent must report it.
address=$(ip -4 -o address show scope global | sed -n '1s|.* inet \([^/]*\)/.*|\1|p')

cat >"$machine/init.sh" <<END
modprobe --dirname $KERNEL_ROOT --all virtio_net ipmi_si ipmi_devintf
# As Ubuntu has it.
echo 'blacklist i6300esb' >/etc/modprobe.d/watchdogs.conf
MODPROBE_OPTIONS="--dirname $KERNEL_ROOT" $program agent watchdog load
mount -t virtiofs rig $rig
mount --bind $host/etc /etc/libvirt
mount --bind $host/log /var/log/libvirt
mount -t cgroup2 cgroup /sys/fs/cgroup
ip address add 10.0.2.15/24 dev eth0
ip address add $address/32 dev eth0
ip link set eth0 up
ip route add default via 10.0.2.2
virtlogd --daemon
libvirtd --daemon
virsh capabilities >/dev/null
TOKIO_WORKER_THREADS=1 $program agent feeder &
echo \$! >/run/feeder.pid
start_agent='$program agent run --config $host/agent/agent.toml >/dev/console 2>&1 & echo \$! >/run/agent.pid'
echo "\$start_agent" >/run/start-agent
sh /run/start-agent
cat /proc/sys/kernel/random/boot_id >>$machine/boots
cd $machine/jobs
for _ in \$(seq 3600); do
    if mv next current 2>/dev/null; then
        sh -e current >partial 2>&1 && echo "status 0" >>partial
        mv partial output
    fi
    sleep 1
done
END

rm -rf "${machine:?}/boot" "$machine/socket"
/usr/lib/qemu/virtiofsd --socket-path="$machine/socket" -o "source=$rig,cache=none,log_level=err" &
for _ in $(seq 100); do
    [ -S "$machine/socket" ] || sleep 0.1
done
if [ -S "$host/bmc/in-band" ]; then
    # QEMU 7.2 crashes if this socket is connected before the interface exists. With "reconnect" that happens later.
    set -- -chardev "socket,id=bmc,path=$host/bmc/in-band,reconnect=1" -device ipmi-bmc-extern,id=bmc,chardev=bmc
else
    set -- -device ipmi-bmc-sim,id=bmc
fi
# After a panic the kernel stays as it is.
sh "$(dirname "$0")/machine.sh" "$machine/boot" "sh -e $machine/init.sh" -smp 1 \
    -append 'console=ttyS0 quiet panic=0 mitigations=off' \
    -chardev "socket,id=rig,path=$machine/socket" -device vhost-user-fs-pci,chardev=rig,tag=rig \
    -netdev user,id=net -device virtio-net-pci,netdev=net,romfile= \
    -device i6300esb -action watchdog=reset "$@" -device isa-ipmi-kcs,bmc=bmc
echo "the machine was reset"
