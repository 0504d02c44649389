"""Finds out the present state of the nodes: from their own answers, the server's connections and the fence devices."""

import asyncio
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from standfast.boot.cluster_conf_nodes import is_conf_edited, read_configuration
from standfast.boot.connections import read_connection
from standfast.boot.power import query_node_power
from standfast.boot.running_nodes import NodeAnswer, is_admitted, query_node_status
from standfast.boot.server.boot_overview import NodeObservation, SiteObservation
from standfast.boot.server_programs import PORT, is_listening
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import is_boot_in_progress, read_boots
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.errors import ConfError


def observe_site(paths: BootPaths, site: Site, limit_s: float) -> SiteObservation:
    """Query all nodes in parallel for up to `limit_s`, then the power of the silent ones for half as long.

    Nothing is changed or switched. Raises OSError.
    """
    is_serving = is_listening((site.address, PORT))  # otherwise the connection records are outdated

    def observe_node(node: BootNode) -> NodeObservation:
        boots = read_boots(paths, node.name)
        is_connected, changed_at = read_connection(paths, node.name) if is_serving else (False, 0.0)
        is_booting = is_boot_in_progress(boots, time.time())  # a query would slow it down
        answer = NodeAnswer() if is_booting else query_node_status(paths, node, limit_s)
        return NodeObservation(
            boots=boots,
            is_admitted=is_admitted(paths, node),
            is_connected=is_connected,
            disconnected_at=0.0 if is_connected else changed_at,
            image=answer.image,
            status=answer.status,
            refuses_ssh=answer.refuses_ssh,
        )

    with ThreadPoolExecutor(len(site.nodes) or 1) as pool:
        nodes = dict(zip((node.name for node in site.nodes), pool.map(observe_node, site.nodes), strict=True))
    cluster = load_stored_cluster(paths)
    silent = [name for name, node in nodes.items() if node.is_admitted and node.image is None]
    return SiteObservation(
        nodes=nodes,
        cluster=cluster,
        is_conf_edited=is_conf_edited(paths),
        power=query_power(paths, cluster, silent, limit_s / 2),
        now=time.time(),
    )


def load_stored_cluster(paths: BootPaths) -> Cluster | None:
    """Return the boot server's cluster.conf, or None if it is missing or invalid. Raises OSError."""
    try:
        return load(paths.cluster_conf, read_configuration(paths).encode()).cluster
    except ConfError:
        return None


def query_power(
    paths: BootPaths, cluster: Cluster | None, names: Sequence[str], limit_s: float
) -> dict[str, bool]:
    """Return whether each of these nodes is powered on, by lower-case name. Those without an answer are left out."""
    wanted = {name.lower() for name in names}
    nodes = [node for node in cluster.nodes if node.name.lower() in wanted] if cluster else []
    if not nodes:
        return {}
    answers = asyncio.run(query_node_power(paths, nodes, limit_s))
    return {name.lower(): is_on for name, is_on in answers.items() if is_on is not None}
