"""Queries running nodes directly, because their boot reports may have been lost or sent to another server."""

import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.boot.node_ssh import ANSWER_S_MAX, ASKED_AT_ONCE, find_quorate_member, run_on_node
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.decoding import UnreadableError, from_json
from standfast.wire.control.protocol import LINE_BYTES_MAX, Status

_QUESTION = "cat /proc/sys/kernel/random/boot_id /proc/cmdline && clustat -Q"
_IMAGE = re.compile(r"\bstandfast\.image=([0-9]{1,9})\b")


class RunningNode(Struct, frozen=True, kw_only=True):
    """A machine that is up."""

    boot_id: str
    image: int  # 0: it has not booted from a boot server
    is_member: bool  # of a cluster that has quorum


def query_node(paths: BootPaths, node: BootNode) -> RunningNode | None:
    """Return what a node runs; None where it does not answer, or has never booted."""
    if not Path(paths.machine_secrets_dir, node.name).exists():
        return None
    said = run_on_node(paths, node, (_QUESTION,), limit_s=ANSWER_S_MAX)
    if not said.is_reached or not said.output:
        return None
    image = _IMAGE.search(said.output)
    return RunningNode(
        boot_id=said.output.split()[0], image=int(image[1]) if image else 0, is_member=said.exit_code == 0
    )


def fetch_cluster_status(paths: BootPaths, site: Site) -> Status | None:
    """Return the status of the cluster; None where it has no quorum, or no node answers."""
    member = find_quorate_member(paths, site)
    if member is None:
        return None
    said = run_on_node(paths, member, ("clustat", "--json"), limit_s=ANSWER_S_MAX)
    try:
        status = from_json(said.output, Status, bytes_max=LINE_BYTES_MAX)
    except UnreadableError:
        return None
    return status if status.quorate and status.services is not None else None


def select_cluster_members(paths: BootPaths, site: Site, nodes: Sequence[BootNode]) -> list[str]:
    """Return the nodes that they or their peers report as members; a node with a hung daemon still runs services."""
    with ThreadPoolExecutor(ASKED_AT_ONCE) as pool:
        others = replace(site, nodes=tuple(node for node in site.nodes if node not in nodes))
        asked = pool.submit(fetch_cluster_status, paths, others)
        answers = list(pool.map(lambda node: query_node(paths, node), nodes))
    status = asked.result()
    online = set() if status is None else {one.name.lower() for one in status.nodes if one.online}
    return [
        node.name
        for node, said in zip(nodes, answers, strict=True)
        if node.name.lower() in online or (said is not None and said.is_member)
    ]
