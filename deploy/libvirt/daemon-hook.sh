#!/bin/sh
# Tells Quorumfence's agent that libvirt has loaded the start guard. libvirt looks for hooks only when it starts or reloads.
case "$(cat "/proc/$PPID/comm") ${2:-}" in
"libvirtd start" | "libvirtd reload" | "virtqemud start" | "virtqemud reload")
    umask 022
    mkdir -p /run/quorumfence-guard && touch /run/quorumfence-guard/loaded
    ;;
esac
exit 0
