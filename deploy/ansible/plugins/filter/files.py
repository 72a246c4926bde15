"""Filters for the files that variables name on the machine that runs Ansible."""

import os
import re
from collections.abc import Callable, Mapping
from typing import Any


def local_path(path: str) -> str:
    """Returns a path as a shell would read it. Ansible would look for a relative one inside the collection."""
    return os.path.abspath(os.path.expanduser(path))


def ca_file(clouds: Mapping[str, Any], name: str) -> str:
    """Returns the CA file that a cloud of a clouds.yaml names, or an empty string."""
    entries = clouds.get("clouds") or {}
    if not name and len(entries) == 1:
        name = next(iter(entries))
    entry = entries.get(name) or {}
    # 'verify' is either a switch or a path.
    paths = [entry.get("cacert"), entry.get("verify")]
    return next((path for path in paths if isinstance(path, str) and path), "")


def with_ca_file(text: str, old: str, new: str) -> str:
    """Returns a clouds.yaml with another CA file. It edits the text, because parsing would turn a password 0123 into 83."""
    key = r"""(\b(?:cacert|verify)["']?\s*:\s*["']?)"""
    return re.sub(key + re.escape(old), lambda found: found.group(1) + new, text)


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        return {"local_path": local_path, "ca_file": ca_file, "with_ca_file": with_ca_file}
