"""Prints what openstacksdk finds of a notification's vmoves: ask_for_vmoves.py CLOUD NOTIFICATION"""

import sys

import openstack

cloud, notification = sys.argv[1:]
ha = openstack.connect(cloud=cloud).instance_ha

for listed in ha.vmoves(notification, sort_key="instance_name", sort_dir="asc"):
    shown = ha.get_vmove(listed.uuid, notification)
    assert (shown.server_id, shown.dest_host) == (listed.server_id, listed.dest_host), shown
    assert shown.dest_host in ("cmp-2", "cmp-3") and shown.start_time <= shown.end_time, shown
    print(shown.server_name, shown.source_host, shown.type, shown.status)
for name, value in [("status", "succeeded"), ("status", "failed"), ("type", "evacuation"), ("type", "migration")]:
    print(f"{name}={value}:", len(list(ha.vmoves(notification, **{name: value}))))
