#!/bin/sh
# The fence agent of the demo's simulated PDUs. An outlet is off while a file of its name exists beside this script.
set -eu

action='' pdu='' plug=''
while IFS='=' read -r name value; do
    case $name in
    action) action=$value ;;
    ip) pdu=$value ;;
    plug) plug=$value ;;
    esac
done

outlet="$(dirname -- "$0")/$pdu-$plug.off"
case $action in
metadata)
    echo '<resource-agent name="fence_demo_pdu">
  <parameters><parameter name="ip" required="1"/><parameter name="plug" required="1"/></parameters>
  <actions><action name="status"/><action name="off"/><action name="on"/></actions>
</resource-agent>'
    ;;
status) [ ! -e "$outlet" ] || exit 2 ;;
off) : >"$outlet" ;;
on) rm -f -- "$outlet" ;;
*) exit 1 ;;
esac
