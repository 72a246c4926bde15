"""Filters that turn inventory variables into a site file and into configuration files."""

import ipaddress
import json
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Any

Values = Mapping[str, Any]

BMC_KEYS = ("driver", "address", "network", "user", "password", "options", "secrets", "bind_identity")
HOST_KEYS = ("health", "reserved", "compute_name", "vouch")
# The rules of a segment that 'segment recovery' sets, and a site file does not hold.
SWITCHES = (
    "stay_in_segment",
    "restart_stalled_instances",
    "restart_instances_in_error_state",
    "own_restart_attempts",
    "check_all_instances",
    "release_file_locks",
)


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


def pings(inventory_name: str, variables: Values) -> list[str]:
    wanted = variables.get("quorumfence_ping", variables.get("ansible_host", inventory_name))
    return [wanted] if isinstance(wanted, str) else list(wanted or [])


def is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text.strip("[]"))
    except ValueError:
        return False
    return True


def probe_names(hypervisors: Sequence[str], hostvars: Mapping[str, Values]) -> list[str]:
    """Returns the probes that are names, and must be resolved so that no fence depends on DNS."""
    return sorted({ping for name in hypervisors for ping in pings(name, hostvars[name]) if not is_address(ping)})


def resolved_here(name: str) -> list[str]:
    try:
        return [str(entry[4][0]) for entry in socket.getaddrinfo(name, None)]
    except OSError:
        return []


def best_address(candidates: Sequence[str]) -> str | None:
    """Chooses the same address in every run, whatever order DNS answers in."""
    addresses = [ipaddress.ip_address(text) for text in candidates]
    # Debian resolves a machine's own name to 127.0.1.1. Such a probe would always answer, and so prevent every fence.
    usable = [address for address in addresses if not address.is_loopback and not address.is_link_local]
    return str(min(usable, key=lambda address: (address.version, address.packed))) if usable else None


def probe_addresses(names: Sequence[str], answers: Sequence[str]) -> dict[str, str]:
    """Returns an address for each name. The answers are the controllers', as lines NAME ADDRESS."""
    candidates: dict[str, list[str]] = {}
    for answer in answers:
        name, address = answer.split()
        candidates.setdefault(name, []).append(address)
    chosen = {}
    for name in names:
        best = best_address(candidates.get(name, [])) or best_address(resolved_here(name))
        if best is None:
            raise ValueError(f"the name {name} leads to no address that could be pinged; set quorumfence_ping to the host's addresses")
        chosen[name] = best
    return chosen


def host(inventory_name: str, variables: Values, secrets: Secrets, addresses: Mapping[str, str], enrolled: Values) -> dict[str, Any]:
    name = str(variables.get("quorumfence_host_name", inventory_name)).lower()
    return {
        "name": name,
        "segment": variables.get("quorumfence_segment", enrolled.get(name) or "default"),
        "ping": list(dict.fromkeys(addresses.get(ping, ping) for ping in pings(inventory_name, variables))),
        **given(variables, "quorumfence_", HOST_KEYS),
        "fencing": devices(name, variables, secrets),
    }


def named(entries: Values) -> list[dict[str, Any]]:
    return [{"name": name, **(values or {})} for name, values in entries.items()]


def without_switches(segment: Values) -> dict[str, Any]:
    rules = {name: value for name, value in (segment.get("rules") or {}).items() if name not in SWITCHES}
    others = {key: value for key, value in segment.items() if key != "rules"}
    return {**others, "rules": rules} if rules else others


def switch_arguments(segments: Values) -> list[list[str]]:
    """Returns the arguments of 'segment recovery' for each segment whose rules have a switch."""
    commands = []
    for name, segment in segments.items():
        rules = (segment or {}).get("rules") or {}
        options = [f"--{rule.replace('_', '-')}={str(value).lower()}" for rule, value in rules.items() if rule in SWITCHES]
        if options:
            commands.append([name, *options])
    return commands


def site(
    hypervisors: Sequence[str],
    hostvars: Mapping[str, Values],
    *,
    settings: Values,
    locations: Values,
    segments: Values,
    notifications: Values,
    instances: str,
    addresses: Mapping[str, str] | None = None,
    known: Values | None = None,
) -> dict[str, Any]:
    """Returns the site file and its secrets. Segments that hosts name are declared too.

    `known` has the cluster's segments and hosts. A host keeps its segment, and a segment its kind of instances, unless
    the inventory says otherwise.
    """
    secrets = Secrets()
    enrolled = {one["name"]: one["segment"] for one in (known or {}).get("hosts", [])}
    hosts = [host(name, hostvars[name], secrets, addresses or {}, enrolled) for name in hypervisors]
    shared = {one["name"] for one in (known or {}).get("segments", []) if one["instances"] == "nova-shared-disks"}

    def usual(name: str) -> dict[str, str]:
        return {"instances": "nova-shared-disks" if name in shared else instances} if instances else {}

    names = dict.fromkeys([*segments, *(one["segment"] for one in hosts)])
    targets = [secrets.replace(f"notifications/{one['name']}", one, ["secret", "secret_url"]) for one in named(notifications)]
    document = {
        "settings": dict(settings),
        "locations": named(locations),
        "segments": [{"name": name, **usual(name), **without_switches(segments.get(name) or {})} for name in names],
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
        return {
            "probe_names": probe_names,
            "probe_addresses": probe_addresses,
            "site": site,
            "switch_arguments": switch_arguments,
            "to_toml": to_toml,
        }
