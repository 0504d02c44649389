"""Checks the endpoints that the cluster state assigns to this node, and reports the results when they change."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import override

from msgspec.structs import replace

from standfast.cluster.participant_events import EndpointsChecked
from standfast.cluster.roles.successors import find_awaiting_role
from standfast.cluster.services.endpoints import (
    StartTimes,
    find_replication_source,
    get_checked_definition,
    judge_endpoints,
    list_checking_members,
    may_recover,
)
from standfast.cluster.services.probation_end import is_restarting_in_place
from standfast.cluster.state import ClusterState
from standfast.engine.corosync.blocking import call_in_background
from standfast.fencing.two_node_race import ignore_own_router
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentExecutor
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.fencing.race import list_virtual_ips, probe_network
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.answered_endpoints import AnsweredEndpoints
from standfast.node.services.endpoint_monitor import EndpointMonitor, MonitoredEndpoint
from standfast.node.services.router_watch import RouterWatch
from standfast.node.services.stale_copy_watch import POLL_S, StaleCopyWatch
from standfast.resources.endpoint import ENDPOINT, Endpoint
from standfast.services.instance_index import index_endpoints
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.client_reachability import LookAround, NetworkProbe
from standfast.wire.endpoints import FAILURES, EndpointCondition, EndpointResults
from standfast.wire.paths import paths_under

PAUSE_S = 0.1  # between two updates, so that many changes share a log entry
PAUSE_PER_CHECK_S = 0.0003  # an update takes longer with more checks


class EndpointSubsystem(Subsystem):
    """Connects the endpoint monitor to the state machine."""

    def __init__(
        self, runtime: DaemonRuntime, executor: AgentExecutor, services: LocalServiceManager
    ) -> None:
        self._services = services
        self._hangs = services.walker.resource_warnings.hangs
        self._executor = executor
        self._router = RouterWatch()
        self._runtime = runtime
        self._loop = asyncio.get_running_loop()
        self._changed = asyncio.Event()
        self._monitor = EndpointMonitor(self._wake_from_thread)
        self._state: ClusterState | None = None
        self._starts = StartTimes()
        self._stale_copies = StaleCopyWatch(runtime.setup.me.nodeid, services)
        self._stale_timer: asyncio.TimerHandle | None = None
        self._checks: dict[tuple[ServiceName, tuple[int, ...], Endpoint], MonitoredEndpoint] = {}
        self._reported: dict[ServiceName, EndpointResults] = {}
        self._answered: dict[ServiceName, set[Endpoint]] = {}  # kept only through a recovery
        self._own_answers = AnsweredEndpoints(Path(paths_under(services.prefix).run_dir))

    @override
    def handle_state_change(self) -> None:
        """Schedule an update if the state has changed and has, or had, endpoints."""
        state = self._runtime.get_participant().session.state
        if state is not self._state:
            self._state = state
            if (
                self._checks
                or self._hangs.unanswering
                or (state is not None and index_endpoints(state.config))
            ):
                self._changed.set()

    @override
    async def run(self) -> None:
        """Follow the state and the results until cancelled. The thread starts with the first endpoint."""
        await self._changed.wait()
        call_in_background(self._monitor.run_forever)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._router.run(self._probe_router, self._changed.set))
                while await self._changed.wait():
                    self._changed.clear()
                    self._update_checks()
                    await asyncio.sleep(PAUSE_S + PAUSE_PER_CHECK_S * len(self._checks))
        finally:
            self._monitor.assign(())

    async def _probe_router(self) -> NetworkProbe:
        path = self._runtime.setup.path
        probe = await probe_network(self._executor, path, LookAround(), self._loop.create_future())
        return ignore_own_router(probe, () if self._state is None else list_virtual_ips(self._state.config))

    def _wake_from_thread(self) -> None:
        with suppress(RuntimeError):  # the daemon has ended
            self._loop.call_soon_threadsafe(self._changed.set)

    def _update_checks(self) -> None:
        """Begin and end checks as the state requires, and pass changed results to the state machine."""
        earlier, self._checks = self._checks, {}
        results: dict[ServiceName, EndpointResults] = {}
        if (state := self._state) is not None:
            self._starts.observe_state(state, time.monotonic())
            for name in self._answered.keys() - index_endpoints(state.config).keys():
                del self._answered[name]
            for record, endpoint in self._iter_assignments(state):
                awaiting = find_awaiting_role(state, record)
                source = (
                    (awaiting or find_replication_source(state, record))
                    if endpoint.checks_replication
                    else record
                )
                if source is None or (source is not awaiting and is_restarting_in_place(state, record)):
                    continue
                run = record.generation, source.generation, record.restart_definition, record.awaits_restart
                key = record.name, run, endpoint
                check = earlier.get(key) or self._create_check(state, record, source, endpoint)
                definition, last = get_checked_definition(record), self._reported.get(record.name)
                if key in earlier and record.pinned_to is not None and last and last.definition != definition:
                    check = check.begin_new_run(time.monotonic())  # the change may have restarted the server
                self._checks[key] = check
                check.is_managed = not record.frozen and state.maintenance is None
                check.is_observed = endpoint.observers > 0 and len(state.members) > 1
                check.was_recovered = record.endpoint_recoveries > 0
                check.may_recover = may_recover(state, endpoint)
                self._share_answer(state, record, endpoint, check)
                if (result := check.result) is not None:
                    empty = EndpointResults(
                        record.generation, definition, frozendict(), awaiting.generation if awaiting else 0
                    )
                    known = results.get(record.name, empty)
                    results[record.name] = replace(known, by_name=known.by_name | {endpoint.name: result})
                elif source is record and _has_reported_result(state, record, endpoint):
                    check.shorten_startup(time.monotonic())
            self._own_answers.save(index_endpoints(state.config))
        if self._checks != earlier:
            self._monitor.assign(tuple(self._checks.values()))
        self._record_unanswering_services(results)
        self._add_router_results(results)
        self._add_stale_copies(results)
        if results != self._reported:
            self._reported = results
            self._runtime.dispatcher.dispatch(EndpointsChecked(results=results))

    def _share_answer(
        self, state: ClusterState, record: ServiceRecord, endpoint: Endpoint, check: MonitoredEndpoint
    ) -> None:
        """Tell a check that its endpoint has answered before a recovery, or has answered another daemon.

        Otherwise no move could follow a restart, and one observer that never had an answer would prevent a recovery.
        """
        if record.owner == self._runtime.setup.me.nodeid and not endpoint.checks_replication:
            is_adopted = not self._services.get_last_start_s(record.name)
            if self._own_answers.take_inherited(record.name, endpoint) and is_adopted:
                check.has_answered = True
                check.shorten_startup(time.monotonic())
            self._own_answers.record(record.name, endpoint, has_answered=check.has_answered)
        answered = self._answered.setdefault(record.name, set())
        if check.has_answered:
            answered.add(endpoint)
        elif check.was_recovered and endpoint in answered:
            check.has_answered = True
        else:
            answered.discard(endpoint)
            check.has_answered |= check.result is not None and any(
                verdict.endpoint is endpoint
                and verdict.condition is EndpointCondition.DOWN
                and any(failure.is_lasting for failure in verdict.failures)
                for verdict in judge_endpoints(state, record)
            )

    def _record_unanswering_services(self, results: dict[ServiceName, EndpointResults]) -> None:
        """Note the local services whose next stop may find a hung program. The note lasts until that stop has ended."""
        me, state = self._runtime.setup.me.nodeid, self._state
        unanswering = set()
        for name in {*results, *self._hangs.unanswering}:
            record = state and state.service(name)
            if not record or record.owner != me or record.state is ServiceState.STARTING:
                continue
            own = results[name].by_name.values() if name in results else ()
            if record.state is not ServiceState.STARTED or any(
                result.is_lasting and result.outcome in FAILURES for result in own
            ):
                unanswering.add(name)
        self._hangs.unanswering = unanswering

    def _add_stale_copies(self, results: dict[ServiceName, EndpointResults]) -> None:
        """Add the stale secondaries of each primary on this node to the results of its copy."""
        if (state := self._state) is None:
            return
        for name, nodeids in self._stale_copies.index_stale_copies(state, self._loop.time()).items():
            if (copy := state.service(name)) is not None:
                empty = EndpointResults(copy.generation, get_checked_definition(copy), frozendict())
                results[name] = replace(results.get(name, empty), stale_copies=nodeids)
        if self._stale_timer is not None:
            self._stale_timer.cancel()
        if self._stale_copies.is_waiting:
            self._stale_timer = self._loop.call_later(POLL_S, self._changed.set)

    def _add_router_results(self, results: dict[ServiceName, EndpointResults]) -> None:
        """Probe the router while any of these endpoints is disputed, and add the outcome to their results."""
        self._router.is_needed.clear()
        if (state := self._state) is None:
            return
        for record in filter(None, map(state.service, results)):
            own = dict(results[record.name].by_name)
            for verdict in judge_endpoints(state, record):
                if verdict.is_disputed and (name := verdict.endpoint.name) in own:
                    self._router.is_needed.set()
                    own[name] = replace(own[name], reaches_router=self._router.reaches_router)
                    results[record.name] = replace(results[record.name], by_name=frozendict(own))

    def _iter_assignments(self, state: ClusterState) -> Iterator[tuple[ServiceRecord, Endpoint]]:
        me = self._runtime.setup.me.nodeid
        for name, endpoints in index_endpoints(state.config).items():
            if (record := state.service(name)) is not None:
                nodes = [member.nodeid for member in list_checking_members(state, record)]
                yield from (
                    (record, endpoint) for endpoint in endpoints if me in nodes[: 1 + endpoint.observers]
                )

    def _create_check(
        self, state: ClusterState, record: ServiceRecord, source: ServiceRecord, endpoint: Endpoint
    ) -> MonitoredEndpoint:
        assert record.owner is not None
        setup, node = self._runtime.setup, state.node(record.owner)
        if (path := setup.agents.programs[ENDPOINT.type].path) != ENDPOINT.type:
            endpoint = Endpoint(name=endpoint.name, error=f"{path} replaces the built-in endpoint agent")
        # A new daemon or observer must not grant the startup_wait of a service that has run for long.
        now_s = time.monotonic()
        running_s = min(
            self._starts.estimate_running_s(state, service_record, now_s)
            for service_record in (record, source)
        )
        startup_s = endpoint.startup_wait_s - (0 if record.intent else running_s)
        return MonitoredEndpoint(
            endpoint.bind_to_node((node and node.address) or state.name_of(record.owner)),
            is_owner=record.owner == setup.me.nodeid,
            startup_until_s=now_s + (0 if source.awaited_checks else startup_s),  # clients wait meanwhile
            get_last_start_s=partial(self._services.get_last_start_s, record.name),
            is_server_busy=lambda: record.name in self._hangs.busy,
        )


def _has_reported_result(state: ClusterState, record: ServiceRecord, endpoint: Endpoint) -> bool:
    """Return True if any node has a result for the endpoint from this run of the instance."""
    reports = filter(None, (member.endpoints.get(record.name) for member in state.members))
    run = record.generation, get_checked_definition(record)
    return any(
        (report.generation, report.definition) == run and endpoint.name in report.by_name
        for report in reports
    )
