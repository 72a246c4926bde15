<domain type='qemu'>
  <name>@NAME@</name>
  <uuid>@UUID@</uuid>
  <metadata>
    <qf:vm xmlns:qf='https://quorumfence.dev/xmlns/vm/1' enabled='true' priority='@PRIORITY@'/>
  </metadata>
  <memory unit='MiB'>96</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
    <kernel>@SHARED@/kernel</kernel>
    <initrd>@SHARED@/initrd</initrd>
    <cmdline>console=ttyS0 quiet quorumfence.instance=@UUID@</cmdline>
  </os>
  <features><acpi/></features>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <controller type='usb' model='none'/>@DISK@
    <serial type='file'><source path='/var/lib/libvirt/guests/@NAME@.console' append='on'/><target port='0'/></serial>
    <serial type='file'><source path='/var/lib/libvirt/guests/@NAME@.data' append='on'/><target port='1'/></serial>
    <memballoon model='none'/>
  </devices>
</domain>
