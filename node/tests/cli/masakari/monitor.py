"""Sends what the monitors of hosts, processes and instances send, by masakari-monitors' own sender and configuration: monitor.py ENDPOINT TOKEN HOST"""

import datetime
import sys
import tempfile

from masakarimonitors import conf
from masakarimonitors.ha.masakari import SendNotification

PAYLOADS = {
    "COMPUTE_HOST": {"event": "STOPPED", "cluster_status": "OFFLINE", "host_status": "NORMAL"},
    "PROCESS": {"event": "STOPPED", "process_name": "/usr/bin/nova-compute"},
    "VM": {"event": "LIFECYCLE", "instance_uuid": "11111111-1111-4111-8111-111111111111", "vir_domain_event": "STOPPED_FAILED"},
}

endpoint, token, host = sys.argv[1:]
with tempfile.NamedTemporaryFile("w", suffix=".conf") as file:
    file.write(f"[api]\nauth_type = admin_token\nendpoint = {endpoint}\ntoken = {token}\n")
    file.flush()
    conf.CONF(["--config-file", file.name], project="masakarimonitors")
    for kind, payload in PAYLOADS.items():
        now = datetime.datetime.now(datetime.timezone.utc).replace(tzinfo=None).isoformat()
        event = {"type": kind, "hostname": host, "generated_time": now, "payload": payload}
        SendNotification().send_notification(0, 0, {"notification": event})
