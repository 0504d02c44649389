"""Configures, starts and monitors corosync on a lab machine."""

import asyncio

from standfast.conf.model import Cluster
from standfast.errors import StandfastError
from standfast.lab.logbook import log_exit, log_message
from standfast.lab.processes import Reaper
from standfast.node.corosync import corosync_process
from standfast.node.corosync.lossy_link import describe_obstacle_to_joining
from standfast.node.corosync.partial_split import (
    STARTUP_EXTENSION_S,
    find_partial_partition,
    query_peer_node_lists,
)
from standfast.node.files.node_paths import build_node_paths

READY_S_MAX = 15.0  # timeout for corosync to accept connections


class CorosyncProcess:
    """The corosync process of one machine, initially stopped."""

    def __init__(self, name: str, reaper: Reaper) -> None:
        self._name = name
        self._reaper = reaper
        self._end: asyncio.Future[int] | None = None

    async def start(self) -> str:
        """Configure and start corosync unless it is running, and wait until it is ready. Failures are logged.

        Return "", or the reason why the caller must retry later.
        """
        if self._end is not None and not self._end.done():
            return ""
        try:
            path = build_node_paths("").cluster_conf
            cluster = corosync_process.read_cluster(path)
            if corosync_process.CONF.exists():  # the first time, all machines of the lab start at once
                obstacle = await asyncio.to_thread(self._describe_faulty_link, cluster)
                if obstacle:
                    return f"corosync is waiting for a link: {obstacle}"
            corosync_process.write_conf(cluster, str(path), self._name, fallback=True)
            starting = corosync_process.start_corosync(output=None)
        except (StandfastError, OSError) as failure:
            log_message(f"could not start corosync: {failure}")
            return ""
        pid = starting.process.pid
        end = self._end = self._reaper.watch_exit(pid)
        end.add_done_callback(lambda done: log_exit("corosync", pid, done.result()))
        try:
            await self._wait_until_ready(starting, end)
        finally:
            starting.close()
        return ""

    def _describe_faulty_link(self, cluster: Cluster) -> str:
        """Return what `standfast node start --prepare` would wait for, or ""."""
        where = str(build_node_paths("").cluster_conf)
        (me,) = [node.nodeid for node in cluster.nodes if node.name == self._name]
        if loss := describe_obstacle_to_joining(cluster, where, me):
            return loss
        others = {node.nodeid for node in cluster.nodes} - {me}
        answers = query_peer_node_lists(cluster, where, others, extension_s=STARTUP_EXTENSION_S)
        apart = find_partial_partition(cluster, me, answers.peer_confs, answers.unreachable)
        return "" if apart is None else apart.description

    async def _wait_until_ready(
        self, starting: corosync_process.StartingCorosync, end: asyncio.Future[int]
    ) -> None:
        loop = asyncio.get_running_loop()
        said = asyncio.Event()
        loop.add_reader(starting.notify_socket, said.set)
        end.add_done_callback(lambda _: said.set())
        try:
            async with asyncio.timeout(READY_S_MAX):
                while not end.done():
                    await said.wait()
                    said.clear()
                    if starting.is_ready():
                        return
        except TimeoutError:
            log_message(f"corosync is not ready after {READY_S_MAX:.0f} s")
        finally:
            loop.remove_reader(starting.notify_socket)
