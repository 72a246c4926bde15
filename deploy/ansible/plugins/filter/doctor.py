"""Filters that read the doctor's report while a voter is silent."""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

Values = Mapping[str, Any]

# These follow from a missing vote.
OF_A_VOTER = frozenset(["voter_missing", "too_few_voters"])
# A controller's machine is often a hypervisor too. These say that a host is down.
OF_A_HOST = frozenset(["silent", "off", "fenced"])
# These follow from a host that is down.
OF_CAPACITY = frozenset(["minimum_healthy", "no_room", "no_target", "low_tolerance"])


def hosts_of_silent_controllers(controllers: Sequence[str], hostvars: Mapping[str, Values], members: Sequence[Values]) -> list[str]:
    """Returns the host names of those controllers' machines at whose address no member answers."""
    answering = {member["address"].rpartition(":")[0].strip("[]") for member in members if member["answers"]}
    hosts = []
    for name in controllers:
        variables = hostvars[name]
        if variables.get("quorumfence_address", variables.get("ansible_host", name)) not in answering:
            hosts.append(str(variables.get("quorumfence_host_name", name)).lower())
    return hosts


def stops_beside_voters(report: str, their_hosts: Sequence[str]) -> list[str]:
    """Returns what fails the doctor, apart from silent voters and what follows from the loss of their hosts."""
    if not report:
        return ["the doctor gave no report"]
    findings = [finding for check in json.loads(report)["items"][0]["checks"] for finding in check["findings"]]
    lost = [finding for finding in findings if finding.get("code") in OF_A_HOST and finding.get("subject") in their_hosts]
    excused_codes = OF_A_VOTER | OF_CAPACITY if lost else OF_A_VOTER
    return [
        finding["what"]
        for finding in findings
        if finding["grade"] == "stop" and finding not in lost and finding.get("code") not in excused_codes
    ]


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        return {"hosts_of_silent_controllers": hosts_of_silent_controllers, "stops_beside_voters": stops_beside_voters}
