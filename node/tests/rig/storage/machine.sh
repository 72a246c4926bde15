#!/bin/sh
# Runs a command in an emulated machine with Debian's kernel, which has NFS, SCSI and the device mapper.
#
# usage: machine.sh DIRECTORY COMMAND [QEMU_ARGUMENT...]   (in mount and PID namespaces of its own)
#
# The machine sees this one's files under an overlay in its memory, and has no network. Its last line is "status N".
# KERNEL_ROOT names a directory into which another kernel is unpacked.
set -eu

directory=$1
command=$2
shift 2
root=${KERNEL_ROOT:-}
flavour=${root:+amd64}
for kernel in "$root"/boot/vmlinuz-*-"${flavour:-cloud-amd64}"; do :; done
release=${kernel##*/vmlinuz-}

mkdir -p "$directory/initrd" "$directory/files"
printf 'cd "%s"\n%s\n' "$PWD" "$command" >"$directory/initrd/command"
cd "$directory/initrd"
cp "$(command -v busybox)" .
modprobe --dirname "$root/" --set-version "$release" --show-depends --all virtio_pci virtiofs overlay |
    sed -n 's/^insmod //p' >modules
sort -u modules | xargs cp --parents --target-directory .
cat >init <<'END'
#!/busybox sh
/busybox mkdir /bin /lower /memory /new
/busybox --install -s /bin
while read -r module; do insmod "$module" 2>/dev/null; done </modules
mount -t virtiofs files /lower
mount -t tmpfs memory /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/lower,upperdir=/memory/upper,workdir=/memory/work overlay /new
mount -t proc proc /new/proc
mount -t sysfs sys /new/sys
mount -t devtmpfs dev /new/dev
mount -t tmpfs run /new/run
mkdir /new/dev/pts
mount -t devpts pts /new/dev/pts
ip link set lo up
cp /command /new/run/
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
exec /busybox switch_root /new /bin/sh -c 'sh -e /run/command; echo "status $?"; busybox poweroff -f'
END
chmod +x init
find . | cpio --create --format=newc --quiet >../initrd.cpio

mount --rbind -o ro / "$directory/files"
/usr/lib/qemu/virtiofsd --socket-path="$directory/socket" -o "source=$directory/files,cache=always,log_level=err" &
for _ in $(seq 100); do
    [ -S "$directory/socket" ] || sleep 0.1
done
timeout --foreground 3500 qemu-system-x86_64 -nodefaults -display none -no-reboot -serial stdio -smp 2 -m 3G \
    -object memory-backend-memfd,id=memory,size=3G,share=on -machine memory-backend=memory \
    -chardev "socket,id=files,path=$directory/socket" -device vhost-user-fs-pci,chardev=files,tag=files \
    -kernel "$kernel" -initrd "$directory/initrd.cpio" -append 'console=ttyS0 quiet panic=-1 mitigations=off' "$@"
