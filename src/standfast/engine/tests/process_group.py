"""corosync in one process: rings that form, fail to form and break, and one order in each; what it tells each daemon.

Kept from corosync 3 is what the agreement on views rests on, and all that makes it hard: a ring that breaks leaves each
part with another end of its order; a change that the next one overtakes is never told; messages are given an order only
while a ring is whole. Chance decides when anybody hears of anything. Source: corosync's exec/totemsrp.c, sync.c, cpg.c.
"""

from collections import deque
from collections.abc import Callable
from random import Random

from msgspec import Struct
from tests.contract.engines.promises import Witness

from standfast.engine.contract import EngineEvent
from standfast.engine.corosync.formation import DepartedMember, GroupMember, ViewFormation
from standfast.engine.corosync.group_frames import Frame, decode, encode
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.membership.view import DepartureReason, View

WALL_MS = 1 << 40


class Said(Struct, frozen=True):
    """A daemon's message, at its place of the order."""

    seat: GroupMember
    data: bytes


class Came(Struct, frozen=True):
    """A daemon joins the group."""

    seat: GroupMember


class Went(Struct, frozen=True):
    """A daemon is not in the group any more."""

    gone: DepartedMember


class Synced(Struct, frozen=True):
    """A machine's corosync says which daemons it has; a ring is agreed once all have said so."""

    seats: tuple[GroupMember, ...]


class Ring:
    """Machines that reach each other, and the order of what is said there."""

    def __init__(self, number: int, hosts: frozenset[NodeId]) -> None:
        self.number = number
        self.hosts = hosts
        self.order: list[tuple[NodeId, Said | Came | Went | Synced]] = []
        self.is_whole = True


class Member:
    """One daemon: what waits to be read by it, and what it has cast that has no place in the order yet."""

    def __init__(self, group: ProcessGroup, nodeid: NodeId, pid: int, number: int) -> None:
        self.seat = GroupMember(nodeid, pid)
        self.witness = Witness(nodeid, f"node{nodeid}.{number}")
        self.unread: deque[Callable[[], None]] = deque()
        self.unordered: deque[bytes] = deque()
        self.refusal = ""
        self.is_frozen = False
        self.is_joined = False
        self.sent = 0
        self.formation = ViewFormation(
            self.seat,
            self.witness.name,
            cast=lambda frame: self.unordered.append(encode(frame)),
            tell=self.witness.events.append,
            refused=self._refused,
            wall_ms=group.wall_ms,
        )
        self._group = group

    def send(self, payload: bytes) -> None:
        """Give the daemon something to say."""
        self.witness.sent.append(payload)
        self.formation.outbox.put(payload)
        self.speak()

    def speak(self) -> None:
        """Cast what is due and what may be said now."""
        self.formation.send_due_frames()
        view = self.formation.view
        if view is not None and not self.formation.is_sending_blocked:
            for part in self.formation.outbox.take_sendable_fragments(view.view_id):
                self.unordered.append(encode(part))

    def read(self) -> None:
        """Read one thing, or more before it says anything."""
        self.unread.popleft()()
        if not self.unread or self._group.rng.random() < 0.5:
            self.speak()

    def events(self) -> list[EngineEvent]:
        """What the daemon was told."""
        return self.witness.events

    def view(self) -> View | None:
        """The daemon's view."""
        return self.formation.view

    def _refused(self, refusal: RefusedError) -> None:
        self.refusal = str(refusal)
        self._group.end(self, DepartureReason.LEAVE)


class Machine:
    """One machine's corosync: its ring, how much of the order it has, and what it has told its daemons."""

    def __init__(self, nodeid: NodeId, ring: Ring) -> None:
        self.nodeid = nodeid
        self.ring = ring
        self.has = 0  # of the ring's order
        self.last_ring = 0  # the highest number that it has heard of; parts that do not meet may use the same
        self.is_agreed = False  # all machines of the ring have said which daemons they have
        self.daemons: list[Member] = []
        self._synced: dict[NodeId, tuple[GroupMember, ...]] = {}
        self._came_along: frozenset[NodeId] = frozenset()  # from the last ring
        self._told_hosts: frozenset[NodeId] = frozenset()
        self._told_ring = 0
        self._seats: list[GroupMember] = []

    def enter(self, ring: Ring, came_along: frozenset[NodeId], known: int) -> None:
        """Go on in another ring. Those who come along know so much of the last one's order together, and what they said."""
        is_gapless = True
        for place, (sender, what) in enumerate(self.ring.order[self.has :], self.has):
            is_gapless = is_gapless and (place < known or sender in came_along)
            if is_gapless or (sender in came_along and not isinstance(what, Synced)):
                self._take(sender, what)
        self.ring, self.has, self.is_agreed = ring, 0, False
        self._synced, self._came_along = {}, came_along

    def take_next(self) -> None:
        """Get one more thing of the ring's order."""
        self.has += 1
        self._take(*self.ring.order[self.has - 1])

    def synced(self) -> Synced:
        """Say which daemons it has."""
        return Synced(tuple(seat for seat in self._seats if seat.nodeid == self.nodeid))

    def _take(self, sender: NodeId, what: Said | Came | Went | Synced) -> None:
        match what:
            case Said(seat, data):
                if any(known.nodeid == sender for known in self._seats):
                    frame = decode(data)
                    self._tell(lambda member: lambda: member.formation.receive(seat, frame))
            case Came(seat):
                self._add([seat])
            case Went(gone):
                self._remove([gone])
            case Synced(seats):
                self._synced[sender] = seats
                if len(self._synced) == len(self.ring.hosts):
                    self._agree()

    def _agree(self) -> None:
        """Tell the daemons who is there now, by comparison with what they were told last."""
        self.is_agreed = True
        lost = self._told_hosts - self._came_along
        self._told_hosts, self._told_ring = self.ring.hosts, self.ring.number
        self._remove([DepartedMember(s, DepartureReason.NODE_DOWN) for s in self._seats if s.nodeid in lost])
        there = [s for node, seats in sorted(self._synced.items()) if node != self.nodeid for s in seats]
        self._add([seat for seat in there if seat not in self._seats])
        for seat in [s for s in self._seats if s not in there and s.nodeid != self.nodeid]:
            self._remove([DepartedMember(seat, DepartureReason.PROCESS_DOWN)])
        for member in self.daemons:
            self.tell_ring(member)

    def tell_ring(self, member: Member) -> None:
        """Tell a daemon who reaches whom."""
        number, hosts = self._told_ring, sorted(self._told_hosts)
        member.unread.append(lambda: member.formation.handle_ring_change(number, hosts))

    def _add(self, seats: list[GroupMember]) -> None:
        if not seats:
            return
        self._seats = sorted({*self._seats, *seats}, key=lambda s: (s.nodeid, s.pid))
        new = [m for m in self.daemons if m.seat in seats and not m.is_joined]
        for member in new:
            member.is_joined = True
        self._tell_group([], seats)
        for member in new:
            self.tell_ring(member)

    def _remove(self, gone: list[DepartedMember]) -> None:
        if gone:
            self._seats = [s for s in self._seats if s not in {g.seat for g in gone}]
            self._tell_group(gone, [])

    def _tell_group(self, gone: list[DepartedMember], joined: list[GroupMember]) -> None:
        seats = list(self._seats)
        self._tell(lambda member: lambda: member.formation.handle_group_change(seats, gone, joined))

    def _tell(self, news_for: Callable[[Member], Callable[[], None]]) -> None:
        for member in self.daemons:
            if member.is_joined:
                member.unread.append(news_for(member))


class ProcessGroup:
    """All machines, and the daemons that are in the group."""

    def __init__(self, rng: Random, nodes: int, *, keeps_pids: bool = False) -> None:
        """`keeps_pids`: a daemon that comes after another one on its machine is the same process, which began anew."""
        self.rng = rng
        self._keeps_pids = keeps_pids
        self.parts: list[set[NodeId]] = [{NodeId(n)} for n in range(1, nodes + 1)]
        self.members: list[Member] = []
        self.everyone: list[Member] = []
        self.heard: list[tuple[GroupMember, Frame]] = []  # everything that had a place in an order
        self._machines = {
            NodeId(n): Machine(NodeId(n), Ring(0, frozenset({NodeId(n)}))) for n in range(1, nodes + 1)
        }
        self._failures = 0  # how many rings will not be finished
        self._next_pid = 100
        self._coming: list[Member] = []
        self._going: list[tuple[NodeId, DepartedMember]] = []
        self._unsynced: list[Machine] = []
        self._torn: list[set[NodeId]] = list(self.parts)  # they need another ring

    def wall_ms(self) -> int:
        """The time of day, which alone tells the lives of one process from each other; else it need not go on."""
        return WALL_MS + 1000 * len(self.everyone) if self._keeps_pids else 0

    def start(self, nodeid: NodeId) -> Member:
        """Start a daemon; the others see it come."""
        self._next_pid += 1
        before = [member.seat for member in self.everyone if member.seat.nodeid == nodeid]
        is_gone = before and before[-1] not in {gone.seat for _, gone in self._going}
        pid = before[-1].pid if self._keeps_pids and is_gone else self._next_pid
        member = Member(self, nodeid, pid, self._next_pid)
        self.everyone.append(member)
        self.members.append(member)
        self._machines[nodeid].daemons.append(member)
        self._coming.append(member)
        return member

    def end(self, member: Member, reason: DepartureReason) -> None:
        """End a daemon; of what it had cast, some is ordered still."""
        for _ in range(self.rng.randint(0, len(member.unordered))):
            if self.can_order(member):
                self.order(member)
        self.members.remove(member)
        self._machines[member.seat.nodeid].daemons.remove(member)
        if member in self._coming:
            self._coming.remove(member)
        else:
            self._going.append((member.seat.nodeid, DepartedMember(member.seat, reason)))

    def divide(self, parts: list[set[NodeId]], *, failures: int = 0) -> None:
        """Let machines reach each other only within these parts; so many rings fail before the last ones form."""
        self._failures += failures
        self._torn = [part for part in parts if part not in self.parts or part in self._torn]
        self.parts = parts
        for part in parts if failures else self._torn:
            self._tear(part)

    def can_order(self, member: Member) -> bool:
        """Whether its corosync takes what it casts."""
        machine = self._machines[member.seat.nodeid]
        return member.is_joined and machine.is_agreed and machine.ring.is_whole

    def order(self, member: Member) -> None:
        """Give the next thing that a member has cast its place in the order."""
        said = Said(member.seat, member.unordered.popleft())
        self.heard.append((member.seat, decode(said.data)))
        self._machines[member.seat.nodeid].ring.order.append((member.seat.nodeid, said))

    def step(self) -> bool:
        """Let one thing go on; returns whether there was one."""
        acts: list[Callable[[], object]] = []
        acts += [lambda m=m: self.order(m) for m in self.members if m.unordered and self.can_order(m)]  # type: ignore[misc]
        acts += [lambda m=m: m.read() for m in self.members if m.unread and not m.is_frozen]  # type: ignore[misc]
        acts += [
            m.take_next for m in self._machines.values() if m.ring.is_whole and m.has < len(m.ring.order)
        ]
        acts += [lambda p=p: self._form(p) for p in self._torn]  # type: ignore[misc]
        if self._failures:
            acts += [lambda p=p: self._fail(p) for p in self.parts if p not in self._torn]  # type: ignore[misc]
        acts += [lambda m=m: self._sync(m) for m in self._unsynced if m.ring.is_whole]  # type: ignore[misc]
        acts += [lambda m=m: self._come(m) for m in self._coming if self._is_open(m.seat.nodeid)]  # type: ignore[misc]
        acts += [lambda g=g: self._go(*g) for g in self._going if self._machines[g[0]].ring.is_whole]  # type: ignore[misc]
        if not acts:
            return False
        self.rng.choice(acts)()
        return True

    def settle(self) -> None:
        """Let everything come to rest that does by itself."""
        for _ in range(200_000):
            if not self.step():
                return
        raise AssertionError("it goes on for ever")

    def beat(self) -> None:
        """Let each daemon that runs give a sign of life."""
        for member in self.members:
            if not member.is_frozen:
                member.formation.send_heartbeat_if_due()

    def _is_open(self, nodeid: NodeId) -> bool:
        machine = self._machines[nodeid]
        return machine.ring.is_whole and machine.is_agreed

    def _come(self, member: Member) -> None:
        self._coming.remove(member)
        self._machines[member.seat.nodeid].ring.order.append((member.seat.nodeid, Came(member.seat)))

    def _go(self, nodeid: NodeId, gone: DepartedMember) -> None:
        self._going.remove((nodeid, gone))
        self._machines[nodeid].ring.order.append((nodeid, Went(gone)))

    def _tear(self, part: set[NodeId]) -> None:
        """Break the ring of these machines."""
        if part not in self._torn:
            self._torn.append(part)
        for nodeid in part:
            self._machines[nodeid].ring.is_whole = False
        self._unsynced = [machine for machine in self._unsynced if machine.nodeid not in part]

    def _fail(self, part: set[NodeId]) -> None:
        self._failures -= 1
        self._tear(part)

    def _form(self, part: set[NodeId]) -> None:
        """Form a ring of these machines; while rings fail, it may be that only some of them enter it."""
        machines = [self._machines[n] for n in sorted(part)]
        ring = Ring(max(m.last_ring for m in machines) + 4, frozenset(part))
        for machine in machines:
            machine.last_ring = ring.number
        entering = machines
        if self._failures and self.rng.random() < 0.5:
            self._failures -= 1
            ring.is_whole = False
            entering = [machine for machine in machines if self.rng.random() < 0.5]
        else:
            self._torn.remove(part)
        ways = []
        for machine in entering:
            along = [other for other in machines if other.ring is machine.ring]
            ways.append((machine, frozenset(m.nodeid for m in along), max(m.has for m in along)))
        for machine, came_along, known in ways:
            machine.enter(ring, came_along, known)
        if ring.is_whole:
            self._unsynced += entering

    def _sync(self, machine: Machine) -> None:
        self._unsynced.remove(machine)
        machine.ring.order.append((machine.nodeid, machine.synced()))
