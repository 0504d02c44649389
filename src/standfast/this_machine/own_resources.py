"""Which resources of a cluster.conf name this machine's own configuration, for the warnings of the check."""

import os
from collections.abc import Collection, Mapping, Sequence

from standfast.conf.model import Arguments
from standfast.conf.resource_manager import normalize_address
from standfast.conf.syntax.document import Element
from standfast.linux.programs import query_program
from standfast.this_machine import own_configuration
from standfast.this_machine.parameter_rules import find_invalid_values

IP_S_MAX = 5.0  # longest run of `ip`


def find_host_resource_conflicts(
    of_rm: Sequence[Element], primary_addresses: Collection[str], path: str, prefix: str
) -> Mapping[tuple[str, Arguments], str]:
    """Return, by type and attributes of a resource, what it would take from this machine. `path` locates programs."""
    found = {}
    mounts: dict[str, str] = {}
    for element in of_rm:
        kind, text = element.name.lower(), ""
        if kind not in {"ip", "fs", "bind-mount", "lvm", "route"}:
            continue
        values = {name: value.strip() for name, value in element.attributes}
        if kind == "ip":
            address = normalize_address(values.get("address", ""))
            if address in primary_addresses and not own_configuration.is_added_address(address, prefix):
                text = f"{address} is a primary address of this node"
        elif find_invalid_values(kind, values):
            continue
        elif kind == "lvm":
            if devices := own_configuration.list_volumes_used_by_host(
                values["vg_name"], values.get("lv_name", ""), prefix
            ):
                text = f"this node itself uses {devices[0]}"
        elif kind == "route":
            if _has_non_cluster_route(values, path, prefix):
                text = f"this node has the route to {values['destination']}, and no record that the cluster added it"
        else:
            mounts = mounts or own_configuration.list_boot_mounts(prefix)
            if (point := os.path.normpath(values["mountpoint"])) in mounts:
                text = f"{mounts[point]} mounts {point} on this node"
        if text:
            found[element.name, element.attributes] = text
    return found


def _has_non_cluster_route(values: Mapping[str, str], path: str, prefix: str) -> bool:
    family, words = own_configuration.build_route_arguments(values)
    if os.access(own_configuration.locate_route_marker(words, prefix), os.F_OK):
        return False
    shown = query_program(
        ("ip", family, "route", "show", "exact", *words), timeout_s=IP_S_MAX, env={"PATH": path}
    )
    return bool(shown and shown.strip())
