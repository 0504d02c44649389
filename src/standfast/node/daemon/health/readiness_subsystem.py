"""Decides when this node checks whether services would start on it, and reports the results to the cluster."""

import asyncio
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import override

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.participant_events import ReadinessChecked
from standfast.cluster.services.readiness import get_instance_on
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.instances import make_copy_name
from standfast.conf.model import Cluster
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.forkserver import ForkServer
from standfast.node.attributes.check_run import CheckExecutor
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.health.image_pulls import ImagePuller
from standfast.node.daemon.health.readiness_process import CheckerRunner
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.service_subsystem import ServiceSubsystem
from standfast.node.daemon.startup_inputs import build_helper_environment
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.event_loop_yielding import run_in_thread_if_large_input
from standfast.node.services.duplicates import DuplicateSearch
from standfast.node.services.readiness_inputs import (
    OwnerReport,
    ServiceNeeds,
    add_findings,
    collect_service_needs,
    compare_with_owner,
    has_service_operations,
    limit_results,
    list_virtual_ips,
    localize_agents,
    update_owner_reports,
)
from standfast.services.scheduler.placement import make_constraints
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.control.readiness import (
    CheckProposedServices,
    CheckReadiness,
    ReadinessAnswer,
    ReadinessQuestion,
)
from standfast.wire.health import Check, WarningFields
from standfast.wire.protocol_versions import LOCAL_DATA_SINCE
from standfast.wire.readiness import (
    CheckRequest,
    FindingKind,
    Readiness,
    ReadinessFinding,
    ServiceResult,
    ServiceToCheck,
)

INTERVAL_S = 90.0  # between checks of all services, and the timeout of one
RETRY_S = 15.0  # between checks of the services that are not ready
SETTLE_S = 2.0  # after a change, so that one check covers a whole failover and does not compete with it
SETTLE_ROUNDS_MAX = 10  # while services keep being probed, started or stopped
FAILBACK_WAIT_S_MAX = 5.0  # how long failbacks wait for the first check
WARNINGS_MAX = 4

_NO_RESULT = ReadinessFinding(
    readiness=Readiness.UNKNOWN,
    resource="",
    cause="the check did not finish",
    remedy="look for a hung disk or a high load with: standfast doctor",
)


class _Input(Struct, frozen=True):
    """What the cluster contributes to a service's result. A change makes a new check due."""

    service: ServiceToCheck
    owner: OwnerReport
    has_started_here: bool
    is_running_elsewhere: bool


class _Checked(Struct, frozen=True):
    """The last result for a service. `validation` has the findings of `validate-all`, which periodic checks keep."""

    given: _Input
    begun_s: float
    result: ServiceResult
    validation: tuple[ReadinessFinding, ...]


class ReadinessSubsystem(Subsystem):
    """The readiness checks of one daemon. No start or stop waits for them, except a failback to a joining node."""

    def __init__(
        self, runtime: DaemonRuntime, services: ServiceSubsystem, executor: AgentExecutor, server: ForkServer
    ) -> None:
        self.on_change: Callable[[], None] = lambda: None
        self._runtime = runtime
        self._me = runtime.setup.me
        self._services = services
        self._checker = CheckerRunner(server, build_helper_environment(runtime.setup))
        self._check_executor = CheckExecutor(executor, build_helper_environment(runtime.setup))
        self._images = ImagePuller(self._checker, runtime.tasks, self._check_again)
        self._changed = asyncio.Event()
        self._seen: ClusterState | None = None
        self._was_in_maintenance = False
        self._needs: tuple[Cluster, ServiceNeeds, int] | None = None  # with the number of known agents
        self._owners: Mapping[str, OwnerReport] = {}
        self._checked: dict[str, _Checked] = {}
        self._results: tuple[ServiceResult, ...] | None = None
        self._warnings: list[WarningFields] = []
        self._unsearched: dict[str, ServiceResult] = {}  # the new results of services that run elsewhere
        self._outdated: set[str] = set()  # by the search for duplicates
        self._duplicates = DuplicateSearch(
            services.service_manager,
            runtime.setup.agents.programs,
            runtime.get_participant,
            self._check_again,
        )

    @override
    def start(self) -> None:
        """Make failbacks to this node wait for its first check."""
        self._runtime.dispatcher.dispatch(ReadinessChecked(is_pending=True))

    @override
    def handle_state_change(self) -> None:
        """Wake the loop if the replicated state has changed."""
        if (state := self._runtime.get_participant().session.state) is not self._seen:
            self._seen = state
            self._was_in_maintenance |= state is not None and state.maintenance is not None
            self._duplicates.handle_state_change()
            self._changed.set()

    @override
    async def run(self) -> None:
        """Check after changes and at intervals, until cancelled. Maintenance mode suspends this."""
        await self._check_for_failback()
        all_at_s, retry_at_s = time.monotonic() + INTERVAL_S, time.monotonic() + RETRY_S
        while True:
            await self._wait_until_settled()
            self._changed.clear()
            now_s, due = time.monotonic(), set[str]()
            if self._was_in_maintenance and (state := self._get_state()) and state.maintenance is None:
                # Results that the work has outdated must be replaced before they raise an alert.
                self._was_in_maintenance, all_at_s = False, now_s
            if now_s >= retry_at_s:
                retry_at_s = now_s + RETRY_S
                due = {
                    result.name
                    for result in self._results or ()
                    if result.readiness is Readiness.NOT_READY
                    and result.findings[0].kind != FindingKind.LOCAL_DATA
                }
            if now_s >= all_at_s:
                all_at_s, due = now_s + INTERVAL_S, set(self._checked)
                await self._find_missing_agents()
            due, self._outdated = due | self._outdated, set()
            if (state := self._get_state()) is not None and state.maintenance is None:
                await self._check_services(due, INTERVAL_S)
                self._search_duplicates()
            with suppress(TimeoutError):
                async with asyncio.timeout(min(all_at_s, retry_at_s) - time.monotonic()):
                    await self._changed.wait()

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """Kill the running checkers."""
        await self._checker.kill_children()

    def list_warnings(self) -> Iterator[tuple[Check, WarningFields]]:
        """Yield the `programs` warnings, which earlier releases and existing alert rules read."""
        return ((Check.PROGRAMS, warning) for warning in self._warnings)

    async def answer_question(self, question: ReadinessQuestion) -> ReadinessAnswer:
        """Run a requested check. Changed results enter the log before the answer does."""
        if self._get_state() is None:
            return ReadinessAnswer(silent_nodes=(self._me.name,))
        if isinstance(question, CheckProposedServices) and question.checks:
            return ReadinessAnswer(
                check_results=await self._check_executor.try_checks(question.checks, self._me.name)
            )
        if isinstance(question, CheckProposedServices):
            programs = self._runtime.setup.agents.programs
            services = [localize_agents(service, programs) for service in question.services]
            request = self._build_request(services, question.mount_points, question.timeout_s)
            found = await self._checker.run(replace(request, is_proposal=True))
            not_ready = (
                replace(result, facts=())
                for result in found.values()
                if result.readiness is Readiness.NOT_READY
            )
            return ReadinessAnswer(not_ready=limit_results(not_ready))
        await self._find_missing_agents()
        until_s = time.monotonic() + question.timeout_s
        await self._check_services(set(question.services or self._checked), question.timeout_s, question)
        if not question.is_for_plan:
            await self._probe_duplicates(until_s - time.monotonic())
        await self._runtime.dispatcher.wait_until_idle()
        return ReadinessAnswer()

    def _check_again(self, service: str) -> None:
        self._outdated.add(service)
        self._changed.set()

    def _search_duplicates(self) -> None:
        """Begin to search for and stop the duplicates of the services that have been checked since their last search."""
        for name, result in tuple(self._unsearched.items()):
            if name not in self._outdated and self._duplicates.begin(result, may_stop=True):
                del self._unsearched[name]

    async def _probe_duplicates(self, timeout_s: float) -> None:
        """Add the duplicates that only an agent can find to a requested check, which itself stops nothing."""
        for result in self._unsearched.values():
            self._duplicates.begin(result, may_stop=False)
        await self._duplicates.wait(timeout_s)
        self._changed.set()
        if (state := self._get_state()) is not None:
            self._report_results(state)

    def _get_state(self) -> ClusterState | None:
        """Return the replicated state if this node is an active member."""
        state = self._runtime.get_participant().session.state
        member = None if state is None else state.member(self._me.nodeid)
        return state if member is not None and member.status is MemberStatus.ONLINE else None

    async def _check_for_failback(self) -> None:
        """Once this node is a member, check without delay if a service may be about to fail back to it."""
        while (state := self._get_state()) is None:
            self._changed.clear()
            await self._changed.wait()
        has_preferences = any(service.domain or service.rules for service in state.config.rm.services)
        if state.maintenance is None and any(
            record.owner not in (None, self._me.nodeid) and (has_preferences or record.home is not None)
            for record in state.services
        ):
            check = self._runtime.tasks.create_task(self._check_services((), INTERVAL_S))
            await asyncio.wait([check], timeout=FAILBACK_WAIT_S_MAX)
        self._runtime.dispatcher.dispatch(ReadinessChecked(results=self._results))

    async def _wait_until_settled(self) -> None:
        for _ in range(SETTLE_ROUNDS_MAX):
            await asyncio.sleep(SETTLE_S)
            state = self._get_state()
            if state is None or not has_service_operations(state):
                return

    async def _check_services(
        self, due: Collection[str], timeout_s: float, asked: CheckReadiness | None = None
    ) -> None:
        """Check the services that are `due` and those whose input has changed, and report the results."""
        if (state := self._get_state()) is None:
            return
        begun_s, needs = time.monotonic(), await self._load_needs(state)
        inputs = self._collect_inputs(state, needs)
        chosen = [
            given.service
            for name, given in inputs.items()
            if name in due or name not in self._checked or self._checked[name].given != given
        ]
        # If the time runs out, the services that were left over come first in the next check.
        chosen.sort(
            key=lambda service: (
                service.name in self._checked and not self._checked[service.name].result.findings
            )
        )
        request = replace(
            self._build_request(chosen, needs.mount_points, timeout_s),
            running_here=frozenset(
                service.name for service in chosen if inputs[service.name].has_started_here
            ),
            running_elsewhere=frozenset(
                service.name for service in chosen if inputs[service.name].is_running_elsewhere
            ),
        )
        to_validate = tuple(
            service
            for service in (chosen if asked is not None and not asked.is_for_plan else ())
            if any(resource.agent for resource in service.resources)
            and (service.name in due or not (asked and asked.services))
        )
        results, validated = await asyncio.gather(
            self._checker.run(request),
            self._checker.run(replace(request, services=to_validate, runs_validate_all=True)),
        )
        if (after := self._get_state()) is None or after.config is not state.config:
            return
        for name in (
            service.name for service in chosen if not self._is_outdated(inputs[service.name], state, after)
        ):
            result = results.get(name) or ServiceResult(name=name, findings=(_NO_RESULT,))
            result = add_findings(result, needs.load_failures.get(name, ()))
            result = self._images.handle_result(request, inputs[name].service, result)
            self._unsearched.pop(name, None)
            if inputs[name].is_running_elsewhere and not request.prefix:  # else the nodes share one machine
                self._unsearched[name] = result
            # The short timeout of a plan must not replace a result with "unknown".
            if (
                asked is None
                or asked.nodes
                or not asked.is_for_plan
                or result.readiness is not Readiness.UNKNOWN
            ):
                self._store_result(inputs[name], begun_s, result, validated.get(name))
        self._checked = {name: self._checked[name] for name in inputs if name in self._checked}
        self._unsearched = {name: result for name, result in self._unsearched.items() if name in inputs}
        self._duplicates.retain(inputs)
        self._report_results(after)

    async def _find_missing_agents(self) -> None:
        """Search again for the agents that a service lacks."""
        if self._needs is not None and self._needs[1].load_failures:
            await self._services.discovery.rescan_agents(self._runtime.get_participant().session.document)

    async def _load_needs(self, state: ClusterState) -> ServiceNeeds:
        """Return what the active services need. It changes with the configuration, and when agents are found."""
        agents = len(self._runtime.setup.agents.programs)
        if self._needs is None or self._needs[0] is not state.config or self._needs[2] != agents:
            needs = await run_in_thread_if_large_input(
                state.document, partial(self.collect_needs, state.config)
            )
            self._needs = state.config, needs, agents
        return self._needs[1]

    def collect_needs(self, config: Cluster) -> ServiceNeeds:
        """Return what the services of any configuration need. May be called from a thread."""
        forest = self._services.service_manager.definitions.build_forest(config)
        return collect_service_needs(config, forest, self._runtime.setup.agents.programs)

    def _collect_inputs(self, state: ClusterState, needs: ServiceNeeds) -> dict[str, _Input]:
        """Return the input for each service that its failover domain allows on this node."""
        me, rm, inputs = self._me, state.config.rm, dict[str, _Input]()
        self._owners = update_owner_reports(self._owners, state, me.nodeid)
        excluded = {domain.name for domain in rm.domains if not domain.allows(me.name)}
        for service in rm.services:
            record = state.service(get_instance_on(service, me.name))
            if record is not None and service.domain not in excluded:
                owner = self._owners.get(service.name, OwnerReport())
                is_only_probed = record.state is ServiceState.STARTED and record.owner != me.nodeid
                checked = replace(
                    needs.services[service.name],
                    is_active_here=me.nodeid in record.may_run_on and not is_only_probed,
                    listeners=owner.listeners,
                    disks=record.disks,
                    needs_data=needs.services[service.name].needs_data
                    and state.protocol >= LOCAL_DATA_SINCE
                    and (record.owner or record.last_owner) not in (None, me.nodeid),
                )
                has_started = record.owner == me.nodeid and record.state is ServiceState.STARTED
                # An operator may move a frozen service by hand.
                is_elsewhere = is_only_probed and not record.frozen and state.maintenance is None
                inputs[service.name] = _Input(checked, owner, has_started, is_elsewhere)
        return inputs

    def _build_request(
        self, services: Collection[ServiceToCheck], mount_points: tuple[str, ...], timeout_s: float
    ) -> CheckRequest:
        setup = self._runtime.setup
        configured = self._needs[1].services.values() if self._needs and services else ()
        return CheckRequest(
            services=tuple(services),
            path=setup.path,
            nodename=self._me.name,
            prefix=setup.paths.prefix,
            mount_points=mount_points,
            addresses=list_virtual_ips((*configured, *services)),
            batch_timeout_s=timeout_s,
        )

    def _find_record(self, state: ClusterState, name: str) -> ServiceRecord | None:
        return state.service(name) or state.service(make_copy_name(ServiceName(name), self._me.name))

    def _is_outdated(self, given: _Input, before: ClusterState, after: ClusterState) -> bool:
        """Return True if a service came or left during its check, which may have seen its own ports, or no files."""
        old, new = (self._find_record(state, given.service.name) for state in (before, after))
        if old is None or new is None or old.generation == new.generation:
            return False
        if given.service.is_active_here:
            return given.has_started_here
        return self._me.nodeid in (new.last_owner, *new.may_run_on)

    def _store_result(
        self, given: _Input, begun_s: float, result: ServiceResult, validated: ServiceResult | None
    ) -> None:
        last = self._checked.get(result.name)
        validation: tuple[ReadinessFinding, ...] = ()
        if validated is not None:
            validation = tuple(
                replace(finding, kind=FindingKind.VALIDATION.value)
                for finding in validated.findings
                if finding not in result.findings
            )
        elif last is not None and last.given.service.resources == given.service.resources:
            is_disproved = given.has_started_here and not last.given.has_started_here
            validation = () if is_disproved else last.validation
        if last is None or last.begun_s <= begun_s:
            result = add_findings(result, compare_with_owner(result, given.owner))
            self._checked[result.name] = _Checked(given, begun_s, result, validation)
        elif validated is not None:  # a later check has overtaken this one
            self._checked[result.name] = replace(last, validation=validation)

    def _report_results(self, state: ClusterState) -> None:
        results = limit_results(
            self._duplicates.complete_result(
                add_findings(checked.result, checked.validation),
                is_running_elsewhere=checked.given.is_running_elsewhere,
            )
            for checked in self._checked.values()
        )
        warnings: dict[str, WarningFields] = {}
        if not_ready := [(result.name, finding) for result in results if (finding := result.obstacle)]:
            constraints = make_constraints(build_scheduler_context(state, state.now_ms).placement)
            for name, finding in not_ready:
                record = self._find_record(state, name)
                if record is not None and constraints.is_eligible(record.name, self._me.nodeid):
                    problem = f"{finding.cause}, so {name} cannot start on this node"
                    warnings.setdefault(finding.cause, WarningFields(problem, finding.remedy))
        self._warnings = list(warnings.values())[:WARNINGS_MAX]
        self.on_change()
        if results != self._results:
            self._results = results
            self._runtime.dispatcher.dispatch(ReadinessChecked(results=results))
