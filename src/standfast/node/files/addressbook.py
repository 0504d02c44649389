"""Keeps the daemon's addresses of nodes, fence devices and the quorum device up to date, in the background."""

import asyncio
import threading
from collections.abc import Mapping
from contextlib import suppress

from standfast.conf.host_names import list_host_names, list_link_names
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.node.files.name_resolver import SLOW_WAIT_S, Resolution, get_resolver
from standfast.node.files.qdevice_hosts import update_qdevice_hosts
from standfast.wire.health import WarningFields

REFRESH_S = 60.0
NAMES_SHOWN_MAX = 3


class NodeAddressCache:
    """Resolves the names of the active configuration every minute, without blocking the event loop."""

    def __init__(self, prefix: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._prefix = prefix
        self._resolver = get_resolver(prefix)
        self._cluster: Cluster | None = None
        self._names: tuple[str, ...] = ()
        self._resolved: Mapping[str, Resolution] = {}

    @property
    def known(self) -> dict[NodeId, tuple[str, ...]]:
        """The addresses of each node, one for each link whose address is known."""
        return {
            node.nodeid: tuple(a for name in list_link_names(node) for a in self._get_addresses(name)[:1])
            for node in (() if self._cluster is None else self._cluster.nodes)
        }

    @property
    def warning(self) -> WarningFields | None:
        """The warning about names that used to resolve and now do not, if any."""
        names = [name for name, result in self._resolved.items() if result.error and result.addresses]
        if not names:
            return None
        more = f" and {len(names) - NAMES_SHOWN_MAX} more" if len(names) > NAMES_SHOWN_MAX else ""
        return WarningFields(
            f"DNS no longer resolves {', '.join(names[:NAMES_SHOWN_MAX])}{more}",
            "fix DNS, or add the names to /etc/hosts",
        )

    def set_config(self, cluster: Cluster) -> None:
        """Switch to this configuration, and resolve its names at once if they have changed."""
        self._cluster = cluster
        links = (name for node in cluster.nodes for name in list_link_names(node))
        names = tuple(dict.fromkeys((*links, *list_host_names(cluster))))
        if names != self._names:
            self._names = names
            self._start_refresh(names)

    def _get_addresses(self, name: str) -> tuple[str, ...]:
        result = self._resolved.get(name)
        return self._resolver.get_last_known(name) if result is None else result.addresses

    def _start_refresh(self, names: tuple[str, ...]) -> None:
        if names is not self._names:
            return
        try:
            threading.Thread(target=self._refresh, args=(self._cluster, names), daemon=True).start()
        except RuntimeError:  # no thread is available now
            self._loop.call_later(REFRESH_S, self._start_refresh, names)

    def _refresh(self, cluster: Cluster, names: tuple[str, ...]) -> None:
        resolved: dict[str, Resolution] = {}
        links = [name for node in cluster.nodes for name in list_link_names(node)]
        with suppress(RuntimeError):  # the event loop has been closed
            # The nodes' addresses must not wait for the lookup of a device.
            for group in (links, [name for name in names if name not in links]):
                found = self._resolver.resolve(group, wait_s=SLOW_WAIT_S)
                self._loop.call_soon_threadsafe(self._store_resolved_addresses, names, found)
                resolved |= found
            if names is self._names:
                update_qdevice_hosts(self._prefix, cluster, resolved)
                self._resolver.save(names)
                self._loop.call_soon_threadsafe(self._loop.call_later, REFRESH_S, self._start_refresh, names)

    def _store_resolved_addresses(self, names: tuple[str, ...], found: Mapping[str, Resolution]) -> None:
        if names is self._names:
            merged = {**self._resolved, **found}
            self._resolved = {name: merged[name] for name in names if name in merged}
