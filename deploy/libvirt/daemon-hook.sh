#!/bin/sh
# Tells Quorumfence's agent that libvirt has loaded the start guard. libvirt looks for hooks only when it starts or reloads.
#
# 'loaded' shows that libvirt can run hooks. 'reached' is written by the guard's program, which is called through the QEMU
# hook as at a start. So it also shows that the program runs where libvirt does, as in a container.
marks=/run/quorumfence-guard

case "$(cat "/proc/$PPID/comm") ${2:-}" in
"libvirtd start" | "libvirtd reload" | "virtqemud start" | "virtqemud reload")
    umask 022
    mkdir -p $marks || exit 0
    echo "$PPID" | "${0%/*}/../qemu.d/quorumfence" - greet >/dev/null 2>&1 || rm -f $marks/reached
    touch $marks/loaded
    ;;
"libvirtd shutdown" | "virtqemud shutdown") rm -f $marks/reached ;;
esac
exit 0
