"""Verifies against corosync's cmap that it has loaded a configuration.

corosync-cfgtool -R reports success even if a node kept its old settings, so each node checks its own cmap.

Source: cmap_keys(7).
"""

import re
from collections.abc import Mapping
from ipaddress import ip_address

from msgspec import Struct

from standfast.conf.corosync.corosync_conf import get_settings_digest
from standfast.conf.corosync.node_addresses import Addresses
from standfast.conf.corosync.timers import tune_timers
from standfast.conf.model import Cluster

Value = str | int | None  # None: the key is not there

TOKEN_KEY = "runtime.config.totem.token"
DIGEST_KEY = "standfast.settings"
REFUSAL_KEY = "config.reload_error_message"

_ADDRESS = re.compile(r"ring\d_addr")


def build_expected_cmap(cluster: Cluster, addresses: Addresses) -> dict[str, Value]:
    """Return the cmap keys and values that this configuration determines.

    Settings that corosync does not report verbatim (links, logging) are covered by the digest key instead.
    """
    cluster = tune_timers(cluster)
    totem = cluster.messaging.totem
    timers = (
        ("join", totem.join_ms),
        ("fail_recv_const", totem.fail_recv_const),
        ("consensus", totem.consensus_ms),
    )
    wanted: dict[str, Value] = {f"totem.{name}": value for name, value in (*timers, *totem.settings)}
    wanted.pop("totem.knet_mtu", None)  # the daemon lowers it while a path drops large packets
    if totem.token_coefficient_ms == 0 or len(cluster.nodes) <= 2:
        wanted[TOKEN_KEY] = cluster.token_ms
    links = max((len(node.altnames) for node in cluster.nodes), default=0) + 1
    for place, node in enumerate(cluster.nodes):
        prefix = f"nodelist.node.{place}"
        wanted[f"{prefix}.nodeid"] = node.nodeid
        wanted[f"{prefix}.name"] = node.name
        wanted[f"{prefix}.quorum_votes"] = node.votes
        given = addresses[node.nodeid]
        for link in range(links + 1):
            address = str(ip_address(given[link])) if link < len(given) else None
            wanted[f"{prefix}.ring{link}_addr"] = address
    wanted[f"nodelist.node.{len(cluster.nodes)}.nodeid"] = None
    return wanted


def build_expected_digest_key(text: str) -> dict[str, Value]:
    """Return the cmap key and value that show that corosync has loaded this rendered corosync.conf."""
    return {DIGEST_KEY: get_settings_digest(text)}


def list_cmap_mismatches(wanted: Mapping[str, Value], found: Mapping[str, str | int]) -> tuple[str, ...]:
    """Describe each cmap key that does not have the expected value."""
    return tuple(
        "corosync.conf was not reloaded"
        if key == DIGEST_KEY
        else f"{key} is {_format_value(found.get(key))} instead of {_format_value(value)}"
        for key, value in wanted.items()
        if _normalize_value(found.get(key)) != _normalize_value(value)
    )


class AddressChange(Struct, frozen=True):
    """A node whose name resolves to an address other than the one that corosync is using."""

    name: str
    now: str
    before: str


def find_address_change(wanted: Mapping[str, Value], found: Mapping[str, str | int]) -> AddressChange | None:
    """Return the first node whose address changed. corosync rejects the whole reload in that case."""
    for key, now in wanted.items():
        place, _, name = key.rpartition(".")
        if not _ADDRESS.fullmatch(name) or now is None or found.get(key) in (None, now):
            continue
        if found.get(f"{place}.nodeid") == wanted[f"{place}.nodeid"]:
            return AddressChange(str(wanted[f"{place}.name"]), str(now), str(found[key]))
    return None


def _normalize_value(value: Value) -> str | None:
    return None if value is None else str(value)


def _format_value(value: Value) -> str:
    return "absent" if value is None else str(value)
