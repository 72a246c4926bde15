"""A filter that reads the doctor's report."""

import json
from collections.abc import Callable

# A controller's machine is often a hypervisor too. These findings follow from the loss of one machine.
OF_A_LOST_MACHINE = frozenset(
    ["too_few_voters", "silent", "off", "fenced", "minimum_healthy", "no_room", "no_target", "low_tolerance"]
)


def stops_beside_voters(report: str) -> list[str]:
    """Returns what fails the doctor, apart from silent controllers and what follows from a lost machine."""
    if not report:
        return ["the doctor gave no report"]
    checks = json.loads(report)["items"][0]["checks"]
    return [
        finding["what"]
        for check in checks
        if check["name"] != "controllers"
        for finding in check["findings"]
        if finding["grade"] == "stop" and finding.get("code") not in OF_A_LOST_MACHINE
    ]


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        return {"stops_beside_voters": stops_beside_voters}
