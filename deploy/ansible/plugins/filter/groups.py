"""A filter that checks the inventory's groups."""

import difflib
from collections.abc import Callable, Mapping, Sequence

REQUIRED = ("quorumfence_controllers", "quorumfence_hypervisors")


def group_problems(groups: Mapping[str, Sequence[str]]) -> list[str]:
    """Returns a message for each required group that has no machine."""
    others = [name for name in groups if name not in REQUIRED]
    problems = []
    for name in REQUIRED:
        if groups.get(name):
            continue
        similar = difflib.get_close_matches(name, others, n=1, cutoff=0.8)
        advice = f"Is {similar[0]} a misspelling of it?" if similar else "Add them to the inventory."
        problems.append(f"The group {name} has no machines. {advice}")
    return problems


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        return {"group_problems": group_problems}
