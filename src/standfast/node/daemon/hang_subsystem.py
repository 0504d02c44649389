"""Notices hung servers among the resources whose monitors send no request: processes, units and containers.

A hang is reported as the resource's state. One that lasts makes its monitor fail, so the usual recovery follows.
A server whose monitor does send a request is watched only for its connection limit, at which that request must wait.
Source: docs/dev/decisions/endpoints.md.
"""

import asyncio
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from shlex import quote
from typing import override

from standfast.alerting.problem_builder import shorten_service_name
from standfast.cluster.modes import is_managed
from standfast.cluster.state import ClusterState
from standfast.conf.agent_traits import Trait, has_trait, select_builtin_types
from standfast.conf.instances import get_configured_name
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.ids import ServiceName
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.event_loop_yielding import compute_aligned_delay_s
from standfast.node.services.accept_queue import QueueLimits, QueueVerdict
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.hangs import Hang
from standfast.node.services.port_watch import PortFinding, PortWatch, WatchedServer
from standfast.resources.agent_call import AgentOperation
from standfast.resources.endpoint import Endpoint
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.services.defects import DefectBoundary
from standfast.services.instance_index import index_endpoints
from standfast.services.state.record import ServiceState
from standfast.wire.paths import paths_under
from standfast.wire.resource_state import ResourceState

INTERVAL_S = 2.0
WAITING_INTERVAL_S = 1.0  # while a queue is not empty
SAMPLE_S_MAX = 30.0
UNCHECKED_AFTER_S = 15.0  # for a server to open its port, and for the first monitor of a container
UNCHECKED_NOTES_MAX = 100  # for each node, because every change repeats all of them in the log
UNCHECKED = "not checked for hangs"

_WATCHED_TYPES = select_builtin_types(Trait.SENDS_NO_REQUEST)
_PROBED_TYPES = select_builtin_types(Trait.QUEUES_CLIENTS)
_NO_SERVER = Trait.PASSIVE | Trait.AUXILIARY | Trait.WRITES_NOTHING
_PROBLEMS = {
    QueueVerdict.OVERLOADED: "is busy, and accepts no connections on port {}",
    QueueVerdict.SATURATED: "is at its connection limit on port {}, so new clients wait",
    QueueVerdict.HUNG: "hangs: it accepts no connections on port {}",
    QueueVerdict.FAILED: "hangs: it accepts no connections on port {}",
}
_SUMMARIES = {
    QueueVerdict.STARTING: "has not accepted a connection yet",
    QueueVerdict.BUSY: "busy, clients wait",
    QueueVerdict.OVERLOADED: "busy, clients wait",
    QueueVerdict.SATURATED: "at its connection limit",
    QueueVerdict.HUNG: "accepts no connections",
    QueueVerdict.FAILED: "accepts no connections",
}


class HangSubsystem(Subsystem):
    """Connects the port watch to the status and to the monitors."""

    def __init__(self, runtime: DaemonRuntime, services: LocalServiceManager) -> None:
        self._runtime = runtime
        self._services = services
        self._warnings = services.walker.resource_warnings
        self._hangs = self._warnings.hangs
        self._paths = paths_under(services.prefix)
        self._watch = PortWatch()
        self._recovered: set[tuple[ServiceName, str]] = set()  # and not seen to accept a connection since
        self._sampling = threading.Lock()  # threads must not accumulate if /proc blocks
        self._changed = asyncio.Event()
        self._unchecked: set[ServiceName] = set()  # nothing but their ports could show a hang
        self._passive: set[ServiceName] = set()  # an endpoint has turned recoveries off

    @override
    def handle_state_change(self) -> None:
        """Resume the samples, which pause while this node runs no server."""
        self._changed.set()

    @override
    async def run(self) -> None:
        """Sample the servers until cancelled. A defect stops neither the samples nor the daemon."""
        while True:
            self._changed.clear()
            with DefectBoundary("watching the ports of servers"):
                servers = list(self._iter_servers())
                self._apply_findings(await self._sample_servers(servers))
                if not servers:
                    await self._changed.wait()
                interval_s = WAITING_INTERVAL_S if self._watch.has_waiting_clients else INTERVAL_S
                await asyncio.sleep(compute_aligned_delay_s(interval_s))
                continue
            self._watch = PortWatch()
            self._apply_findings({})
            await asyncio.sleep(SAMPLE_S_MAX)

    async def _sample_servers(self, servers: Sequence[WatchedServer]) -> dict[WatchedServer, PortFinding]:
        def sample_servers(watch: PortWatch = self._watch) -> dict[WatchedServer, PortFinding]:
            with self._sampling:
                return watch.sample_servers(servers)

        with suppress(TimeoutError, RuntimeError):  # the latter if no thread can be created
            if servers and not self._sampling.locked():
                return await call_in_thread_with_timeout(sample_servers, SAMPLE_S_MAX)
        self._watch = PortWatch()  # a thread may still use the old one
        return {}

    def _iter_servers(self) -> Iterator[WatchedServer]:
        """Yield the monitored servers of this node's started services, and classify those services."""
        session = self._runtime.get_participant().session
        self._unchecked, self._passive = set(), set()
        if (state := session.state) is None:
            return
        for record in state.services:
            is_started = record.owner == session.me.nodeid and record.state is ServiceState.STARTED
            if is_started and is_managed(state, record):
                yield from self._iter_servers_of(state, record.name)

    def _iter_servers_of(self, state: ClusterState, service: ServiceName) -> Iterator[WatchedServer]:
        tree = self._services.get_runner(service).tree
        nodes = [node for node in iter_subtree(tree.root) if node.key in tree.started] if tree.root else []
        endpoints = [
            endpoint
            for endpoint in index_endpoints(state.config).get(service, ())
            if not endpoint.checks_replication
        ]
        if any(endpoint.recover is False for endpoint in endpoints):
            self._passive.add(service)
        if not endpoints and not any(map(_checks_itself, nodes)):
            self._unchecked.add(service)
        for node in nodes:
            has_probe = node.type in _PROBED_TYPES
            if (has_probe or node.type in _WATCHED_TYPES) and (limits := _choose_limits(node, endpoints)):
                resource = f"{node.type}:{node.name}"
                yield WatchedServer(
                    service=service,
                    resource=resource,
                    pid_file=self._paths.get_resource_pid_file(node.instance or resource),
                    start_s=tree.last_start_s,
                    limits=limits,
                    has_probe=has_probe,
                )

    def _apply_findings(self, findings: Mapping[WatchedServer, PortFinding]) -> None:
        self._record_working_servers(findings)
        findings = {
            server: finding for server, finding in findings.items() if _is_conclusive(server, finding)
        }
        states = {}
        for key in self._hangs.servers.keys() - {(server.service, server.resource) for server in findings}:
            self._hangs.servers[key] = Hang(self._hangs.servers[key].process)  # its stop may still need this
        for server, finding in findings.items():
            self._update_hang(server, finding)
            if finding.verdict is not QueueVerdict.SERVING:
                states[server.service, server.resource] = _describe_finding(server, finding)
        watched = {server.resource for server in findings}  # a container with a health check reports a state
        checked = {
            server.service
            for server, finding in findings.items()
            if finding.port or finding.running_s < UNCHECKED_AFTER_S
        }
        checked.update(service for service, resource in self._warnings.states if resource in watched)
        unchecked = {s.service: s.resource for s in findings if s.service in self._unchecked - checked}
        for service, resource in sorted(unchecked.items())[:UNCHECKED_NOTES_MAX]:
            states[service, resource] = ResourceState(summary=UNCHECKED, service=service, resource=resource)
        self._publish_states(states)

    def _record_working_servers(self, findings: Mapping[WatchedServer, PortFinding]) -> None:
        """Record the servers whose checks may time out because of other clients."""
        hangs = self._hangs
        hangs.busy, hangs.saturated, hangs.backlogged = set(), {}, set()
        for server, finding in findings.items():
            is_busy = QueueVerdict.BUSY <= finding.verdict <= QueueVerdict.SATURATED
            if finding.is_backlogged or (is_busy and _is_conclusive(server, finding)):
                hangs.busy.add(server.service)
            if server.has_probe and finding.verdict is QueueVerdict.SATURATED:
                hangs.saturated[server.service, server.resource] = finding.process
            elif server.has_probe and finding.is_backlogged:
                hangs.backlogged.add((server.service, server.resource))

    def _update_hang(self, server: WatchedServer, finding: PortFinding) -> None:
        """Record a hang, and have the monitor run if it has lasted.

        A port on which no connection was ever accepted causes only one recovery. Its server may need even longer to
        start, or may hold the port only as a lock.
        """
        key = server.service, server.resource
        if finding.has_accepted:
            self._recovered.discard(key)
        if finding.verdict < QueueVerdict.HUNG:
            self._hangs.servers.pop(key, None)
            return
        earlier = self._hangs.servers.get(key)
        has_failed = earlier is not None and earlier.process == finding.process and bool(earlier.failure)
        may_fail = server.service not in self._passive and (has_failed or key not in self._recovered)
        if finding.verdict is QueueVerdict.HUNG or not may_fail:
            self._hangs.servers[key] = Hang(finding.process)
            return
        self._recovered.add(key)
        self._hangs.servers[key] = Hang(
            finding.process, f"it {_PROBLEMS[finding.verdict].format(finding.port)}"
        )
        if not has_failed:
            runner = self._services.get_runner(server.service)
            runner.check_now(lambda node: f"{node.type}:{node.name}" == server.resource)

    def _publish_states(self, states: dict[tuple[ServiceName, str], ResourceState]) -> None:
        earlier, self._hangs.states = self._hangs.states, states
        if states == earlier:
            return
        for key, state in states.items():
            if state.problem and state.problem != earlier.get(key, ResourceState()).problem:
                self._services.record_event("resource.degraded", state.service, state.problem)
        self._warnings.on_state_change()


def _is_conclusive(server: WatchedServer, finding: PortFinding) -> bool:
    """Return False if the verdict is left to the server's monitor."""
    return not server.has_probe or finding.verdict is QueueVerdict.SATURATED


def _checks_itself(node: ResourceNode) -> bool:
    """Return True for a server whose monitor may send it a request."""
    return (
        bool(node.get("monitor_cmd")) if node.type in _WATCHED_TYPES else not has_trait(node.type, _NO_SERVER)
    )


def _choose_limits(node: ResourceNode, endpoints: Sequence[Endpoint]) -> QueueLimits | None:
    """Return the most patient of the defaults and of the explicit settings, or None if the monitor is disabled."""
    monitors = [a for a in node.actions if a.name == AgentOperation.STATUS and a.interval_s]
    if not monitors:
        return None
    usual = QueueLimits()
    timeout_s = max(monitor.timeout_s if monitor.timeout_written else 0 for monitor in monitors)
    return QueueLimits(
        report_s=max((usual.report_s, timeout_s, *(endpoint.timeout_s for endpoint in endpoints))),
        hang_s=max((usual.hang_s, timeout_s, *(endpoint.recover_after_s for endpoint in endpoints))),
        startup_s=max((usual.startup_s, *(endpoint.startup_wait_s for endpoint in endpoints))),
    )


def _describe_finding(server: WatchedServer, finding: PortFinding) -> ResourceState:
    problem = _PROBLEMS.get(finding.verdict, "").format(finding.port)
    is_hung = finding.verdict >= QueueVerdict.HUNG
    name = quote(shorten_service_name(get_configured_name(server.service)))
    remedy = "raise the server's limit" if finding.verdict is QueueVerdict.SATURATED else ""
    return ResourceState(
        summary=_SUMMARIES[finding.verdict],
        problem=problem and f"{server.resource} {problem}",
        remedy=problem and (remedy or f"see: standfast service logs {name}"),
        is_outage=is_hung,
        service=server.service,
        resource=server.resource,
    )
