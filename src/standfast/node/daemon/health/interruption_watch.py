"""Tells the cluster when a service that it records as started on this node does not run. Only the status uses this.

That happens in two ways. The node may still be completing a stop that a loss of quorum has begun. Or the service is
frozen, so that the status monitor, whose failures cause a recovery, does not run; it is probed here instead.
"""

import asyncio
import time
from typing import override

from standfast.cluster.node_work import REASON_CHARS_MAX
from standfast.decoding import collapse_to_line
from standfast.ids import ServiceName
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.survey import has_passive_check, probe_resources
from standfast.node.services.walker import WalkContext
from standfast.resources.checks import create_check_schedule
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.services.state.record import ServiceState
from standfast.services.work.reconcile import Phase
from standfast.wire.health import ServiceCondition
from standfast.wire.resource_state import WHOLE_SERVICE, ResourceState

BATCH_S = (
    0.5  # after a change, so that a busy cluster does not make this compare all services for every entry
)
RETRY_S = 2.0  # between the probes of a frozen service that does not run
PAUSE_FACTOR = (
    10  # the pause after a probe is at least this many times its duration, in case it is costly or hangs
)
PROBES_MAX = 4  # at a time


class InterruptionWatch(Subsystem):
    """Compares this node's services with their records, and probes the frozen ones."""

    def __init__(self, runtime: DaemonRuntime, manager: LocalServiceManager) -> None:
        self._runtime = runtime
        self._manager = manager
        self._changed = asyncio.Event()
        self._seen: tuple[object, object] = (None, None)
        self._slots = asyncio.Semaphore(PROBES_MAX)
        self._watched: dict[
            ServiceName, asyncio.Future[None]
        ] = {}  # each with the future that ends its probes
        self._failures: dict[ServiceName, str] = {}  # of the watched services
        self._reported: dict[ServiceName, ResourceState] = {}

    @override
    def handle_state_change(self) -> None:
        """Wake the loop if a service has changed. No probe may overlap with an operation."""
        participant = self._runtime.get_participant()
        state, works = participant.session.state, participant.own_work.services
        if state is not self._seen[0] or works is not self._seen[1]:
            self._seen = state, works
            self._changed.set()
            for name in [name for name in self._watched if not self._needs_probes(name)]:
                self._watched.pop(name).set_result(None)
                self._failures.pop(name, None)

    @override
    async def run(self) -> None:
        """Report after each change, until cancelled. A report that has become wrong is withdrawn without delay."""
        try:
            while True:
                await self._changed.wait()
                await asyncio.sleep(0 if self._reported else BATCH_S)
                self._changed.clear()
                for work in self._runtime.get_participant().own_work.services:
                    if work.phase is Phase.RUNNING and work.name not in self._watched:
                        self._watch_if_frozen(work.name)
                self._report()
        finally:
            while self._watched:
                self._watched.popitem()[1].set_result(None)

    def _is_recorded_as_started(self, name: ServiceName) -> bool:
        session = self._runtime.get_participant().session
        record = None if session.state is None else session.state.service(name)
        return (
            record is not None and record.state is ServiceState.STARTED and record.owner == session.me.nodeid
        )

    def _needs_probes(self, name: ServiceName) -> bool:
        participant = self._runtime.get_participant()
        state = participant.session.state
        record = None if state is None or state.maintenance is not None else state.service(name)
        if record is None or not record.frozen or not self._is_recorded_as_started(name):
            return False
        # A service that is partly stopped has a problem already, with a better explanation.
        return not record.is_partial and participant.own_work.get_service(name).phase is Phase.RUNNING

    def _watch_if_frozen(self, name: ServiceName) -> None:
        if self._needs_probes(name):
            ended = self._watched[name] = asyncio.get_running_loop().create_future()
            self._runtime.tasks.create_task(self._probe_until(name, ended))

    async def _probe_until(self, name: ServiceName, ended: asyncio.Future[None]) -> None:
        pause_s = self._manager.round_ms / 1000
        while True:
            await asyncio.wait([ended], timeout=pause_s)
            async with self._slots:
                began_s = time.monotonic()
                failure = "" if ended.done() else await self._probe(name, ended)
            if ended.done():
                return
            if failure != self._failures.get(name, ""):
                self._failures[name] = failure
                self._changed.set()
            usual_s = RETRY_S if failure else self._manager.round_ms / 1000
            pause_s = max(usual_s, PAUSE_FACTOR * (time.monotonic() - began_s))

    async def _probe(self, name: ServiceName, cancel: asyncio.Future[None]) -> str:
        """Return why a service does not run, or "". The primary role of a clone has no resources of its own."""
        tree = self._manager.get_runner(name).tree
        if tree.root is None:
            return ""
        context = WalkContext(
            service=name,
            root=tree.root,
            running=self._manager.iter_running_trees,
            cancel=cancel,
            is_search=True,
            tracker=tree,
        )
        result = await probe_resources(self._manager.walker, context, tree, _list_skipped(tree.root))
        if result.is_running or result.is_tolerated:
            return ""
        if result.failure is not None:
            return collapse_to_line(result.failure.text, REASON_CHARS_MAX)
        return "its status check does not pass" if result.is_partial else "none of its resources is running"

    def _report(self) -> None:
        current: dict[ServiceName, ResourceState] = {}
        for name, failure in self._failures.items():
            for instance in (name, self._manager.get_runner(name).tree.primary):
                if failure and instance is not None:
                    current[instance] = _build_report(instance, ServiceCondition.STOPPED, failure)
        for work in self._runtime.get_participant().own_work.services:
            if work.phase is Phase.STOPPING and self._is_recorded_as_started(work.name):
                cause = "its node has begun the stop by itself, as after a loss of quorum"
                current[work.name] = _build_report(work.name, ServiceCondition.STOPPING, cause)
        if current != self._reported:
            warnings = self._manager.walker.resource_warnings
            for name in self._reported:
                del warnings.states[name, WHOLE_SERVICE]
            warnings.states.update({(name, WHOLE_SERVICE): report for name, report in current.items()})
            self._reported = current
            warnings.on_state_change()


def _build_report(name: ServiceName, condition: ServiceCondition, cause: str) -> ResourceState:
    return ResourceState(
        service=name, resource=WHOLE_SERVICE, summary=condition.value, problem=cause, is_outage=True
    )


def _list_skipped(root: ResourceNode) -> set[ResourceKey]:
    """Return the resources whose check would change something, or is turned off in cluster.conf."""
    monitored = {timer.key for timer in create_check_schedule(root, 0, round_ms=1).timers}
    return {
        node.key for node in iter_subtree(root) if node.key not in monitored or not has_passive_check(node)
    }
