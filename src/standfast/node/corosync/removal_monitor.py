"""Stops a removed node that got no node list at startup, before it fences the remaining nodes.

Those nodes may have been booting or unreachable then. Their corosync ignores a removed node, so it never sees them join.
Source: docs/dev/decisions/node-list-at-startup.md.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from standfast.cluster.replication.replica import Session
from standfast.conf.model import Cluster, ClusterNode
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.engine.corosync.corosync_settings import list_joined_nodes
from standfast.errors import RefusedError, StandfastError
from standfast.ids import NodeId
from standfast.node.corosync.node_list_sharing import check_node_is_listed
from standfast.node.corosync.partial_split import query_peer_node_lists

POLL_S = 0.5
CALL_S_MAX = 5.0


class RemovalMonitor:
    """Requests the node list from the victims of startup fencing, for as long as there are any."""

    def __init__(
        self, get_session: Callable[[], Session], config_path: str, refuse: Callable[[str], None]
    ) -> None:
        """`config_path` names cluster.conf in messages. `refuse` receives the reason why the daemon must exit."""
        self._get_session = get_session
        self._config_path = config_path
        self._refuse = refuse
        self._has_victims = asyncio.Event()

    def handle_state_change(self) -> None:
        """Start or stop polling."""
        if _list_unseen_victims(self._get_session()):
            self._has_victims.set()
        else:
            self._has_victims.clear()

    async def run(self) -> None:
        """Poll until cancelled, or until a newer node list omits this node."""
        try:
            while await self._has_victims.wait():
                await self._check_node_lists()
                await asyncio.sleep(POLL_S)
        except RefusedError as refusal:
            self._refuse(str(refusal))

    async def _check_node_lists(self) -> None:
        """Raise RefusedError if a victim runs a newer configuration without this node."""
        session = self._get_session()
        query = partial(
            query_peer_node_lists, session.config, self._config_path, _list_unseen_victims(session)
        )
        try:
            newest = (await call_in_thread_with_timeout(query, CALL_S_MAX)).newest
        except StandfastError, OSError, RuntimeError:  # unresolved name, missing key, timeout, or no thread
            return
        if newest is not None and newest.version > self._get_session().config.config_version:
            check_node_is_listed(newest, session.me.nodeid, session.me.name)


def refuse_removed_node(cluster: Cluster, config_path: str, me: ClusterNode) -> None:
    """Raise RefusedError if the running corosync is alone, and a peer runs a newer configuration without this node.

    With a peer in the ring, nothing is asked: that peer fences this node if its daemon is late.
    """
    others = {node.nodeid for node in cluster.nodes} - {me.nodeid}
    try:
        if not others or list_joined_nodes(others):
            return
        newest = query_peer_node_lists(cluster, config_path, others).newest
    except CorosyncError, StandfastError, OSError:  # the daemon's RemovalMonitor asks again
        return
    if newest is not None and newest.version > cluster.config_version:
        check_node_is_listed(newest, me.nodeid, me.name)


def _list_unseen_victims(session: Session) -> set[NodeId]:
    """Return the victims that have never been members and are not joining."""
    if session.state is None or session.view is None:
        return set()
    unseen = {victim.nodeid for victim in session.state.fence.victims if victim.incarnation is None}
    return unseen.difference(session.view.members)
