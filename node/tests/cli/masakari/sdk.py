"""Goes through openstacksdk's instance_ha proxy once: sdk.py ENDPOINT TOKEN HOST"""

import sys

import openstack

endpoint, token, host_name = sys.argv[1:]
connection = openstack.connect(
    load_yaml_config=False, load_envvars=False, auth_type="admin_token", auth={"endpoint": endpoint, "token": token}
)
ha = connection.instance_ha

segment = ha.create_segment(name="sdk", recovery_method="auto", service_type="COMPUTE")
assert segment.is_enabled is True, segment
segment = ha.update_segment(segment, description="made by the SDK")
assert ha.get_segment(segment.uuid).description == "made by the SDK", segment
for number in range(3):
    ha.create_segment(name=f"page-{number}", recovery_method="auto", service_type="COMPUTE")
pages = [found.name for found in ha.segments(limit=2, sort_key="name", sort_dir="asc")]
assert pages == ["page-0", "page-1", "page-2", "sdk"], pages

host = ha.create_host(segment.uuid, name=host_name, type="COMPUTE", control_attributes="SSH")
host = ha.update_host(host, segment, on_maintenance=True)
assert ha.get_host(host.uuid, segment.uuid).on_maintenance is True, host
assert [found.name for found in ha.hosts(segment)] == [host_name]
ha.update_host(host, segment, on_maintenance=False)

notification = ha.create_notification(
    type="PROCESS",
    hostname=host_name,
    generated_time="2026-11-21T01:38:50.123456",
    payload={"event": "STOPPED", "process_name": "sshd"},
)
assert ha.get_notification(notification.id).status == "ignored", notification
assert [found.id for found in ha.notifications(type="PROCESS")] == [notification.id]

# As in Masakari, a segment takes its hosts along.
for found in ha.segments():
    ha.delete_segment(found, ignore_missing=False)
assert list(ha.segments()) == []
