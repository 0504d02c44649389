"""Reads and replaces the node addresses in a corosync.conf that Standfast rendered."""

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address

from standfast.conf.host_names import list_link_names
from standfast.conf.model import Cluster
from standfast.ids import NodeId

NODE_BLOCK = re.compile(r"^ +node \{\n(.*?)^ +\}\n", re.MULTILINE | re.DOTALL)
_PAIR = re.compile(r"^ +(\w+): (.*)$", re.MULTILINE)
_RING = re.compile(r"ring(\d)_addr")


def parse_node_addresses(text: str) -> dict[NodeId, tuple[str, ...]]:
    """Return the addresses of the nodes in a corosync.conf, link 0 first."""
    found = {}
    for block in NODE_BLOCK.findall(text):
        pairs = dict(_PAIR.findall(block))
        links = sorted((key, value) for key, value in pairs.items() if _RING.fullmatch(key))
        found[NodeId(int(pairs["nodeid"]))] = tuple(value for _, value in links)
    return found


def find_rendered_addresses(text: str, cluster: Cluster) -> dict[str, str]:
    """Return the address that each link name of `cluster` had when this corosync.conf was rendered.

    The file records only the nodes' own names, so others are matched only if it was rendered from the same version.
    """
    header = "# Written by Standfast from version "
    if not text.startswith(header) or f" cluster_name: {cluster.name}\n" not in text:
        return {}
    is_current = text.startswith(f"{header}{cluster.config_version} ")
    blocks = {
        pairs.get("name"): pairs for pairs in (dict(_PAIR.findall(b)) for b in NODE_BLOCK.findall(text))
    }
    found = {}
    for node in cluster.nodes:
        for link, name in enumerate(list_link_names(node)):
            with suppress(KeyError, ValueError):
                if is_current or name == node.name:
                    found[name] = str(ip_address(blocks[node.name][f"ring{link}_addr"]))
    return found


def replace_node_addresses(text: str, running: Mapping[int, Mapping[int, str]]) -> str:
    """Return a corosync.conf with the addresses that corosync really uses, by node id and link."""

    def block(found: re.Match[str]) -> str:
        nodeid = int(dict(_PAIR.findall(found[1]))["nodeid"])
        said = found[0]
        for link, address in running.get(nodeid, {}).items():
            said = re.sub(rf"(?m)^( +ring{link}_addr: ).*$", rf"\g<1>{address}", said)
        return said

    return NODE_BLOCK.sub(block, text)
