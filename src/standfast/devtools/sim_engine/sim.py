"""The simulated engine: delivers views and messages in virtual time, deterministically for a given seed.

It gives only the guarantees of engine/contract.py. Nodes receive at different times, a link failure is detected late,
the last messages before it reach only one partition, and the last messages of a dying daemon may be lost.
"""

from collections.abc import Callable
from functools import partial
from random import Random

from standfast.devtools.sim_engine.daemon_endpoint import DaemonEndpoint, DiskVotes, ViewMessageOrder
from standfast.devtools.sim_engine.pipe import Pipe
from standfast.engine import contract, topology
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.membership.view import DepartureReason, View
from standfast.membership.votes import VoteTable

DELIVERY_MS = (1, 20)  # from a sender to the order, and from the order to a receiver
PROCESS_DOWN_MS = (1, 5)  # until the others notice that a daemon ended
MERGE_MS = (5, 50)  # until nodes that reach each other again, or for the first time, share a view
LATE_MS = (0, 100)  # beyond token_ms, until a node that does not answer is dropped


class SimEngineHandle:
    """A daemon's handle to the simulated engine, created by SimNetwork.attach."""

    def __init__(self, seat: DaemonEndpoint) -> None:
        self._seat = seat
        self._is_leaving = False

    def send(self, payload: bytes) -> None:
        """Send one message; raises EngineError when it is too long or the daemon has ended or left."""
        if len(payload) > contract.MESSAGE_BYTES_MAX:
            raise contract.make_message_too_large_error(self._seat.name, len(payload))
        if self._is_leaving or self._seat.is_closed:
            raise contract.make_use_after_leave_error(self._seat.name)
        self._seat.send(payload)

    def configure(self, votes: VoteTable) -> None:
        """Set the vote table from which quorum is computed."""
        self._seat.configure(votes)

    def leave(self) -> None:
        """Leave after all sent messages. Peers see LEAVE, and this daemon receives nothing more."""
        if not self._is_leaving:
            self._is_leaving = True
            self._seat.send(None)


class SimNetwork:
    """A network of simulated machines and daemons; the same `rng` and the same calls give the same deliveries."""

    def __init__(
        self,
        *,
        rng: Random,
        call_at: Callable[[int, Callable[[], None]], None],
        now_ms: Callable[[], int],
        token_ms: int = 1000,
        delivery_ms: tuple[int, int] = DELIVERY_MS,
        silent_votes: int = 0,
    ) -> None:
        """`call_at(ms, f)` calls f at that virtual time; `token_ms` is how long a silent node is waited for.

        `delivery_ms` bounds how long a message takes from its sender to the order, and from the order to a receiver.
        `silent_votes` are those of a quorum device that casts them only after `set_disk_votes`.
        """
        self._rng = rng
        self._call_at = call_at
        self._now_ms = now_ms
        self._token_ms = token_ms
        self._silent_votes = silent_votes
        self.report_ring: Callable[[tuple[NodeId, ...]], None] | None = None  # to a quorum disk
        self._disk_votes: dict[NodeId, DiskVotes] = {}
        self._topology = (
            topology.Topology()
        )  # as detected by the nodes; the other fields hold the actual state
        self._delivery_ms = delivery_ms
        self._endpoints: dict[NodeId, DaemonEndpoint] = {}
        # running machines, with the number of the action that started each
        self._hosts: dict[NodeId, int] = {}
        self._frozen: dict[NodeId, int] = {}  # frozen machines, likewise
        self._cuts: dict[topology.Pair, int] = {}  # broken links, likewise
        self._ended: dict[NodeId, DepartureReason] = {}  # daemons that ended, which nobody has noticed yet
        self._dark: set[NodeId] = set()  # machines that went down, likewise
        self._lossy: set[NodeId] = set()
        self._acts = 0
        self._beside: dict[int, contract.Message] = {}  # by identity
        self._facts: dict[int, list[Callable[[], None]]] = {}  # what will be noticed, by time
        self._drawn: dict[tuple[int, int], tuple[int, int]] = {}

    def attach(
        self, nodeid: NodeId, name: str, votes: VoteTable, deliver: Callable[[contract.EngineEvent], None]
    ) -> SimEngineHandle:
        """Start a daemon on a machine that is not frozen; its first view comes within some ms.

        Raises RefusedError when the node has a daemon already.
        """
        assert nodeid not in self._frozen
        self.host_up(nodeid)
        self._detect_departure_now(nodeid)
        if nodeid in self._endpoints:
            text = topology.describe_nodeid_conflict(name, nodeid, self._endpoints[nodeid].name)
            for seat in self._endpoints.values():
                seat.deliver_notice(contract.Notice(text))
            raise RefusedError(text, code="nodeid-in-use")
        seat = DaemonEndpoint(
            nodeid,
            name,
            votes,
            deliver,
            make_pipe=self._make_pipe,
            delivery_ms=self._delivery_ms,
            arrived=self._order_pending_messages,
            silent_votes=self._silent_votes,
        )
        self._endpoints[nodeid] = seat
        if nodeid in self._disk_votes:
            seat.set_disk_votes(self._disk_votes[nodeid])

        def joined() -> None:
            if self._endpoints.get(nodeid) is seat:
                self._topology.attach(nodeid, name)

        self._schedule_detection(self._draw_shared_delay_ms(MERGE_MS), joined)
        return SimEngineHandle(seat)

    def host_up(self, nodeid: NodeId) -> None:
        """Switch a machine on, if it is off."""
        if nodeid in self._hosts:
            return
        self._detect_departure_now(nodeid)
        act = self._hosts[nodeid] = self._next_action_id()

        def noticed() -> None:
            if self._hosts.get(nodeid) == act:
                self._topology.host_up(nodeid)
                self._topology.mark_reachable(nodeid)

        self._schedule_detection(self._draw_shared_delay_ms(MERGE_MS), noticed)

    def host_down(self, nodeid: NodeId) -> None:
        """Take a machine's power, and its daemon with it; the others notice after token_ms: NODE_DOWN."""
        if self._hosts.pop(nodeid, None) is None:
            return
        self._frozen.pop(nodeid, None)
        self._dark.add(nodeid)
        self._kill_daemon(nodeid)
        self._schedule_detection(self._draw_detection_delay_ms(), lambda: self._detect_host_down(nodeid))

    def expel(self, nodeid: NodeId) -> None:
        """Let the others notice a machine's failure now, as the power probe does."""
        if nodeid in self._dark:
            self._schedule_detection(0, lambda: self._detect_host_down(nodeid))

    def process_down(self, nodeid: NodeId) -> None:
        """Kill a daemon; the others soon see PROCESS_DOWN."""
        if nodeid in self._endpoints:
            self._kill_daemon(nodeid)
            self._schedule_detection(
                self._rng.randint(*PROCESS_DOWN_MS), lambda: self._detect_daemon_exit(nodeid)
            )

    def freeze(self, nodeid: NodeId) -> None:
        """Stop a machine: it neither gets nor sends anything; the others drop it after token_ms: NODE_DOWN."""
        if nodeid in self._frozen or nodeid not in self._hosts:
            return
        act = self._frozen[nodeid] = self._next_action_id()
        if nodeid in self._endpoints:
            self._endpoints[nodeid].pause()

        def noticed() -> None:
            if self._frozen.get(nodeid) == act:
                self._topology.mark_unreachable(nodeid)

        self._schedule_detection(self._draw_detection_delay_ms(), noticed)

    def thaw(self, nodeid: NodeId) -> None:
        """Resume a frozen machine. It receives the backlog of its old view, then the current view."""
        if self._frozen.pop(nodeid, None) is None:
            return
        if nodeid in self._endpoints:
            self._endpoints[nodeid].resume()
        self._check_links()

        def noticed() -> None:
            if nodeid in self._hosts and nodeid not in self._frozen:
                self._topology.mark_reachable(nodeid)

        self._schedule_detection(self._draw_shared_delay_ms(MERGE_MS), noticed)

    def cut(self, a: NodeId, b: NodeId) -> None:
        """Break the link between two machines; both sides notice after token_ms."""
        pair = topology.make_link_key(a, b)
        if a == b or pair in self._cuts:
            return
        act = self._cuts[pair] = self._next_action_id()
        self._check_links()

        def noticed() -> None:
            if self._cuts.get(pair) == act:
                self._topology.cut(a, b)

        self._schedule_detection(self._draw_detection_delay_ms(), noticed)

    def heal(self, a: NodeId, b: NodeId) -> None:
        """Restore the link between two machines; a cut that nobody had noticed leaves no trace."""
        pair = topology.make_link_key(a, b)
        if self._cuts.pop(pair, None) is None:
            return
        self._check_links()

        def noticed() -> None:
            if pair not in self._cuts:
                self._topology.heal(a, b)

        self._schedule_detection(self._draw_shared_delay_ms(MERGE_MS), noticed)

    def set_lossy(self, nodeid: NodeId, *, is_lossy: bool) -> None:
        """Begin or end heavy loss on a machine's link. Nobody's messages are ordered while its engine takes part."""
        (self._lossy.add if is_lossy else self._lossy.discard)(nodeid)
        self._check_links()

    def set_disk_votes(self, nodeid: NodeId, hosts: tuple[NodeId, ...], has_votes: bool | None) -> None:
        """Set whether a machine's ring has the quorum disk's votes. None delays its deliveries until that is decided."""
        self._disk_votes[nodeid] = DiskVotes(hosts, has_votes)
        if nodeid in self._endpoints:
            self._endpoints[nodeid].set_disk_votes(self._disk_votes[nodeid])

    def was_delivered_to_one_side(self, message: contract.Message) -> bool:
        """Whether only one side of a cut was given this message, at the end of the view that both had shared."""
        return id(message) in self._beside

    def heal_all(self) -> None:
        """Restore every link."""
        for a, b in sorted(self._cuts):
            self.heal(a, b)

    def _make_pipe[T](self, latency_ms: tuple[int, int], deliver: Callable[[T], None]) -> Pipe[T]:
        return Pipe(
            deliver,
            latency_ms=partial(self._rng.choice, range(latency_ms[0], latency_ms[1] + 1)),
            call_at=self._call_at,
            now_ms=self._now_ms,
        )

    def _next_action_id(self) -> int:
        self._acts += 1
        return self._acts

    def _draw_shared_delay_ms(self, bounds: tuple[int, int]) -> int:
        """Draw a delay; whatever happens in the same instant is noticed in the same instant."""
        drawn_at, value = self._drawn.get(bounds, (-1, 0))
        if drawn_at != self._now_ms():
            value = self._rng.randint(*bounds)
            self._drawn[bounds] = (self._now_ms(), value)
        return value

    def _draw_detection_delay_ms(self) -> int:
        return self._token_ms + self._draw_shared_delay_ms(LATE_MS)

    def _schedule_detection(self, delay_ms: int, fact: Callable[[], None]) -> None:
        due_ms = self._now_ms() + delay_ms
        facts = self._facts.setdefault(due_ms, [])
        if not facts:
            self._call_at(due_ms, lambda: self._run_detections(due_ms))
        facts.append(fact)

    def _run_detections(self, due_ms: int) -> None:
        for fact in self._facts.pop(due_ms):
            fact()
        self._form_views()

    def _detect_daemon_exit(self, nodeid: NodeId) -> None:
        reason = self._ended.pop(nodeid, None)
        if reason is not None and self._topology.is_attached(nodeid):
            self._topology.detach(nodeid, reason)

    def _detect_host_down(self, nodeid: NodeId) -> None:
        if nodeid in self._dark:
            self._dark.remove(nodeid)
            self._topology.host_down(nodeid)
            self._detect_daemon_exit(nodeid)

    def _detect_departure_now(self, nodeid: NodeId) -> None:
        """Detect a node's departure immediately, so that it precedes the node's return."""
        self._detect_host_down(nodeid)
        self._detect_daemon_exit(nodeid)
        self._form_views()

    def _kill_daemon(self, nodeid: NodeId) -> None:
        """End a daemon; some of what it had sent is ordered still, the rest is lost."""
        seat = self._endpoints.get(nodeid)
        if seat is None:
            return
        under_way = seat.close()
        seat.waiting += under_way[: self._rng.randint(0, len(under_way))]
        self._order_pending_messages(seat)
        if nodeid in self._endpoints:
            self._remove_endpoint(seat, DepartureReason.PROCESS_DOWN)

    def _remove_endpoint(self, seat: DaemonEndpoint, reason: DepartureReason) -> None:
        del self._endpoints[seat.nodeid]
        seat.leave_group()
        seat.close()
        self._ended[seat.nodeid] = reason

    def _order_pending_messages(self, seat: DaemonEndpoint) -> None:
        """Order a daemon's pending messages, unless its group is stalled."""
        if any(nodeid in self._endpoints or nodeid in self._dark for nodeid in self._lossy):
            return
        while seat.waiting and seat.group is not None and not seat.group.is_stalled:
            sent = seat.waiting.pop(0)
            if sent is None:
                self._remove_endpoint(seat, DepartureReason.LEAVE)
                self._schedule_detection(0, lambda: self._detect_daemon_exit(seat.nodeid))
                return
            seat.group.append(contract.Message(seat.nodeid, sent))

    def _check_links(self) -> None:
        groups = {id(s.group): s.group for _, s in sorted(self._endpoints.items()) if s.group is not None}
        for group in groups.values():
            self._stall_group_if_partitioned(group)

    def _stall_group_if_partitioned(self, group: ViewMessageOrder) -> None:
        """Stall a group whose members cannot all reach each other; each side gets an arbitrary part of the rest."""
        seats = {seat.nodeid: seat for seat in group.seats}
        group.is_stalled = len(topology.compute_partitions(seats, self._cuts)) > 1
        if not group.is_stalled:
            for seat in group.seats:
                seat.deliver_up_to(len(group.log))
            for seat in seats.values():
                self._order_pending_messages(seat)
            return
        awake = topology.compute_partitions(
            (nodeid for nodeid in seats if nodeid not in self._frozen), self._cuts
        )
        for side in (*awake, *((nodeid,) for nodeid in sorted(seats) if nodeid in self._frozen)):
            least = max(seats[nodeid].count_delivered() for nodeid in side)
            count = self._rng.randint(least, len(group.log))
            for nodeid in side:
                seats[nodeid].deliver_up_to(count)

    def _form_views(self) -> None:
        for a, b in self._cuts:  # forming a view needs all members to respond, which reveals every cut
            self._topology.cut(a, b)
        for nodeid, seat in sorted(self._endpoints.items()):
            if not self._topology.is_reachable(nodeid):
                if seat.group is not None:
                    self._flush_view_messages(seat.group, [seat])
                seat.leave_group()
        if self.report_ring is not None:
            for hosts in self._topology.list_partitions():
                self.report_ring(hosts)
        views: dict[int, dict[NodeId, View]] = {}
        for nodeid, view in sorted(self._topology.form_views().items()):
            if nodeid in self._endpoints:
                views.setdefault(view.view_id, {})[nodeid] = view
        for view_id in sorted(views):
            self._install_views(views[view_id])
        for nodeid in sorted({nodeid for formed in views.values() for nodeid in formed}):
            self._order_pending_messages(self._endpoints[nodeid])

    def _install_views(self, views: dict[NodeId, View]) -> None:
        """Members that come from one view into the next together first get the same messages of the old one."""
        seats = [self._endpoints[nodeid] for nodeid in views]
        origins = {id(seat.group): seat.group for seat in seats if seat.group is not None}
        for origin in origins.values():
            self._flush_view_messages(origin, [seat for seat in seats if seat.group is origin])
        group = ViewMessageOrder(seats)
        for seat in seats:
            seat.join_group(group, views[seat.nodeid])

    def _flush_view_messages(self, group: ViewMessageOrder, together: list[DaemonEndpoint]) -> None:
        """Deliver the same messages to members that stay together, followed by their own remaining ones.

        Self-delivery makes the partitions end their common view differently.
        """
        count = max(seat.piped for seat in together)
        senders = {seat.nodeid for seat in together}
        rest = [contract.Message(m.sender, m.payload) for m in group.log[count:] if m.sender in senders]
        self._beside.update({id(message): message for message in rest})
        for seat in together:
            seat.deliver_up_to(count)
            seat.deliver_partition_only(rest)
