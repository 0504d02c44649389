"""The little world in which the stories of this room happen: nodes, services, agents, and one coordinator.

Setting up: `nodes 1 2 3`, `domain NAME [ordered=1] [restricted=1] [nofailback=1] 1:PRIORITY 2 ...`, `service NAME
[KEY=VALUE ...]` (or a changed one, later). `begin` makes the records (`begin anywhere`: nobody knows where they run);
nothing happens before. `deadline` tells when to look again.

Agents: they do what they are asked at once, unless `start_fails|stop_fails SERVICE 1,2` (until `works SERVICE`); after
`by hand` each run ends with `ended N SERVICE ok|failed [text=...]`.

Events: `ask OPTION SERVICE by=N [on=N]` (as clusvcadm; `-eF` is -e -F), `check SERVICE failed [text=...]`, `stops N SERVICE`
and `found N SERVICE` (it runs no more, or runs, though nobody asked for it), `dies N`, `fenced N`, `joins N`, `leaves N`,
`away N`, `returns N`, `quorum N lost|back`, `time MS`, `redefine SERVICE`, `remove SERVICE`,
`drain N`, `undrain N`, `lock`, `unlock`, `part SERVICE stops [text=...]` (one that is not critical),
`part SERVICE runs` (again, without an operator's doing).

`vm:NAME` is a virtual machine. It is where it was started, or went by `ended N vm:NAME ok`, or `carried vm:NAME N` without
the cluster; `stays vm:NAME` makes its migrations fail.
"""

from collections.abc import Callable

from msgspec.structs import replace
from tests.support.scenario_files import words

from standfast.conf.model import FailoverDomain, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler import coordinator_decisions
from standfast.services.scheduler.placement import PlacementContext
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state import transitions
from standfast.services.state.proposal import (
    Answer,
    FinishOperation,
    Freeze,
    ServiceFact,
    ServiceProposal,
    ServiceRequest,
    Stop,
)
from standfast.services.state.record import (
    ServiceRecord,
    ServiceState,
    add_possible_host,
    get_migration_target,
)
from standfast.services.tests.story_agents import StoryAgents
from standfast.services.tests.story_services import failover_domain, nodeid_of, plain_service
from standfast.services.tests.story_telling import decided, line_of, reported
from standfast.services.work.reconcile import Phase, ServiceWork, reconcile_service
from standfast.services.work.tasks import ServiceTask
from standfast.wire.operations import Code, Operation
from standfast.wire.reasons import ReasonCode

OPERATIONS = {
    "-e": Operation.ENABLE,
    "-eF": Operation.ENABLE,
    "-d": Operation.DISABLE,
    "-s": Operation.STOP,
    "-r": Operation.RELOCATE,
    "-R": Operation.RESTART,
    "-Z": Operation.FREEZE,
    "-U": Operation.UNFREEZE,
    "-c": Operation.CONVALESCE,
    "-M": Operation.MIGRATE,
}
STEPS_MAX = 200  # a story that needs more never comes to rest


class ServiceStory:
    """Nodes with agents, the services' records, and the policy that looks at them."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.nodes: tuple[NodeId, ...] = ()
        self.online: set[NodeId] = set()
        self.dead: set[NodeId] = set()
        self.victims: set[NodeId] = set()
        self.away: set[NodeId] = set()
        self.leaving: set[NodeId] = set()
        self.inquorate: set[NodeId] = set()
        self.drained: set[NodeId] = set()
        self.moved_off: set[ServiceName] = set()
        self.locked = False
        self.domains: dict[str, FailoverDomain] = {}
        self.services: dict[ServiceName, Service] = {}
        self.records: tuple[ServiceRecord, ...] = ()
        self.requests: tuple[ServiceRequest, ...] = ()
        self.reported: set[tuple[NodeId, ServiceFact]] = set()
        self.agents = StoryAgents()
        self.begun = False
        self.asked = 0
        self.shown: list[str] = []

    def narrator(self, command: str) -> list[str]:
        """Carry out one command, let everything come to rest, and return what happened meanwhile."""
        (verb, *rest), options = words(command)
        if verb == "deadline":
            return [f"deadline {coordinator_decisions.next_deadline_ms(self.records, self.now_ms)}"]
        told = self._setting(verb, rest, options) or self._event(verb, rest, options)
        assert told, f"no such command: {command}"
        return self._settle() if self.begun else []

    def run_and_show(self) -> list[str]:
        """Return a line for each service, where that is news."""
        lines = [line_of(record) for record in self.records]
        if lines == self.shown:
            return []
        self.shown = lines
        return lines or ["no services"]

    # Commands

    def _setting(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        match verb, rest:
            case "nodes", _:
                self.nodes = tuple(nodeid_of(n) for n in rest)
                self.online = set(self.nodes)
            case "domain", [name, *members]:
                flags = dict.fromkeys(options, True)
                self.domains[name] = failover_domain(name, members, **flags)
            case "service", [name]:
                self.services[ServiceName(name)] = plain_service(name, options)
            case "begin", _:
                self.begun = True
                self.records = tuple(
                    ServiceRecord(
                        name=s.name,
                        state=ServiceState.STOPPED if s.autostart else ServiceState.DISABLED,
                        may_run_on=self.nodes if "anywhere" in rest else (),
                    )
                    for s in sorted(self.services.values(), key=lambda s: s.name)
                )
            case "by", ["hand"]:
                self.agents.by_hand = True
            case "start_fails", [name, nodes]:
                self.agents.start_fails[name] = {nodeid_of(n) for n in nodes.split(",")}
            case "stop_fails", [name, nodes]:
                self.agents.stop_fails[name] = {nodeid_of(n) for n in nodes.split(",")}
            case "stays", [name]:
                self.agents.stays.add(ServiceName(name))
            case "works", [name]:
                self.agents.stays.discard(ServiceName(name))
                self.agents.start_fails.pop(name, None)
                self.agents.stop_fails.pop(name, None)
            case _:
                return False
        return True

    def _event(self, verb: str, rest: list[str], options: dict[str, str]) -> bool:
        match verb, rest:
            case "ask", [option, name]:
                self._ask(option, ServiceName(name), options)
            case "ended", [nodeid, name, outcome]:
                self.agents.end(
                    nodeid_of(nodeid), ServiceName(name), outcome == "ok", options.get("text", "")
                )
            case "check", [name, "failed"]:
                self.agents.check_fails(ServiceName(name), options.get("text", "it does not answer"))
            case "stops", [nodeid, name]:
                self.agents.works.pop((nodeid_of(nodeid), ServiceName(name)), None)
            case "carried", [name, nodeid]:
                self.agents.guests[ServiceName(name)] = nodeid_of(nodeid)
            case "found", [nodeid, name]:
                found = ServiceWork(name=ServiceName(name), phase=Phase.RUNNING)
                self.agents.works[nodeid_of(nodeid), found.name] = found
            case "part", [name, "stops"]:
                self.agents.part_changes(ServiceName(name), options.get("text", "a part failed"))
            case "part", [name, "runs"]:
                self.agents.part_changes(ServiceName(name), "")
            case (("lock" | "unlock"), []):
                self.locked = verb == "lock"
                if not self.locked:
                    self._reconsider()
            case "time", [ms]:
                self.now_ms = max(self.now_ms, int(ms))
            case "quorum", [nodeid, "lost"]:
                self.inquorate.add(nodeid_of(nodeid))
            case "quorum", [nodeid, "back"]:
                self.inquorate.discard(nodeid_of(nodeid))
            case "redefine", [name]:
                self._change(name, lambda r: replace(r, definition=r.definition + 1, parked=False))
            case "remove", [name]:
                del self.services[ServiceName(name)]
                self._change(name, lambda r: replace(r, removed=True))
            case _, [nodeid]:
                return self._comes_or_goes(verb, nodeid_of(nodeid))
            case _:
                return False
        return True

    def _comes_or_goes(self, verb: str, nodeid: NodeId) -> bool:
        match verb:
            case "dies":
                self.online.discard(nodeid)
                self.dead.add(nodeid)
                self.victims.add(nodeid)
                self._forget_work(nodeid)
                self.agents.guests = {name: n for name, n in self.agents.guests.items() if n != nodeid}
                self.records = tuple(transitions.mark_migration_target_lost(r, nodeid) for r in self.records)
            case "fenced":
                self.victims.discard(nodeid)
                self.records = tuple(
                    transitions.mark_gone_from_node(r, nodeid, ReasonCode.OWNER_FENCED(), self._wall_s)
                    for r in self.records
                )
                self._reconsider()
            case "joins":
                self.dead.discard(nodeid)
                self.nodes = tuple(sorted({*self.nodes, nodeid}))
                self.online.add(nodeid)
                self._reconsider()
            case "leaves":
                self.leaving.add(nodeid)
            case "drain":
                self.drained.add(nodeid)
                self.moved_off = {r.name for r in self.records if r.owner == nodeid}
            case "undrain":
                self.drained.discard(nodeid)
                self._reconsider()
                self.records = tuple(
                    replace(r, home=nodeid) if r.name in self.moved_off else r for r in self.records
                )
            case "away":
                self.online.discard(nodeid)
                self.dead.add(nodeid)
                self.away.add(nodeid)
            case "returns":
                self.away.discard(nodeid)
                self.dead.discard(nodeid)
                self.online.add(nodeid)
                self._inventory(nodeid)
                self.records = tuple(replace(r, retry_at_ms=None) for r in self.records)
            case _:
                return False
        return True

    @property
    def _wall_s(self) -> int:
        return 1_000_000 + self.now_ms // 1000

    def _ask(self, option: str, name: ServiceName, options: dict[str, str]) -> None:
        self.asked += 1
        request = ServiceRequest(
            id=f"r{self.asked}",
            operation=OPERATIONS[option],
            service=name,
            asked_by=nodeid_of(options["by"]),
            target=nodeid_of(options["on"]) if "on" in options else None,
            by_domain=option == "-eF",
        )
        self.requests = (*self.requests, request)

    def _change(self, name: str, change: Callable[[ServiceRecord], ServiceRecord]) -> None:
        self.records = tuple(change(r) if r.name == name else r for r in self.records)

    def _reconsider(self) -> None:
        self.records = tuple(replace(r, parked=False, retry_at_ms=None, evaluate=True) for r in self.records)

    def _forget_work(self, nodeid: NodeId) -> None:
        self.agents.lose(nodeid)
        self.reported = {(n, fact) for n, fact in self.reported if n != nodeid}

    def _inventory(self, nodeid: NodeId) -> None:
        gone = "it did not run when the daemon joined"
        changes: dict[Phase, Callable[[ServiceRecord], ServiceRecord]] = {
            Phase.RUNNING: lambda r: transitions.adopt_running_service(r, nodeid),
            Phase.UNCLEAN: lambda r: transitions.adopt_running_service(r, nodeid),
            Phase.BROKEN: lambda r: add_possible_host(r, nodeid),
            Phase.STOPPED: lambda r: transitions.apply_not_running_report(
                r, nodeid, ReasonCode.TEXT(text=gone), self._wall_s
            ),
        }
        self.records = tuple(changes[self.agents.work(nodeid, r.name).phase](r) for r in self.records)

    # What happens by itself

    def _settle(self) -> list[str]:
        lines: list[str] = []
        for _ in range(STEPS_MAX):
            news = self._nodes_act()
            if news is None:
                news = self._coordinator_acts()
            if news is None:
                return lines
            lines.extend(news)
        raise AssertionError("it never comes to rest: " + "; ".join(lines[-10:]))

    def _nodes_act(self) -> list[str] | None:
        moved = False
        lines: list[str] = []
        for nodeid in sorted(set(self.nodes) - self.dead):
            names = {r.name for r in self.records} | {name for n, name in self.agents.works if n == nodeid}
            wanted = {name: self._wanted(nodeid, name) for name in sorted(names)}
            facts = {fact for fact in wanted.values() if isinstance(fact, ServiceFact)}
            self.reported = {(n, f) for n, f in self.reported if n != nodeid or f in facts}
            for task in wanted.values():
                if isinstance(task, ServiceTask):
                    moved = True
                    lines.extend(self.agents.begin(nodeid, task))
                elif task is not None and nodeid in self.online and (nodeid, task) not in self.reported:
                    moved = True
                    self.reported.add((nodeid, task))
                    lines.extend(self._report(nodeid, task))
        return lines if moved else None

    def _wanted(self, nodeid: NodeId, name: ServiceName) -> ServiceTask | ServiceFact | None:
        record = next((r for r in self.records if r.name == name), None)
        quorate = nodeid not in self.inquorate
        return reconcile_service(
            record,
            self.agents.work(nodeid, name),
            nodeid,
            may_start=quorate
            and (
                nodeid not in self.leaving
                or (record is not None and get_migration_target(record) is not None)
            ),
            must_stop="" if quorate else "no quorum",
        )

    def _report(self, nodeid: NodeId, fact: ServiceFact) -> list[str]:
        self._change(fact.service, lambda r: transitions.apply_service_report(r, fact, nodeid, self._wall_s))
        return [f"node {nodeid} {reported(fact)}"] if self.agents.by_hand else []

    def _coordinator_acts(self) -> list[str] | None:
        proposals = coordinator_decisions.decide_services(self._situation())
        return [line for p in proposals for line in self._fold(p)] if proposals else None

    def _situation(self) -> SchedulerContext:
        taking_part = tuple(n for n in sorted(self.online - self.victims) if n not in self.inquorate)
        return SchedulerContext(
            placement=PlacementContext(
                online=tuple(n for n in taking_part if n not in self.drained),
                names={n: f"node{n}" for n in self.nodes},
                domains=self.domains,
                services=self.services,
                records=self.records,
            ),
            requests=self.requests,
            victims=frozenset(self.victims),
            leaving=frozenset(self.leaving),
            now_ms=self.now_ms,
            drained=frozenset(self.drained.intersection(taking_part)),
            locked=self.locked,
            returning=bool(self.away - self.victims),
        )

    def _fold(self, proposal: ServiceProposal) -> list[str]:
        if isinstance(proposal, Answer):
            return self._finish(proposal.request, proposal.code, proposal.owner, proposal.text)
        before = next(r for r in self.records if r.name == proposal.service)
        after = transitions.apply_service_proposal(before, proposal, self._wall_s)
        changed = () if after is None else (after,)
        self.records = tuple(s for r in self.records for s in (changed if r is before else (r,)))
        lines = decided(proposal)
        if isinstance(proposal, Stop | FinishOperation) and proposal.superseded is not None:
            lines.extend(
                self._finish(proposal.superseded, Code.FAIL, None, "it was superseded by a later request")
            )
        if isinstance(proposal, FinishOperation) and proposal.request is not None:
            owner = None if after is None else after.owner
            lines.extend(self._finish(proposal.request, proposal.code, owner, proposal.text))
        if isinstance(proposal, Freeze):
            lines.extend(self._finish(proposal.request, Code.SUCCESS, None, ""))
        return lines

    def _finish(self, request_id: str, code: Code, owner: NodeId | None, text: str) -> list[str]:
        assert any(r.id == request_id for r in self.requests), f"{request_id} is answered twice"
        self.requests = tuple(r for r in self.requests if r.id != request_id)
        where = "" if owner is None else f" on {owner}"
        return [f"answer to {request_id}: {code.value} {code.name}{where}{': ' * bool(text)}{text}"]
