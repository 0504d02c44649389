"""Stops the resources that run on this node although their service is started on another one.

The readiness checker recognizes addresses, programs, containers and units. Scripts, external agents and exclusive
storage are probed here with their own status check. What is certainly the same resource gets a precautionary stop,
which leaves the node's own addresses and mounts alone. Everything else is only reported.

The status check of a script or an external agent may describe the owner's instance: it may always succeed, read a shared
PID file or request the service's URL. Its stop could then harm that instance. Such a check is therefore trusted only
after it has failed here while the service was started elsewhere. It loses that trust if it still succeeds after a stop,
or if the service has restarted between a stop and the next success. No resource is stopped more than STOPS_MAX times a day.
A file in /run records the trust, so that the next daemon stops a second instance that it finds at its first probe.

The cluster does not know of these stops. An operation that it assigns to this node meanwhile waits for the running stop,
and no further one begins.
"""

import asyncio
import math
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from standfast.checksums import compute_checksum
from standfast.cluster.maintenance.node_marks import list_active_marks
from standfast.cluster.modes import is_managed, may_take_initiative
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.state import MemberStatus
from standfast.conf.agent_traits import Trait, has_trait
from standfast.conf.resource_identity import is_single_node_resource
from standfast.ids import ServiceName
from standfast.linux.file_replacement import remove_file
from standfast.node.agents.installed_agents import AgentProgram
from standfast.node.services.all_services import LocalServiceManager
from standfast.node.services.readiness_inputs import add_findings
from standfast.node.services.survey import has_passive_check
from standfast.node.services.walker import WalkContext
from standfast.resources.agent_call import NOT_RUNNING, PROMOTED, UNPROMOTED, AgentOperation
from standfast.resources.order import start_order
from standfast.resources.resource import ResourceNode
from standfast.resources.walk import make_shallowest_check, make_step
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.wire.ledger import DUPLICATE_STOPPED, DUPLICATE_SUSPECTED
from standfast.wire.paths import paths_under
from standfast.wire.readiness import FindingKind, Readiness, ReadinessFinding, ServiceResult

SEARCHES_MAX = 2  # at a time, so that they do not compete with the checks of this node's own services
PROBE_SPACING_S = (
    1.5  # on average, between the periodic probes of services; each costs about 30 ms of CPU time
)
STOPS_MAX = 3  # of one resource within STOP_WINDOW_S; something keeps starting it after that
STOP_WINDOW_S = 24 * 3600.0
EXIT_WAITS_S = (
    0.0,
    1.0,
    4.0,
)  # before each probe after a stop, which may return before its program has exited

_GENERIC_ERROR = 1  # which many scripts return if their program is not running


class _History(Struct):
    """What this daemon has learned about one resource. The first four fields concern an unverified status check."""

    trust_file: Path
    is_trusted: bool = False
    is_disproved: bool = False  # it has succeeded after a successful stop, so it is never trusted again
    stopped_in: int | None = None  # the service's generation at the last stop, until a later probe fails
    stops_s: tuple[float, ...] = ()
    has_failed_stop: bool = False
    is_suspicion_logged: bool = False

    def save_trust(self) -> None:
        """Record the trust, except between a stop and the probe that shows whether the stop has harmed the owner."""
        if self.is_trusted and self.stopped_in is None:
            with suppress(OSError):  # the next daemon then only reports a second instance
                self.trust_file.parent.mkdir(exist_ok=True)
                self.trust_file.touch()
        else:
            remove_file(self.trust_file)


class DuplicateSearch:
    """Finds, stops and reports the duplicates on one node."""

    def __init__(
        self,
        manager: LocalServiceManager,
        programs: Mapping[str, AgentProgram],
        get_participant: Callable[[], Participant],
        on_change: Callable[[ServiceName], None],
    ) -> None:
        """`on_change` is called when a service's readiness result is outdated."""
        self._manager = manager
        self._programs = programs
        self._get_participant = get_participant
        self._on_change = on_change
        self._slots = asyncio.Semaphore(SEARCHES_MAX)
        self._searches: dict[ServiceName, asyncio.Task[None]] = {}
        self._cancels: dict[ServiceName, asyncio.Future[None]] = {}  # of the searches that have a slot
        self._searched_s: dict[ServiceName, float] = {}  # when the last search began
        self._histories: dict[ServiceName, dict[object, _History]] = {}
        self._findings: dict[ServiceName, dict[str, ReadinessFinding]] = {}  # of the probes, by resource

    def begin(self, result: ServiceResult, *, may_stop: bool) -> bool:
        """Begin a search, given the checker's result. Return False if it must wait for the service or another search."""
        name = ServiceName(result.name)
        if name in self._searches or self._find_settled_record(name) is None:
            return False
        certain = {found.resource for found in result.findings if found.kind == FindingKind.DUPLICATE}
        age_s = time.monotonic() - self._searched_s.get(name, -math.inf)
        is_routine = may_stop and not certain and not self._findings.get(name)
        if is_routine and age_s < PROBE_SPACING_S * (len(self._searched_s) - 1):
            return True
        if (root := self._get_root(name)) and (certain or any(map(self._needs_probe, start_order(root)))):
            self._searched_s[name] = time.monotonic()
            self._searches[name] = self._manager.tasks.create_task(
                self._search(name, root, certain, may_stop)
            )
        return True

    async def wait(self, timeout_s: float) -> None:
        """Wait for the searches in progress."""
        if self._searches:
            await asyncio.wait(self._searches.values(), timeout=max(0, timeout_s))

    def complete_result(self, result: ServiceResult, *, is_running_elsewhere: bool) -> ServiceResult:
        """Return the checker's result with the findings of the probes, and without resources that other services use."""
        name = ServiceName(result.name)
        if not is_running_elsewhere:
            self._findings.pop(name, None)
        elif any(finding.is_duplicate for finding in result.findings):
            result = replace(result, findings=tuple(self._select_findings(name, result.findings)))
        return add_findings(result, self._findings.get(name, {}).values())

    def retain(self, services: Collection[str]) -> None:
        """Forget all other services."""
        self._searched_s = {name: at_s for name, at_s in self._searched_s.items() if name in services}
        for name in self._histories.keys() - services:
            for history in self._histories.pop(name).values():
                remove_file(history.trust_file)
        self._findings = {name: known for name, known in self._findings.items() if name in services}

    def handle_state_change(self) -> None:
        """Cancel the probes of services that no longer run elsewhere, and may be about to start here."""
        for name, cancel in self._cancels.items():
            if not cancel.done() and self._find_settled_record(name) is None:
                cancel.set_result(None)

    def _select_findings(
        self, name: ServiceName, findings: Collection[ReadinessFinding]
    ) -> Iterator[ReadinessFinding]:
        root, tree = self._get_root(name), self._manager.get_runner(name).tree
        shared = (
            {_get_label(node) for node in start_order(root) if tree.is_used_by_others(node)} if root else ()
        )
        for finding in findings:
            if not finding.is_duplicate:
                yield finding
            elif finding.resource not in shared:
                yield replace(finding, kind=FindingKind.DUPLICATE.value)

    def _get_root(self, name: ServiceName) -> ResourceNode | None:
        tree = self._manager.definitions.get_tree(name)
        return None if tree is None else tree.root

    def _get_history(self, name: ServiceName, node: ResourceNode) -> _History:
        known, key = self._histories.setdefault(name, {}), (_get_label(node), node.parameters)
        if key not in known:
            checksum = compute_checksum(repr((name, *key)).encode(), size=16)
            file = Path(paths_under(self._manager.prefix).run_dir, "trusted-monitors", checksum)
            known[key] = _History(file, is_trusted=file.exists())
        return known[key]

    def _is_unverified(self, node: ResourceNode) -> bool:
        """Return True if the resource's status check is not Standfast's own code."""
        program = self._programs.get(node.type.lower())
        return program is not None and (program.path == "script" or "/" in program.path)

    def _needs_probe(self, node: ResourceNode) -> bool:
        """Return True if only the resource's agent can tell whether it runs, and it must not run on two nodes."""
        if not has_passive_check(node):
            return False
        is_exclusive = is_single_node_resource(node.type.lower(), dict(node.parameters))
        if self._is_unverified(node):
            return is_exclusive or not has_trait(node.type, Trait.WRITES_NOTHING)
        return is_exclusive and has_trait(node.type, Trait.STORAGE)

    def _find_settled_record(self, name: ServiceName) -> ServiceRecord | None:
        """Return a service's record if it is started on another active member, and nothing of it may run here."""
        participant = self._get_participant()
        state, me = participant.session.state, participant.session.me.nodeid
        record = None if state is None else state.service(name)
        if state is None or record is None or record.owner is None or record.owner == me:
            return None
        owner = state.member(record.owner)
        is_settled = (
            record.state is ServiceState.STARTED
            and record.is_held_only_by(record.owner)
            and record.intent is None
            and record.running_definition == record.definition
            and owner is not None
            and owner.status is MemberStatus.ONLINE
        )
        is_permitted = is_managed(state, record) and compute_permission(participant).may_act
        return record if is_settled and is_permitted and self._manager.get_runner(name).is_idle else None

    def _may_stop(self, record: ServiceRecord) -> bool:
        """Return False while services are locked, or an operator maintains this node."""
        session = self._get_participant().session
        assert session.state is not None
        is_maintained = session.me.nodeid in list_active_marks(session.state)
        return may_take_initiative(session.state, record) and not is_maintained

    async def _search(
        self, name: ServiceName, root: ResourceNode, certain: Collection[str], may_stop: bool
    ) -> None:
        """Examine a service's resources in their stop order. `certain` are those that the checker has found."""
        async with self._slots:
            await self._manager.time_slice.acquire()
            cancel = self._cancels[name] = asyncio.get_running_loop().create_future()
            context = WalkContext(
                service=name,
                root=root,
                running=self._manager.iter_running_trees,
                cancel=cancel,
                is_search=True,
                tracker=self._manager.get_runner(name).tree,
            )
            findings, has_stopped = await self._examine_resources(context, certain, may_stop)
        del self._searches[name], self._cancels[name]
        if has_stopped or findings != self._findings.get(name, {}):
            self._findings[name] = findings
            self._on_change(name)

    async def _examine_resources(
        self, context: WalkContext, certain: Collection[str], may_stop: bool
    ) -> tuple[dict[str, ReadinessFinding], bool]:
        """Return the findings of the probes that remain after the stops, and whether anything was stopped."""
        name, findings, has_stopped = context.service, dict[str, ReadinessFinding](), False
        for node in reversed(tuple(start_order(context.root))):
            label, is_probed = _get_label(node), self._needs_probe(node)
            if not is_probed and label not in certain:
                continue
            history = self._get_history(name, node)
            is_running = await self._probe(context, node) if is_probed else True
            if (record := self._find_record_for(context, node)) is None or is_running is None:
                continue
            if not is_running:
                history.is_trusted, history.stopped_in = not history.is_disproved, None
                history.has_failed_stop = False
                history.save_trust()
                continue
            if history.stopped_in not in (
                None,
                record.generation,
            ):  # the stop may have hit the owner's instance
                history.is_trusted = False
            if may_stop and self._is_stop_due(node, history) and self._may_stop(record):
                history.stopped_in = record.generation
                history.save_trust()
                if await self._stop(context, node, history):
                    has_stopped = True
                    continue
                may_stop = not history.has_failed_stop  # it may still use the resources that precede it
            if is_probed:
                findings[label] = self._report(name, node, history)
        return findings, has_stopped

    def _find_record_for(self, context: WalkContext, node: ResourceNode) -> ServiceRecord | None:
        """Return the service's record if the resource must not run here. The result holds until the next await."""
        name = context.service
        if context.cancel.done() or self._get_root(name) != context.root:
            return None
        is_used = self._manager.get_runner(name).tree.is_used_by_others(node)
        return None if is_used else self._find_settled_record(name)

    def _is_stop_due(self, node: ResourceNode, history: _History) -> bool:
        if has_trait(
            node.type, Trait.GUEST
        ):  # an operator may be migrating it, so it may be the only instance
            return False
        recent = [at_s for at_s in history.stops_s if time.monotonic() - at_s < STOP_WINDOW_S]
        return len(recent) < STOPS_MAX and (history.is_trusted or not self._is_unverified(node))

    async def _probe(self, context: WalkContext, node: ResourceNode) -> bool | None:
        """Return whether a resource runs here, or None if that is unknown or does not matter."""
        if (call := make_shallowest_check(node)) is None or self._find_record_for(context, node) is None:
            return None
        outcome = await self._manager.walker.query(context, call)
        if outcome is None or outcome.timed_out or outcome.cancelled:
            return None
        if outcome.exit_code in PROMOTED or outcome.exit_code in UNPROMOTED:
            return True
        return False if outcome.exit_code in (NOT_RUNNING, _GENERIC_ERROR) else None

    async def _stop(self, context: WalkContext, node: ResourceNode, history: _History) -> bool:
        """Stop a resource and return whether it is gone. The stop is never cancelled: a start would find it half done."""
        history.stops_s = (*history.stops_s, time.monotonic())[-STOPS_MAX:]
        uncancelled = replace(context, cancel=asyncio.get_running_loop().create_future())
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._manager.get_runner(context.service).delay_operation([ended])
        outcome = await self._manager.walker.query(uncancelled, make_step(node, AgentOperation.STOP).call)
        ended.set_result(None)
        is_stopped = outcome is not None and not outcome.timed_out and outcome.exit_code == 0
        subject = f"a second instance of {_describe(node)} on {self._get_participant().session.me.name}"
        if not is_stopped and not history.has_failed_stop:
            self._manager.record_event(
                DUPLICATE_SUSPECTED, context.service, f"{subject} could not be stopped"
            )
        history.has_failed_stop = not is_stopped
        if is_stopped and self._is_unverified(node) and await self._keeps_running(context, node):
            history.is_trusted, history.is_disproved = False, True
            return False
        if is_stopped:
            text = f"stopped {subject}, which was started outside the cluster"
            self._manager.record_event(DUPLICATE_STOPPED, context.service, text)
        return is_stopped

    async def _keeps_running(self, context: WalkContext, node: ResourceNode) -> bool:
        for wait_s in EXIT_WAITS_S:
            await asyncio.wait([context.cancel], timeout=wait_s)
            if not await self._probe(context, node):
                return False
        return True

    def _report(self, name: ServiceName, node: ResourceNode, history: _History) -> ReadinessFinding:
        """Return the finding for a resource whose probe succeeds. A check that is not trusted is logged once."""
        if history.is_trusted or not self._is_unverified(node):
            return ReadinessFinding(
                readiness=Readiness.NOT_READY,
                resource=_get_label(node),
                cause=f"{_describe(node)} was started outside the cluster",
                remedy="stop it, and disable whatever starts it",
                kind=FindingKind.DUPLICATE.value,
            )
        cause = f"the status check of {_describe(node)} succeeds"
        if not history.is_suspicion_logged:
            history.is_suspicion_logged = True
            text = f"{cause} on {self._get_participant().session.me.name} too; it may not test the local node"
            self._manager.record_event(DUPLICATE_SUSPECTED, name, text)
        return ReadinessFinding(
            readiness=Readiness.READY,
            resource=_get_label(node),
            cause=cause,
            remedy="stop the second instance, or make the status check test only its own node",
            kind=FindingKind.DUPLICATE.value,
        )


def _get_label(node: ResourceNode) -> str:
    return f"{node.type}:{node.name}"


def _describe(node: ResourceNode) -> str:
    return f'{node.type} "{node.name}"'
