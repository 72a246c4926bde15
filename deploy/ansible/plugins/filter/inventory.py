"""Filters that turn inventory variables into a site file and into configuration files."""

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

Values = Mapping[str, Any]

BMC_KEYS = ("driver", "address", "network", "user", "password", "options", "secrets", "bind_identity")
HOST_KEYS = ("health", "reserved", "compute_name", "vouch")


class Secrets:
    """Collects secrets, and hands out the references that stand for them in the site file."""

    def __init__(self) -> None:
        self.values: dict[str, str] = {}

    def refer(self, name: str, value: object) -> dict[str, str]:
        # YAML has turned 0123 into 83 by now, and a wrong password can lock a BMC's account.
        if not isinstance(value, str) or not value:
            raise ValueError(f"the secret {name} is empty or not text; put quotes around it")
        self.values[name] = value
        return {"secret": name}

    def replace(self, prefix: str, values: Values, keys: Sequence[str]) -> dict[str, Any]:
        return {key: self.refer(f"{prefix}/{key}", value) if key in keys else value for key, value in values.items()}


def given(variables: Values, prefix: str, keys: Sequence[str]) -> dict[str, Any]:
    found = {key: variables.get(prefix + key) for key in keys}
    return {key: value for key, value in found.items() if value is not None and value != ""}


def devices(name: str, variables: Values, secrets: Secrets) -> list[dict[str, Any]]:
    bmc = given(variables, "quorumfence_bmc_", BMC_KEYS)
    more = variables.get("quorumfence_fencing")
    if (bmc or more is None) and not {"user", "password"} <= bmc.keys():
        raise ValueError(
            f"{name} needs quorumfence_bmc_user and quorumfence_bmc_password; without a BMC, set only quorumfence_fencing"
        )
    result = []
    for number, device in enumerate(([bmc] if bmc else []) + list(more or []), start=1):
        entry = secrets.replace(f"{name}/{number}", device, ["password"])
        if "secrets" in entry:
            entry["secrets"] = secrets.replace(f"{name}/{number}", device["secrets"], list(device["secrets"]))
        result.append(entry)
    return result


def host(inventory_name: str, variables: Values, secrets: Secrets) -> dict[str, Any]:
    name = str(variables.get("quorumfence_host_name", inventory_name)).lower()
    return {
        "name": name,
        "segment": variables.get("quorumfence_segment", "default"),
        "ping": variables.get("quorumfence_ping", [variables.get("ansible_host", inventory_name)]),
        **given(variables, "quorumfence_", HOST_KEYS),
        "fencing": devices(name, variables, secrets),
    }


def named(entries: Values) -> list[dict[str, Any]]:
    return [{"name": name, **(values or {})} for name, values in entries.items()]


def site(
    hypervisors: Sequence[str],
    hostvars: Mapping[str, Values],
    *,
    settings: Values,
    locations: Values,
    segments: Values,
    notifications: Values,
    instances: str,
) -> dict[str, Any]:
    """Returns the site file and its secrets. Segments that hosts name are declared too."""
    secrets = Secrets()
    hosts = [host(name, hostvars[name], secrets) for name in hypervisors]
    usual = {"instances": instances} if instances else {}
    names = dict.fromkeys([*segments, *(one["segment"] for one in hosts)])
    targets = [secrets.replace(f"notifications/{one['name']}", one, ["secret", "secret_url"]) for one in named(notifications)]
    document = {
        "settings": dict(settings),
        "locations": named(locations),
        "segments": [{"name": name, **usual, **(segments.get(name) or {})} for name in names],
        "hosts": hosts,
        "notifications": targets,
    }
    return {"site": document, "secrets": secrets.values}


def toml_value(value: object) -> str:
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{key} = {toml_value(inner)}" for key, inner in value.items()) + " }"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(toml_value(inner) for inner in value) + "]"
    # JSON's strings, numbers and booleans are TOML's too.
    return json.dumps(value, ensure_ascii=False)


def to_toml(keys: Values) -> str:
    """Returns a configuration file with these keys."""
    return "".join(f"{key} = {toml_value(value)}\n" for key, value in sorted(keys.items()))


class FilterModule:
    """The class that Ansible looks for."""

    def filters(self) -> dict[str, Callable[..., object]]:
        return {"site": site, "to_toml": to_toml}
