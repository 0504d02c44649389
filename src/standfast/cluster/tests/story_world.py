"""The world of this room's stories: machines, daemons, agents, disks and the network, and what must hold in it always."""

from collections.abc import Callable

from msgspec.structs import replace

from standfast.cluster.config.startup_offer import is_transient_rejection
from standfast.cluster.entry import decode, encode
from standfast.cluster.invariants import check_invariants
from standfast.cluster.participant_effects import (
    AnswerRequest,
    DropStagedConfig,
    Effect,
    ExitAfterRejection,
    Leave,
    LogEvent,
    MaintenanceTask,
    OfferConfig,
    PersistEpoch,
    Restart,
    Send,
    StageConfig,
    TakeInventory,
    TerminateNode,
    UseConfig,
    UseVotes,
    WriteConfig,
    WriteStore,
)
from standfast.cluster.participant_events import (
    ConfigOffered,
    ConfigStored,
    EntryDelivered,
    EpochStored,
    Event,
    FenceAttemptEnded,
    QuorumReported,
    RequestSubmitted,
    StagingFinished,
    StallEnded,
    TimePassed,
    ViewChanged,
)
from standfast.cluster.state import ClusterState, ConfigRequest, digest
from standfast.cluster.tests.story_agents import StoryAgents
from standfast.cluster.tests.story_configs import nodeids_of
from standfast.cluster.tests.story_machine import Machine
from standfast.cluster.tests.story_network import Post, StoryNetwork
from standfast.cluster.tests.story_telling import sent
from standfast.conf.model import Cluster
from standfast.fencing.domain import AttemptId, CancelAttempt, StartAttempt
from standfast.ids import NodeId
from standfast.membership import quorum
from standfast.membership.view import DepartureReason, View

OFFER = "offer-"  # how the requests begin that a daemon makes by itself
READS_MAX = 20_000  # a story that needs more never comes to rest


class StoryWorld:
    """Everything that is there, and what must hold at every moment: one owner, one state, time that never goes back."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.cluster = Cluster(name="story", config_version=1, nodes=())
        self.machines: dict[NodeId, Machine] = {}
        self.network = StoryNetwork()
        self.slowly = False
        self.agents = StoryAgents(self.machines, self.network, self._say)
        self.fencing_by_hand = False
        self.disks_by_hand: set[NodeId] = set()
        self.stages_by_hand: set[NodeId] = set()
        self.offers = 0
        self.may_overlap: set[str] = set()  # services that a test runs on two nodes on purpose
        self.open_requests: dict[str, NodeId] = {}
        self.corrupted: set[NodeId] = set()
        self.lines: list[str] = []
        self.watch: Callable[[Machine], None] = lambda machine: (
            None
        )  # is told of each step that a daemon took
        self.notes: dict[tuple[str, int], list[NodeId]] = {}
        self._states: dict[tuple[int, int, int], ClusterState] = {}

    def _say(self, line: str) -> None:
        self.lines.append(line)

    def settle(self) -> None:
        """Let everybody read everything."""
        for _ in range(READS_MAX):
            readers = [m for _, m in sorted(self.machines.items()) if self._can_read(m)]
            if not readers:
                return
            for machine in readers:
                if self._can_read(machine):
                    self._read(machine)
        raise AssertionError("it never comes to rest: " + "; ".join(self.lines[-10:]))

    def make_machines(self) -> None:
        for node in self.cluster.nodes:
            self.machines.setdefault(node.nodeid, Machine(node.nodeid, self.cluster))

    def named(self, nodeid: NodeId, options: dict[str, str]) -> Machine:
        """The machine, made to call itself as the story wants."""
        machine = self.machines.setdefault(nodeid, Machine(nodeid, self.cluster))
        machine.name = options.get("name", machine.name)
        machine.cluster_name = options.get("cluster", machine.cluster_name)
        if "speaks" in options:
            lowest, _, highest = options["speaks"].partition("-")
            machine.speaks = (int(lowest), int(highest))
        if "version" in options:
            machine.disk = replace(machine.disk, config_version=int(options["version"]))
        return machine

    def boot(self, machine: Machine) -> None:
        machine.boots += 1
        self.start_daemon(machine)

    def start_daemon(self, machine: Machine) -> None:
        machine.boots = machine.boots or 1
        self.network.reach(machine.nodeid)
        machine.begin()
        self.network.attach(machine.nodeid)

    def end_daemon(self, machine: Machine, reason: DepartureReason) -> None:
        machine.end()
        self.network.detach(machine.nodeid, reason)
        self.open_requests = {r: w for r, w in self.open_requests.items() if w != machine.nodeid}

    def take_power(self, machine: Machine) -> None:
        """The machine is off: nothing runs on it any more."""
        self.end_daemon(machine, DepartureReason.NODE_DOWN)
        machine.lose_power()
        self.network.hosts.discard(machine.nodeid)

    def thaw(self, machine: Machine) -> None:
        assert machine.frozen_at_ms is not None
        ms, machine.frozen_at_ms = self.now_ms - machine.frozen_at_ms, None
        self.network.reach(machine.nodeid)
        self.feed(machine, StallEnded(ms))

    def lose_unread(self, options: dict[str, str]) -> None:
        for sender in nodeids_of(options.get("lost", "")):
            side = self.network.sides.get(sender, 0)
            others = [n for n in self.machines if n != sender]
            far = [n for n in others if sender not in self.network.hosts or self._side(n) != side]
            self.network.forget_unread(sender, far)

    def _side(self, nodeid: NodeId) -> int:
        return self.network.sides.get(nodeid, 0)

    def let_pass(self, ms: int) -> None:
        until_ms = self.now_ms + ms
        for _ in range(READS_MAX):
            wakes = [(m.wakes_at_ms(self.now_ms), n) for n, m in sorted(self.machines.items())]
            at_ms = min((w for w, _ in wakes if w is not None), default=until_ms + 1)
            if at_ms > until_ms:
                self.now_ms = until_ms
                return
            self.now_ms = at_ms
            for nodeid, daemon in [(n, self.machines[n].daemon) for w, n in wakes if w == at_ms]:
                if self.machines[nodeid].daemon is daemon:  # otherwise an event has already run its timers
                    self.feed(self.machines[nodeid], TimePassed())
                    self.network.form_views()
                    if not self.slowly:
                        self.settle()
        raise AssertionError("somebody wakes for ever")

    def corrupt(self, machine: Machine) -> None:
        """Change the state of one node behind its back, as a fault of its memory would."""
        daemon = machine.daemon
        assert daemon is not None
        assert daemon.session.state is not None
        services = tuple(replace(s, restarts=s.restarts + 7) for s in daemon.session.state.services)
        wrong = replace(daemon.session.state, services=services)
        machine.daemon = replace(daemon, session=replace(daemon.session, state=wrong))
        self.corrupted.add(machine.nodeid)

    # Reading

    def _can_read(self, machine: Machine) -> bool:
        line = self.network.lines.get(machine.nodeid)
        return line is not None and bool(line.items) and machine.frozen_at_ms is None

    def read_many(self, machine: Machine, count: int | None) -> None:
        self.network.form_views()
        read = 0
        while self._can_read(machine) and (count is None or read < count):
            self._read(machine)
            read += 1

    def _read(self, machine: Machine) -> None:
        item = self.network.lines[machine.nodeid].items.popleft()
        match item:
            case View():
                machine.ballot = quorum.apply_quorum_event(
                    machine.ballot, quorum.MembersChanged(item.members)
                )
                self.feed(machine, ViewChanged(item))
                self.feed(machine, self._build_quorum_report(machine, item))
            case Post():
                self.feed(machine, EntryDelivered(item.sender, decode(item.payload)))
        self.network.form_views()

    def feed(self, machine: Machine, event: Event) -> None:
        daemon = machine.daemon
        if daemon is None:
            return
        before = daemon.session.state
        life = machine.lives
        effects = machine.step(event, self.now_ms)
        self._check_state(machine, before)
        self.watch(machine)
        for effect in effects:
            if machine.daemon is not None and machine.lives == life:
                self._act(machine, effect)
        self._check_owners()
        self.drain(machine)

    def drain(self, machine: Machine) -> None:
        while machine.waiting and machine.daemon is not None and machine.frozen_at_ms is None:
            self.feed(machine, machine.waiting.pop(0))

    # What daemons want done

    def _act(self, machine: Machine, effect: Effect) -> None:
        nodeid = machine.nodeid
        match effect:
            case Send():
                self.lines.extend(f"node {nodeid} {text}" for text in sent(effect.entry))
                self.network.send(nodeid, encode(machine.worded(effect.entry)))
            case StartAttempt():
                attempt = (effect.nodeid, effect.generation, effect.number)
                machine.attempts.append(attempt)
                self.lines.append(f"node {nodeid} fences node {effect.nodeid}, attempt {effect.number}")
                if not self.fencing_by_hand:
                    self.attempt_ends(machine, attempt, fenced=True)
            case CancelAttempt():
                attempt = (effect.nodeid, effect.generation, effect.number)
                if attempt in machine.attempts:
                    self.lines.append(f"node {nodeid} gives up fencing node {effect.nodeid}")
                    machine.attempts.remove(attempt)
            case TakeInventory():
                self.agents.take_stock(machine)
            case OfferConfig(cluster=cluster, document=document):
                self.lines.append(f"node {nodeid} offers version {cluster.config_version}")
                self.offers += 1
                request = ConfigRequest(
                    id=f"{OFFER}{self.offers}",
                    asked_by=nodeid,
                    document=document,
                    cluster=cluster,
                    is_startup_offer=True,
                )
                self.open_requests[request.id] = nodeid
                machine.waiting.append(RequestSubmitted(request))
            case StageConfig() | DropStagedConfig() | WriteConfig() | PersistEpoch() | WriteStore():
                self._write_file(machine, effect)
            case UseConfig():
                pass
            case UseVotes(table=table):
                machine.table = table
                if not machine.engine_lags:
                    self.count_votes(machine)
            case AnswerRequest():
                self._answered(machine, effect)
            case LogEvent():
                self._noted(nodeid, effect)
            case ExitAfterRejection():
                self.lines.append(f"node {nodeid} ends: {effect.text}")
                self.end_daemon(machine, DepartureReason.PROCESS_DOWN)
            case Restart():
                self.lines.append(f"node {nodeid} restarts: {effect.because}")
                self.end_daemon(machine, DepartureReason.PROCESS_DOWN)
                self.network.form_views()
                self.start_daemon(machine)
            case TerminateNode():
                self.lines.append(f"node {nodeid} dies: {effect.because}")
                self.end_daemon(machine, DepartureReason.PROCESS_DOWN)
                machine.truth = {}
            case Leave():
                self.lines.append(f"node {nodeid} leaves")
                machine.boot_store = ()
                assert not machine.truth, f"node {nodeid} leaves with {machine.truth}"
                self.end_daemon(machine, DepartureReason.LEAVE)
            case _ if isinstance(effect, MaintenanceTask):
                self.agents.manage(machine, effect)
            case _:
                self.agents.begin(machine, effect)

    def _write_file(self, machine: Machine, effect: Effect) -> None:
        nodeid = machine.nodeid
        match effect:
            case StageConfig():
                if nodeid in self.stages_by_hand:
                    self.lines.append(f"node {nodeid} checks version {effect.version}")
                else:
                    self.staged(machine, ok=True)
            case DropStagedConfig():
                self.lines.append(f"node {nodeid} removes what was proposed")
            case WriteConfig():
                self.lines.append(f"node {nodeid} writes version {effect.version}")
                if nodeid not in self.disks_by_hand:
                    self.stored(machine, "config", ok=True)
            case PersistEpoch():
                if nodeid in self.disks_by_hand:
                    self.lines.append(f"node {nodeid} writes epoch {effect.epoch.number}")
                else:
                    self.stored(machine, "epoch", ok=True)
            case WriteStore():
                machine.write_store(effect)

    def count_votes(self, machine: Machine) -> None:
        """The engine judges quorum by what it was told last, and says so."""
        assert machine.daemon is not None
        assert machine.table is not None
        view = machine.daemon.session.view
        assert view is not None
        machine.ballot = quorum.apply_quorum_event(machine.ballot, quorum.VoteTableChanged(machine.table))
        machine.waiting.append(self._build_quorum_report(machine, view))

    def tell_quorum(self, machine: Machine) -> None:
        """The engine says again what it thinks of quorum."""
        assert machine.daemon is not None
        view = machine.daemon.session.view
        assert view is not None
        self.feed(machine, self._build_quorum_report(machine, view))

    def _build_quorum_report(self, machine: Machine, view: View) -> QuorumReported:
        is_attainable = quorum.is_quorate_with_all_hosts(machine.ballot, view.hosts)
        return QuorumReported(view.view_id, machine.ballot.quorate, is_attainable)

    def attempt_ends(
        self, machine: Machine, attempt: AttemptId, *, fenced: bool, giving_back: bool = False
    ) -> None:
        machine.attempts.remove(attempt)
        if giving_back:
            machine.giving_back.append(attempt)
        victim = self.machines.get(attempt[0])
        if fenced and victim is not None:
            self.take_power(victim)
        text = "switched off" if fenced else "the switch does not answer"
        machine.waiting.append(FenceAttemptEnded(attempt, fenced, text, giving_back=giving_back))

    def staged(self, machine: Machine, *, ok: bool, text: str = "") -> None:
        assert machine.daemon is not None
        request = machine.daemon.own_work.staging
        machine.waiting.append(StagingFinished(request=request, ok=ok, text=text))

    def stored(self, machine: Machine, what: str, *, ok: bool, text: str = "") -> None:
        assert machine.daemon is not None
        state = machine.daemon.session.state
        assert state is not None
        if what == "config":
            writing = machine.daemon.own_work.writing
            version = state.config.config_version if writing is None else writing
            machine.disk = state.config if ok else machine.disk
            machine.waiting.append(ConfigStored(version=version, ok=ok, text=text))
        else:
            keeping = machine.daemon.own_work.keeping
            epoch = state.current_epoch if keeping is None else keeping
            machine.epoch_kept = epoch if ok else machine.epoch_kept
            machine.waiting.append(EpochStored(epoch=epoch, ok=ok, text=text))

    def _answered(self, machine: Machine, effect: AnswerRequest) -> None:
        outcome = effect.outcome
        asked = self.open_requests.pop(outcome.request, None)
        assert asked is not None, f"{outcome.request} is answered twice"
        assert asked == machine.nodeid, f"{outcome.request} is answered by node {machine.nodeid}"
        parts = [f"node {machine.nodeid} answers {outcome.request}: {outcome.code.value} {outcome.code.name}"]
        if outcome.owner is not None:
            parts.append(f"on {outcome.owner}")
        if outcome.reason:
            parts.append(f"({outcome.reason})")
        if outcome.new_version:
            parts.append(f"{outcome.old_version} to {outcome.new_version}")
        self.lines.append(" ".join(parts) + (f": {outcome.text}" if outcome.text else ""))
        if outcome.request.startswith(OFFER):
            machine.waiting.append(ConfigOffered(again=is_transient_rejection(outcome.reason)))

    def _noted(self, nodeid: NodeId, note: LogEvent) -> None:
        text = f"{note.event} {note.subject}{': ' * bool(note.text)}{note.text}"
        count = sum(1 for (other, _), by in self.notes.items() if other == text and nodeid in by)
        if (text, count) not in self.notes:
            self.notes[text, count] = []
            self.lines.append(f"\0{count}\0{text}")
        self.notes[text, count].append(nodeid)

    # What must hold

    def _check_state(self, machine: Machine, before: ClusterState | None) -> None:
        state = state_of(machine)
        if state is None or state is before:
            return
        if machine.nodeid in self.corrupted:
            if before is None:
                self.corrupted.discard(machine.nodeid)
            else:
                return
        check_invariants(state)
        place = (state.epoch, state.begun_view, state.index)
        first = self._states.setdefault(place, state)
        # Equal states have equal digests, and are much faster to compare.
        assert first == state or digest(first) == digest(state), f"node {machine.nodeid} differs at {place}"
        if before is not None:
            assert state.now_ms >= before.now_ms, f"node {machine.nodeid}: time goes back"
            assert state.config.config_version >= before.config.config_version

    def _check_owners(self) -> None:
        for name in {name for m in self.machines.values() for name in m.truth} - self.may_overlap:
            holders = [n for n, m in self.machines.items() if name in m.truth]
            assert len(holders) < 2, f"{name} is on {holders}"


def state_of(machine: Machine) -> ClusterState | None:
    return None if machine.daemon is None else machine.daemon.session.state
