"""Finds the TCP ports on which this node's servers listen, and samples their accept queues.

A sample is one kernel query for each network namespace. Connections and processes are read only while clients wait,
and when a server's ports may have changed. All of this blocks, so it runs in a thread.

Source: proc_pid_stat(5), proc_pid_io(5).
"""

import os
import socket
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import cached_property
from math import ceil
from pathlib import Path

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.linux import tcp_sockets
from standfast.linux.process_table import read_proc_file, read_start_time, scan_other_processes
from standfast.linux.tcp_sockets import TcpSocket
from standfast.linux.thread_waits import list_thread_waits
from standfast.node.services.accept_queue import (
    AcceptQueue,
    QueueLimits,
    QueueVerdict,
    Work,
    combine_verdicts,
)
from standfast.node.services.process_exit_watch import RecordedProcess, read_pid_file

ELAPSED_S_MAX = 3.0  # counted between two samples, because the server may have been paused with the daemon
SEARCH_S_MAX = 60.0  # between two searches for a server's ports; a new server is searched more often

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_Port = tuple[int, bytes, int]  # network namespace, address and number


class WatchedServer(Struct, frozen=True, kw_only=True):
    """A running resource whose ports are watched."""

    service: ServiceName
    resource: str  # TYPE:NAME
    pid_file: str
    start_s: float  # changes whenever a resource of the service is started
    limits: QueueLimits = QueueLimits()
    has_probe: bool = False  # its monitor sends a request, and so decides whether it hangs


class PortFinding(Struct, frozen=True, kw_only=True):
    """The verdict on a server, and the port that shows it. `port` is 0 if it listens on none."""

    process: RecordedProcess
    running_s: float
    verdict: QueueVerdict = QueueVerdict.SERVING
    port: int = 0
    has_accepted: bool = False  # on that port
    is_backlogged: bool = False  # on any port; see AcceptQueue


class _Sample:
    """What the kernel says at one moment. Each part is read on first use. Raises OSError."""

    def __init__(self, stack: ExitStack, elapsed_s: float) -> None:
        self.now_s = time.clock_gettime(time.CLOCK_BOOTTIME)
        self.elapsed_s = elapsed_s
        self._stack = stack
        self._tables: dict[int, socket.socket] = {}
        self._listeners: dict[int, dict[int, TcpSocket]] = {}

    def index_listeners(self, namespace: int, pid: int) -> dict[int, TcpSocket]:
        """Return the listening sockets of a namespace by inode. `pid` is a process that was last seen in it."""
        if namespace not in self._listeners:
            if tcp_sockets.read_network_namespace(pid) != namespace:
                return {}
            table = self._tables[namespace] = self._stack.enter_context(tcp_sockets.open_socket_table(pid))
            self._listeners[namespace] = {found.inode: found for found in tcp_sockets.list_listeners(table)}
        return self._listeners[namespace]

    def list_connections(self, port: _Port) -> list[TcpSocket]:
        """Return the connections of a port that `index_listeners` has found."""
        namespace, address, number = port
        return tcp_sockets.list_connections(self._tables[namespace], address, number)

    def list_process_tree(self, root: int) -> list[int]:
        """Return a process and its descendants."""
        found = [root]
        for pid in found:  # the list grows
            found += (child for child in self._children.get(pid, ()) if child != root)
        return found

    @cached_property
    def _children(self) -> dict[int, list[int]]:
        children: dict[int, list[int]] = {}
        for stat in scan_other_processes():
            children.setdefault(stat.parent, []).append(stat.pid)
        return children


class _ServerRun:
    """The ports of one main process and its descendants."""

    def __init__(self, process: RecordedProcess) -> None:
        self.process = process
        self.search_at_s = 0.0
        self._began_s = int(process[1]) / _TICKS_PER_S
        self._namespaces: dict[int, int] = {}  # a process in each
        self._inodes: dict[int, set[int]] = {}  # of its listeners, by namespace
        self._queues: dict[_Port, AcceptQueue] = {}

    def search_ports(self, sample: _Sample) -> None:
        """Find the listeners, and schedule the next search. Those of different servers coincide."""
        self._namespaces, self._inodes = {}, {}
        for pid in sample.list_process_tree(self.process[0]):
            with suppress(FileNotFoundError, ProcessLookupError):
                namespace = tcp_sockets.read_network_namespace(pid)
                listeners = sample.index_listeners(namespace, pid)
                if inodes := listeners and tcp_sockets.list_socket_inodes(pid) & listeners.keys():
                    self._namespaces.setdefault(namespace, pid)
                    self._inodes.setdefault(namespace, set()).update(inodes)
        self._queues = {
            port: self._queues.get(port) or AcceptQueue() for port in self._measure_queues(sample)
        }
        running_s = sample.now_s - self._began_s
        for port, queue in self._queues.items():
            if not queue.has_accepted and running_s < QueueLimits().startup_s:
                queue.record_history(sample.list_connections(port), running_s)
        if running_s < QueueLimits().startup_s:
            self.search_at_s = sample.now_s + running_s / (4 if self._queues else 16)
        else:
            self.search_at_s = ceil(sample.now_s / SEARCH_S_MAX) * SEARCH_S_MAX

    def has_lost_port(self, sample: _Sample) -> bool:
        """Return True if a listener has been closed, or its namespace can no longer be entered."""
        try:
            return any(
                not inodes <= sample.index_listeners(namespace, self._namespaces[namespace]).keys()
                for namespace, inodes in self._inodes.items()
            )
        except FileNotFoundError, ProcessLookupError:
            return True

    def judge_ports(self, sample: _Sample, limits: QueueLimits) -> PortFinding:
        """Sample each accept queue, and return the verdict on the server."""
        running_s = sample.now_s - self._began_s
        for port, length in self._measure_queues(sample).items():
            queue = self._queues[port]
            if not queue.needs_connections(length):
                queue.record_length(length, sample.elapsed_s)
                continue
            connections = sample.list_connections(port)
            if not queue.has_accepted:
                queue.record_history(connections, running_s)
            queue.record_connections(
                length,
                connections,
                lambda: _measure_work(sample.list_process_tree(self.process[0])),
                sample.elapsed_s,
                may_be_starting=running_s < limits.startup_s,
            )
        verdicts = {port: queue.judge(limits) for port, queue in self._queues.items()}
        verdict = combine_verdicts(verdicts.values())
        ports = ((self._queues[port].has_accepted, port[2]) for port in verdicts if verdicts[port] is verdict)
        has_accepted, number = max(ports, default=(False, 0))
        return PortFinding(
            process=self.process,
            running_s=running_s,
            verdict=verdict,
            port=number,
            has_accepted=has_accepted,
            is_backlogged=any(queue.is_backlogged for queue in self._queues.values()),
        )

    @property
    def has_waiting_clients(self) -> bool:
        """Whether a queue was not empty in the last sample."""
        return any(queue.length for queue in self._queues.values())

    def _measure_queues(self, sample: _Sample) -> dict[_Port, int]:
        """Return the number of waiting connections by port. Several listeners share a port with SO_REUSEPORT."""
        lengths: dict[_Port, int] = {}
        for namespace, inodes in self._inodes.items():
            listeners = sample.index_listeners(namespace, self._namespaces[namespace])
            for listener in (listeners[inode] for inode in inodes):
                port = namespace, listener.address, listener.port
                lengths[port] = lengths.get(port, 0) + listener.queued
        return lengths


class PortWatch:
    """Samples the servers that it is given. Only one thread at a time may use it."""

    def __init__(self) -> None:
        self._runs: dict[str, tuple[float, _ServerRun]] = {}  # by PID file, with the server's `start_s`
        self._sampled_s = 0.0

    @property
    def has_waiting_clients(self) -> bool:
        """Whether any queue was not empty in the last sample."""
        return any(run.has_waiting_clients for _, run in self._runs.values())

    def sample_servers(self, servers: Sequence[WatchedServer]) -> dict[WatchedServer, PortFinding]:
        """Return a finding for each server that has a main process and can be inspected. Forget all other servers."""
        now_s = time.monotonic()
        elapsed_s, self._sampled_s = min(ELAPSED_S_MAX, now_s - self._sampled_s), now_s
        earlier, self._runs = self._runs, {}
        findings = {}
        with ExitStack() as stack:
            sample = _Sample(stack, elapsed_s)
            for server in servers:
                start_s, last_run = earlier.get(server.pid_file, (0.0, None))
                with suppress(OSError):
                    if run := _update_run(server, start_s, last_run, sample):
                        findings[server] = run.judge_ports(sample, server.limits)
                        self._runs[server.pid_file] = server.start_s, run
        return findings


def _update_run(
    server: WatchedServer, start_s: float, run: _ServerRun | None, sample: _Sample
) -> _ServerRun | None:
    """Return the current run of a server, with its current ports. `run` is that of the last sample."""
    if run and start_s == server.start_s and sample.now_s < run.search_at_s and not run.has_lost_port(sample):
        return run
    process = next(read_pid_file(Path(server.pid_file)), None)
    if process is None or read_start_time(process[0]) != process[1]:
        return None
    if run is None or run.process != process:
        run = _ServerRun(process)
    run.search_ports(sample)
    return run


def _measure_work(pids: Collection[int]) -> Work:
    """Return what processes have used, including the children that they have reaped, and what they wait for."""
    ticks = sum(
        int(field) for text in _read_each(pids, "stat") for field in text.rpartition(b")")[2].split()[11:15]
    )
    lines = (line for text in _read_each(pids, "io") for line in text.splitlines())
    io_bytes = sum(int(line.split()[1]) for line in lines if line.startswith((b"rchar", b"wchar")))
    return Work(ticks / _TICKS_PER_S, io_bytes, frozenset(list_thread_waits(pids)))


def _read_each(pids: Collection[int], name: str) -> Iterator[bytes]:
    for pid in pids:
        with suppress(OSError):
            yield read_proc_file(pid, name)
