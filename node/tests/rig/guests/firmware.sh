#!/bin/sh
# Builds a Linux guest that counts its boots twice: in a UEFI variable and in a TPM NV index. It prints the definition.
#
# usage: firmware.sh DIRECTORY [DISK]   (on storage that all hosts share; the guest writes to DIRECTORY/console)
#
# DISK is the XML of a virtio disk. The guest then also writes each boot's counts into a sector of its own there.
set -eu

directory=$1
kernel=$(find /boot -name 'vmlinuz-*-cloud-amd64' | sort | tail -n 1)
root="$directory/firmware.root"
mkdir -p "$root/bin" "$root/dev" "$root/efi"
cp "$kernel" "$directory/firmware.kernel"
cp "$(command -v busybox)" "$root/bin/"
modules=/lib/modules/${kernel#*vmlinuz-}/kernel
cp "$modules/fs/efivarfs/efivarfs.ko" "$root/"
if [ -n "${2:-}" ]; then
    cp "$modules"/drivers/virtio/virtio*.ko "$modules/drivers/block/virtio_blk.ko" "$root/"
fi

cat >"$root/init" <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
insmod /efivarfs.ko
mount -t efivarfs efi /efi

# Sends a command in hexadecimal, and prints the byte of the answer that TPM2_NV_Read returns.
exec 3<>/dev/tpm0
tpm() {
    echo "$*" | xxd -r -p >/command
    cat /command >&3
    dd bs=4096 count=1 <&3 2>/dev/null | od -A n -t u1 -j 16 -N 1 2>/dev/null
}
owner=40000001
index=01500016
password="00000009 40000009 0000 00 0000"
variable=/efi/Boots-5f4c1d2e-7a3b-4c8d-9e1f-0a1b2c3d4e5f

in_tpm=$(($(tpm 8002 00000023 0000014e $owner $index $password 0001 0000) + 0))
in_uefi=$(($(cat $variable 2>/dev/null | od -A n -t u1 -j 4 -N 1 2>/dev/null) + 0))

# TPM2_NV_DefineSpace fails if the index exists.
tpm 8002 0000002d 0000012a $owner $password 0000 000e $index 000b 00020002 0000 0001 >/dev/null
tpm 8002 00000024 00000137 $owner $index $password 0001 "$(printf %02x $((in_tpm + 1)))" 0000 >/dev/null
# The attributes come first: non-volatile, and visible during and after the boot.
printf '07000000 %02x' $((in_uefi + 1)) | xxd -r -p >/value
/bin/chattr -i $variable 2>/dev/null
cat /value >$variable
counts="earlier boots: $in_uefi in UEFI, $in_tpm in the TPM"
if [ -e /virtio_blk.ko ]; then
    for module in virtio_ring virtio virtio_pci_legacy_dev virtio_pci_modern_dev virtio_pci virtio_blk; do
        insmod /$module.ko
    done
    echo "$counts" | dd of=/dev/vda bs=512 seek=$in_tpm conv=sync,fsync,notrunc 2>/dev/null
fi
echo "$counts"
exec sleep 86400
END
chmod +x "$root/init"
# efivarfs makes variables immutable, and busybox has no chattr.
chattr=$(command -v chattr)
cp "$chattr" "$root/bin/"
ldd "$chattr" | grep -o '/[^ ]*' | xargs cp -L --parents --target-directory "$root"
(cd "$root" && find . | cpio --create --format=newc --quiet | gzip -1) >"$directory/firmware.initrd"
chmod 644 "$directory/firmware.kernel" "$directory/firmware.initrd"

cat <<END
<domain type='qemu'>
  <name>win</name>
  <metadata><qf:vm xmlns:qf='https://quorumfence.dev/xmlns/vm/1' enabled='true'/></metadata>
  <memory unit='MiB'>256</memory>
  <os firmware='efi'>
    <type machine='q35'>hvm</type>
    <firmware><feature enabled='no' name='secure-boot'/></firmware>
    <kernel>$directory/firmware.kernel</kernel>
    <initrd>$directory/firmware.initrd</initrd>
    <cmdline>console=ttyS0 quiet</cmdline>
  </os>
  <features><acpi/></features>
  <devices>${2:-}
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
    <serial type='file'><source path='$directory/console' append='on'/></serial>
    <memballoon model='none'/>
  </devices>
</domain>
END
