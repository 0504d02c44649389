"""Manages the services of this node: one runner per service, their shared context, and the probes at daemon startup."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from functools import partial
from pathlib import Path

from standfast.cluster.forecast.planned_actions import format_resource_names
from standfast.cluster.maintenance.survey import PendingChange, Survey
from standfast.cluster.participant_effects import ResumeServices
from standfast.cluster.participant_events import Event, InventoryCompleted
from standfast.cluster.reconcile import INITIALIZE_BATCH_SIZE
from standfast.conf.instances import is_copy, is_primary
from standfast.conf.model import Cluster
from standfast.conf.policy_model import Role
from standfast.conf.resource_identity import Identifier
from standfast.ids import BootId, NodeId, ServiceName
from standfast.node.event_loop_yielding import TimeSlice
from standfast.node.files.boot_and_epoch import read_initial_stop_record, write_initial_stop_record
from standfast.node.services.clone_runners import CopyRunner, PrimaryRunner
from standfast.node.services.ordered_stop import stop_in_order
from standfast.node.services.outcome import Outcome
from standfast.node.services.runner import DELAY_S, ServiceRunner
from standfast.node.services.runner_context import RecordEventCallback
from standfast.node.services.survey import ProbeResult
from standfast.node.services.trees import CopyRole, ServiceDefinitions, StoredTree, TreePhase, TreeStore
from standfast.node.services.unitwatch import SystemdUnitMonitor
from standfast.node.services.walker import ResourceTreeWalker
from standfast.resources.delta import compare_trees, interrupts_service
from standfast.resources.resource import ResourceKey, ResourceNode, Tree, get_startable_root
from standfast.services.dependencies import (
    UNPLANNED_WAIT_MS,
    DependencyGraph,
    build_dependency_graph,
    list_removed_edges,
)
from standfast.services.instance_index import index_instances
from standfast.services.work.startup_action import StartupAction, choose_startup_action, find_known_stopped
from standfast.wire.health import WarningFields

Probe = asyncio.Task[Outcome]
"""Finds out whether a service runs here, is stopped or cannot be stopped."""

logger = logging.getLogger(__name__)


class LocalServiceManager:
    """Starts, stops, monitors and adopts services on this node as the cluster directs."""

    def __init__(
        self,
        *,
        tasks: asyncio.TaskGroup,
        walker: ResourceTreeWalker,
        store: TreeStore,
        definitions: ServiceDefinitions,
        units: SystemdUnitMonitor,
        boot_marker: Path,
        boot_id: BootId,
        prefix: str,
        dispatch: Callable[[Event], None],
        note: RecordEventCallback,
        is_frozen: Callable[[ServiceName], bool],
        is_check_suspended: Callable[[ServiceName], bool] = lambda _: False,
    ) -> None:
        """`boot_marker` is the file that records the initialization done during this boot.

        `prefix` is the node's path prefix, and `is_frozen` returns whether a service is frozen.
        `is_check_suspended` returns whether `on_fail` or a change of its clone holds back its status checks.
        """
        self.tasks = tasks
        self.walker = walker
        self.store = store
        self.definitions = definitions
        self.units = units
        self.prefix = prefix
        self.dispatch = dispatch
        self.record_event = note
        self.time_slice = TimeSlice()
        self.in_use: Counter[Identifier] = Counter()
        self.round_ms = 10_000
        self.names: Mapping[NodeId, str] = {}  # of current and former nodes
        self._is_frozen = is_frozen
        self._is_check_suspended = is_check_suspended
        self._rounds_max: int | None = None
        self._is_suspended = False
        self._runners: dict[ServiceName, ServiceRunner] = {}
        self._removed: set[ServiceName] = set()  # not in the last configuration, but with a runner
        self._startup_probes: asyncio.Task[None] | None = None
        self._stopped: set[ServiceName] = set()  # known to be stopped; stored for the next daemon
        self._recovered: dict[ServiceName, ResourceNode] = {}
        self._order = DependencyGraph()
        self._boot_marker = boot_marker
        self._boot_id = boot_id

    def set_config(self, cluster: Cluster) -> None:
        """Use this configuration's resource trees for future starts, and apply its status check settings."""
        failing = {
            name: self.definitions.get_tree(name)
            for name, runner in self._runners.items()
            if runner.has_backoff
        }
        self.definitions.activate(cluster)
        removed = self._runners.keys() - index_instances(cluster).keys()
        self._order = build_dependency_graph(cluster, list_removed_edges(self._order, removed))
        for name, old in failing.items():
            if _change_needs_stop_or_start(old, self.definitions.get_tree(name)):
                self._runners[name].reset_backoff()
        if gone := self._stopped.difference(self.definitions.services):
            # A removed service may be started by hand before it is configured again.
            self._stopped -= gone
            self._save_initial_stop_record()
        self.names = {**self.names, **{node.nodeid: node.name for node in cluster.nodes}}
        self.walker.nodes = {node.name: node.nodeid for node in cluster.nodes}
        self.round_ms = cluster.rm.status_poll_interval_s * 1000
        self._rounds_max = cluster.rm.status_child_max
        self._discard_runners(removed)

    def _discard_runners(self, removed: set[ServiceName]) -> None:
        """Free the runners of services that neither this configuration nor the previous one has, once all are idle.

        Until then, an idle one may link two others in the stop order.
        """
        earlier, self._removed = self._removed & removed, removed
        is_probing = self._startup_probes is not None and not self._startup_probes.done()
        if not is_probing and all(self._runners[name].is_idle for name in earlier):
            for name in earlier:
                del self._runners[name]
                self.store.release_space(name)

    def rebuild_corrupt_trees(self) -> None:
        """Rebuild unreadable stored trees from the local configuration, since their services may be running.

        Raises OSError.
        """
        found = ((service, self.definitions.get_tree(service)) for service in self.definitions.services)
        roots = {service: tree.root for service, tree in found if tree is not None and tree.root is not None}
        self._recovered = self.store.recover(roots)

    def get_runner(self, service: ServiceName) -> ServiceRunner:
        """Return the service's runner."""
        found = self._runners.get(service)
        if found is None:
            found = self._runners[service] = self._create_runner(service)
        return found

    def get_last_start_s(self, service: ServiceName) -> float:
        """Return the monotonic time of the service's latest resource start here, or 0. Any thread may call this."""
        runner = self._runners.get(service)
        return 0.0 if runner is None else runner.tree.last_start_s

    def get_copy_runner(self, instance: ServiceName) -> CopyRunner:
        """Return the runner of this node's copy of the clone that an instance belongs to."""
        runner = self.get_runner(self.definitions.get_local_copy(instance))
        assert isinstance(runner, CopyRunner)
        return runner

    def _create_runner(self, service: ServiceName, stored: StoredTree | None = None) -> ServiceRunner:
        if is_primary(service):
            return PrimaryRunner(service, self, partial(self.get_copy_runner, service))
        return (CopyRunner if is_copy(service) else ServiceRunner)(service, self, stored)

    def may_check(self, service: ServiceName) -> bool:
        """Return True if a round of status checks may begin: nothing suspends them, and status_child_max allows it."""
        if self._is_suspended or self._is_frozen(service) or self._is_check_suspended(service):
            return False
        limit = self._rounds_max
        return limit is None or sum(runner.is_checking for runner in self._runners.values()) < limit

    def check_now(self, matches: Callable[[ResourceNode], bool]) -> None:
        """Immediately check the resources of all services for which `matches` returns True."""
        for runner in self._runners.values():
            runner.check_now(matches)

    def get_warnings(self) -> dict[ServiceName, tuple[WarningFields, ...]]:
        """Return this node's warnings for each service: resource warnings and definitions that cannot be loaded."""
        start = "it cannot start on this node as configured in cluster.conf"
        missing = {
            name: (WarningFields(f"{start}: {why}"),)
            for name, why in self.definitions.find_unloadable_definitions().items()
        }
        return {**self.walker.resource_warnings.get_warnings(), **missing}

    def iter_running_trees(self) -> Iterator[tuple[ResourceNode, Collection[ResourceKey]]]:
        """Yield the tree and the started resources of each service that may be running on this node."""
        trees = (runner.tree for runner in self._runners.values())
        return ((tree.root, tree.started) for tree in trees if tree.root is not None)

    def mark_initialized(self, services: Collection[ServiceName]) -> None:
        """Record that these services are initialized: from now on they run on this node only under cluster control."""
        may_run = {
            name for name in services if name in self._runners and self._runners[name].tree.root is not None
        }
        if not self._is_suspended:
            self._stopped |= find_known_stopped(services, may_run)
        self._save_initial_stop_record()

    def save_tree(
        self, service: ServiceName, root: ResourceNode, phase: TreePhase, role: CopyRole | None
    ) -> None:
        """Store the tree of a service that may be running on this node from now on. Raises OSError."""
        if service in self._stopped:
            write_initial_stop_record(self._boot_marker, self._boot_id, self._stopped - {service})
            self._stopped.discard(service)
        self.store.save_tree(service, root, phase, role)

    def remove_tree(self, service: ServiceName) -> None:
        """Record that no resource of the service is running on this node. Raises OSError."""
        self.store.remove_tree(service)
        if self.definitions.get_tree(service) is not None and not self._is_suspended:
            self._stopped.add(service)
            self._save_initial_stop_record()

    def suspend(self) -> None:
        """Stop checking services, and forget which are stopped, also for the next daemon."""
        self._is_suspended = True
        self._stopped.clear()
        if read_initial_stop_record(self._boot_marker, self._boot_id) is not None:
            self._save_initial_stop_record()

    async def survey(self, key: str, scope: tuple[ServiceName, ...] = ()) -> None:
        """Probe the services in `scope`, or else all, without changing anything, and report the result."""
        slots = asyncio.Semaphore(INITIALIZE_BATCH_SIZE)

        async def probe(service: ServiceName) -> ProbeResult:
            async with slots:
                await self.time_slice.acquire()
                return await self.get_runner(service).survey()

        names = sorted(name for name in self.definitions.services if not scope or name in scope)
        found = dict(zip(names, await asyncio.gather(*map(probe, names)), strict=True))
        if started := {
            n for n in self._stopped.intersection(names) if found[n].is_running or found[n].is_partial
        }:
            self._stopped -= started  # otherwise the next daemon would report them as stopped
            self._save_initial_stop_record()
        failures = {name: result.failure for name, result in found.items() if result.failure}
        self.dispatch(
            Survey(
                key=key,
                running=tuple(name for name in names if found[name].is_running),
                partial=tuple(name for name in names if found[name].is_partial),
                promoted=tuple(name for name in names if found[name].is_promoted),
                scope=scope,
                unanswered=tuple(name for name in names if found[name].is_role_unknown),
                tolerated=tuple(name for name in names if found[name].is_tolerated),
                failures=tuple((name, failure.text) for name, failure in failures.items()),
                agent_failures=tuple(failures.values()),
                changes=tuple(filter(None, map(self._find_pending_change, names))),
            )
        )

    def _find_pending_change(self, service: ServiceName) -> PendingChange | None:
        """Return what applying the current definition to the running service stops and starts; None if nothing."""
        old, (new, _) = (
            self.get_runner(service).tree.root,
            get_startable_root(self.definitions.get_tree(service)),
        )
        if old is None or new is None:
            return None
        delta = compare_trees(old, new)
        stops, starts = format_resource_names(old, delta.stop), format_resource_names(new, delta.start)
        return PendingChange(service=service, stops=stops, starts=starts) if stops or starts else None

    def resume(self, task: ResumeServices) -> None:
        """Adopt what the survey found running, and check the local services that the task covers."""
        self._is_suspended = False
        runners = {
            name: runner for name, runner in self._runners.items() if task.scope is None or name in task.scope
        }
        for runner in runners.values():
            if isinstance(runner, CopyRunner):
                runner.distrust_role()
        for primary in task.primaries:
            self.get_copy_runner(primary).tree.set_role(Role.PRIMARY, primary)
        for service in task.services:
            runner = self.get_runner(service)
            if service not in task.promoted:
                runner.tree.set_role(Role.SECONDARY, None)
            runner.adopt_surveyed()
            runner.resume_checks()
        for service in sorted(runners.keys() - task.services):
            self._runners[service].check_now(lambda _: True)

    def start_probes(
        self,
        unfence: Callable[[], Awaitable[None]] | None = None,
        *,
        is_fenced: bool = False,
        spared: Collection[ServiceName] = (),
        suspected: Collection[ServiceName] = (),
    ) -> None:
        """Start the startup probes in the background: adopt running services, stop the others, and report the result.

        `unfence` restores this node's access to its storage; None if the node has no unfence devices.
        It runs for the first daemon of a boot, and if the cluster has fenced the node during this boot (`is_fenced`).
        Whatever an earlier daemon of this boot has recorded as stopped, the `suspected` services get an initial stop,
        and the `spared` ones do not; `spared` takes precedence.
        """
        self._startup_probes = self.tasks.create_task(
            self._run_startup_probes(unfence, is_fenced, spared, suspected)
        )

    async def stop_all(
        self,
        *,
        is_exiting: bool = False,
        retained: Collection[ServiceName] = (),
        order_wait_ms: int = UNPLANNED_WAIT_MS,
    ) -> tuple[ServiceName, ...]:
        """Stop all local services in order without reporting to the cluster; return those that may still be running.

        With `is_exiting`, the other nodes will assume that nothing runs here, so services that were never probed are
        stopped too. Frozen ones always are, because they may have been started here by hand. The `retained` services
        keep running for the next daemon. A service waits for its dependents for at most `order_wait_ms`.
        """
        if self._startup_probes is None:
            await self.walker.terminate_orphans()
        else:
            await asyncio.wait([self._startup_probes])
        results: dict[ServiceName, bool | None] = {}
        for stored in self._load_stored_trees():
            if stored.service not in self._runners:
                self._runners[stored.service] = self._create_runner(stored.service, stored)
        for primary in [runner.tree.primary for runner in self._runners.values()]:
            if primary is not None:
                self.get_runner(primary)  # a role that an earlier daemon left has its own place in the order
        frozen = {n for n in self.definitions.services if self._is_frozen(n) and self.get_runner(n).is_idle}
        frozen.difference_update(retained)
        # Roles that are held elsewhere still link a copy to their dependents.
        primaries = filter(is_primary, self._order.dependents)
        stopping = dict.fromkeys(name for name in (*self._runners, *primaries) if name not in retained)
        await stop_in_order(
            stopping, self._order, partial(self._stop_for_exit, results), order_wait_ms / 1000
        )
        if (is_exiting or frozen) and self._startup_probes is not None:
            await asyncio.wait([self._startup_probes])  # the startup probes may have begun meanwhile
            slots = asyncio.Semaphore(INITIALIZE_BATCH_SIZE)
            async with asyncio.TaskGroup() as tasks:
                for service in self.definitions.services:
                    is_unknown = service in frozen or (is_exiting and service not in self._stopped)
                    if is_unknown and results.get(service) is not False:
                        end = partial(_stop_unprobed_service, self.get_runner(service), slots)
                        tasks.create_task(self._collect_probe_result(results, service, end))
        left = tuple(sorted(service for service, ok in results.items() if not ok))
        for service in left:
            logger.error("service.not-stopped", extra={"service": service})
        return left

    async def _stop_for_exit(self, results: dict[ServiceName, bool | None], service: ServiceName) -> None:
        if (runner := self._runners.get(service)) is not None:
            await self._collect_probe_result(results, service, runner.stop_without_reporting)

    async def _run_startup_probes(
        self,
        unfence: Callable[[], Awaitable[None]] | None,
        is_fenced: bool,
        spared: Collection[ServiceName],
        suspected: Collection[ServiceName],
    ) -> None:
        await self.walker.terminate_orphans()
        note = None if is_fenced else read_initial_stop_record(self._boot_marker, self._boot_id)
        left = {
            stored.service: self._create_runner(stored.service, stored)
            for stored in self._load_stored_trees()
        }
        self._runners.update(left)
        if note is None:  # a tree is left only by a forced shutdown or a fencing
            for runner in left.values():
                if unfence is not None:
                    runner.tree.set_phase(TreePhase.CHANGING)
                elif runner.tree.phase is TreePhase.STARTED:
                    runner.tree.set_phase(TreePhase.UNKNOWN)
        # Even during maintenance, a node that was cut off from its storage must be clean before it is unfenced.
        must_clean = is_fenced or (note is None and unfence is not None and bool(left))
        is_passive = self._is_suspended and not must_clean
        known = () if note is None else set(note.services).difference(suspected).union(spared)
        stopped = self.definitions.services if is_passive else known
        probes = self._begin_probes(left, frozenset(stopped), is_passive=is_passive)
        await _await_probes_until_stalled(probes.values())
        if note is None and unfence is not None:
            await self._unfence_if_clean(unfence, {name: probes[name] for name in left})
        self._report_probe_results(probes, is_passive=is_passive)

    def _begin_probes(
        self, left: Collection[ServiceName], stopped: Collection[ServiceName], *, is_passive: bool
    ) -> dict[ServiceName, Probe]:
        """Begin to examine every service; `left` have a stored tree, and `stopped` are known not to run here."""
        services = (*left, *self.definitions.services)
        actions = {
            service: choose_startup_action(service, may_run=left, stopped=stopped) for service in services
        }
        if new := sum(action is StartupAction.STOP for action in actions.values()):
            logger.info("services.initializing", extra={"services": new})
        slots = asyncio.Semaphore(INITIALIZE_BATCH_SIZE)
        probes = {
            name: self.tasks.create_task(self._probe(name, action, slots, is_passive))
            for name, action in actions.items()
        }
        held = filter(None, (self._runners[name].tree.primary for name in left))
        for primary in dict.fromkeys((*held, *self.definitions.primaries)):
            if (of_copy := probes.get(self.definitions.get_local_copy(primary))) is not None:
                probes[primary] = self.tasks.create_task(self._probe_primary(primary, of_copy))
        return probes

    async def _probe_primary(self, primary: ServiceName, of_copy: Probe) -> Outcome:
        await of_copy
        return await self.get_runner(primary).run_initial_stop()

    async def _probe(
        self, service: ServiceName, action: StartupAction, slots: asyncio.Semaphore, is_passive: bool
    ) -> Outcome:
        await self.time_slice.acquire()
        runner = self.get_runner(service)
        if action is StartupAction.ADOPT:
            return await runner.adopt(is_frozen=is_passive or self._is_frozen(service))
        if action is StartupAction.SEEK:
            return await runner.adopt_guest_if_running()
        async with slots:
            stop = self.tasks.create_task(runner.run_initial_stop())
            await asyncio.wait([stop], timeout=DELAY_S)
        return await stop

    async def _unfence_if_clean(
        self, unfence: Callable[[], Awaitable[None]], left: Mapping[ServiceName, Probe]
    ) -> None:
        """Restore access to the storage, unless a stale mount or process of this boot could write to it."""
        remaining = [service for service, probe in left.items() if not (await probe).is_stopped]
        for service in remaining:
            text = "it may still be running here, so this node is not unfenced; reboot the node"
            self.record_event("unfence.withheld", service, text)
        if not remaining:
            await unfence()

    def _is_outdated(self, service: ServiceName) -> bool:
        """Return True for an adopted copy or dependency that must be interrupted to match its definition."""
        if not (is_copy(service) or service in self._order.dependents):
            return False
        old, (new, _) = (
            self.get_runner(service).tree.root,
            get_startable_root(self.definitions.get_tree(service)),
        )
        return old is not None and new is not None and interrupts_service(old, compare_trees(old, new))

    def _report_probe_results(self, probes: Mapping[ServiceName, Probe], *, is_passive: bool) -> None:
        """Report the results. A probe that is still running reports by itself, and holds up only its own service."""
        results = {service: probe.result() for service, probe in probes.items() if probe.done()}
        for service, probe in probes.items():
            if service not in results:
                self.get_runner(service).track_probe(probe)
                self.get_runner(service).report_slow_agent_call()
        self.mark_initialized(
            [
                name
                for name in self.definitions.services
                if not is_passive and name in results and results[name].ok
            ]
        )
        running = tuple(sorted(name for name, probed in results.items() if probed.is_adopted))
        roots = ((service, runner.tree.root) for service, runner in self._runners.items())
        self.dispatch(
            InventoryCompleted(
                running=running,
                outdated=tuple(filter(self._is_outdated, running)),
                broken=tuple(sorted(name for name, probed in results.items() if not probed.ok)),
                found={
                    name: self.definitions.identify_resources(root)
                    for name, root in roots
                    if root is not None
                },
            )
        )
        for service in running:
            self.get_runner(service).resume_checks()

    async def _collect_probe_result(
        self,
        results: dict[ServiceName, bool | None],
        service: ServiceName,
        probe: Callable[[], Awaitable[bool | None]],
    ) -> None:
        await self.time_slice.acquire()
        results[service] = await probe()

    def _load_stored_trees(self) -> Iterator[StoredTree]:
        """Yield the trees of the services that an earlier daemon of this boot may have left running."""
        for service, root in self._recovered.items():
            try:
                self.store.save_tree(service, root)
            except OSError as failure:
                fields = {"service": service, "reason": failure.strerror}
                logger.error("tree.not-kept", extra=fields)
                yield StoredTree(boot_id=self._boot_id, service=service, root=root)
        self._recovered = {}
        yield from self.store.load_trees()

    def _save_initial_stop_record(self) -> None:
        try:
            write_initial_stop_record(self._boot_marker, self._boot_id, self._stopped)
        except OSError as failure:
            fields = {"file": str(self._boot_marker), "reason": failure.strerror}
            logger.error("boot.not-noted", extra=fields)


def _change_needs_stop_or_start(old: Tree | None, new: Tree | None) -> bool:
    """Return True if going from one tree to the other stops or starts a resource."""
    if old is None or old.root is None or new is None or new.root is None:
        return True
    delta = compare_trees(old.root, new.root)
    return bool(delta.stop or delta.start)


async def _await_probes_until_stalled(probes: Collection[Probe]) -> None:
    """Wait until all probes have ended, or none has ended for DELAY_S."""
    while probes:
        ended, probes = await asyncio.wait(probes, timeout=DELAY_S)
        if not ended:
            return


async def _stop_unprobed_service(runner: ServiceRunner, slots: asyncio.Semaphore) -> bool:
    """Probe and stop a service that was never probed, even a running guest. Return True if it is fully stopped."""
    async with slots:
        probed = await runner.run_initial_stop()
    return probed.ok and await runner.stop_without_reporting()
