"""Runs the real quorum disk election on every machine, between a simulated disk and a model of votequorum's device API."""

from collections.abc import Callable, Mapping
from functools import partial

from standfast.conf.messaging import QuorumDisk
from standfast.devtools.sim_engine.sim import SimNetwork
from standfast.devtools.simulation.chronicle import DiskClaimWritten, DiskVoteChanged, Step
from standfast.devtools.simulation.faults import fault as faults
from standfast.devtools.simulation.links import Links
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.shared_disk import SharedDisk
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.ids import NodeId
from standfast.membership.disk_election import DiskElection
from standfast.wire.quorum_disk import Claim, StatusBlock

POLL_MS = 500
NOTICE_MS = (0, 400)  # nodes learn of a new membership at different times
CLOCK_PER_MILLE = (980, 1020)


class _Ring:
    """One corosync membership. Two rings with the same hosts are distinct."""

    def __init__(self, hosts: tuple[NodeId, ...]) -> None:
        self.hosts = hosts


class _Node:
    """qdiskd and votequorum during one boot of a machine."""

    def __init__(self, machine: Machine, election: DiskElection, per_mille: int, ring: _Ring) -> None:
        self.machine, self.boot, self.election, self.per_mille = machine, machine.boots, election, per_mille
        self.ring = ring
        self.unread_rings: list[_Ring] = []  # by qdiskd
        self.noticed: _Ring | None = None  # by corosync
        self.decided: _Ring | None = None  # qdiskd has voted in it, or timed out
        self.casts = False
        self.timeout_at_ms = self.wake_at_ms = 0
        self.stalled_until_ms = self.unfit_until_ms = 0

    @property
    def is_running(self) -> bool:
        return self.machine.powered and self.machine.boots == self.boot


class SimulatedQuorumDisk:
    """The quorum disk of a run."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        settings: QuorumDisk,
        *,
        seed: int,
        machines: Mapping[NodeId, Machine],
        network: SimNetwork,
        links: Links,
    ) -> None:
        self._time, self._chronicle, self._settings = time, chronicle, settings
        self._machines, self._network, self._links = machines, network, links
        self._rng = derive_rng(seed, "quorum disk")
        self._disk = SharedDisk[StatusBlock](time, self._rng, dict.fromkeys(machines, StatusBlock()))
        self._nodes: dict[NodeId, _Node] = {}
        self._impaired_ms: dict[NodeId, int] = dict.fromkeys(
            machines, -settings.timeout_ms
        )  # the end of the last fault
        network.report_ring = self._handle_ring

    def inject_fault(
        self, fault: faults.QuorumDiskFails | faults.QdiskdStalls | faults.HeuristicFails
    ) -> None:
        """Impair some nodes for a while."""
        until_ms = self._time.now_ms + fault.ms
        for nodeid in fault.nodeids:
            self._impaired_ms[nodeid] = max(self._impaired_ms[nodeid], until_ms)
            node = self._nodes.get(nodeid)
            if isinstance(fault, faults.QuorumDiskFails):
                self._disk.inject_fault(nodeid, fault.how, fault.ms)
            elif node is not None and isinstance(fault, faults.QdiskdStalls):
                node.stalled_until_ms = until_ms
            elif node is not None:
                node.unfit_until_ms = until_ms

    def list_convergence_violations(self) -> list[str]:
        """Return what is missing from a recovered cluster: a lease on every node, and one master."""
        blocks = self._disk.blocks.values()
        if (
            all(block.claim is Claim.LEASE for block in blocks)
            and sum(block.is_master for block in blocks) == 1
        ):
            return []
        return [f"L4 the quorum disk has not recovered: {[block.state_name for block in blocks]}"]

    def _handle_ring(self, hosts: tuple[NodeId, ...]) -> None:
        ring = _Ring(hosts)
        for nodeid in hosts:
            machine = self._machines[nodeid]
            if nodeid not in self._nodes or self._nodes[nodeid].boot != machine.boots:
                own = StatusBlock(heartbeat=machine.boots << 32)
                election = DiskElection(nodeid=nodeid, disk=self._settings, own=own)
                self._nodes[nodeid] = _Node(machine, election, self._rng.randint(*CLOCK_PER_MILLE), _Ring(()))
        nodes = [self._nodes[nodeid] for nodeid in hosts]
        if nodes[0].ring.hosts == hosts and all(node.ring is nodes[0].ring for node in nodes):
            return
        for node in nodes:
            node.ring = ring
            self._time.call_in(self._rng.randint(*NOTICE_MS), partial(self._notice_ring, node, ring))
        self._publish_votes(ring)

    def _notice_ring(self, node: _Node, ring: _Ring) -> None:
        if not node.is_running or node.machine.defer_if_frozen(partial(self._notice_ring, node, ring)):
            return
        if node.ring is ring:
            node.noticed = ring
            node.unread_rings.append(ring)
            if node.timeout_at_ms > self._time.now_ms:
                node.timeout_at_ms = self._time.now_ms + self._settings.sync_timeout_ms
            self._record_vote(node, None)
            self._step(node)

    def _step(self, node: _Node) -> None:
        """Run corosync's device timer and one iteration of qdiskd's loop."""
        now_ms, wait_ms = self._time.now_ms, POLL_MS
        if node.machine.frozen_since is not None:
            self._impaired_ms[node.machine.nodeid] = max(self._impaired_ms[node.machine.nodeid], now_ms)
        elif now_ms >= node.stalled_until_ms:
            wait_ms = min(wait_ms, self._run_qdiskd(node))
        if now_ms >= node.timeout_at_ms:
            self._set_vote(node, casts=False)
        else:
            wait_ms = min(wait_ms, node.timeout_at_ms - now_ms)
        node.wake_at_ms = now_ms + wait_ms
        self._time.call_in(wait_ms, partial(self._wake, node))

    def _wake(self, node: _Node) -> None:
        if node.is_running and node.wake_at_ms == self._time.now_ms:
            self._step(node)

    def _run_qdiskd(self, node: _Node) -> int:
        """Return the time until the next cycle."""
        election, local_ms = node.election, self._read_clock(node)
        while node.unread_rings:
            election.set_members(frozenset(node.unread_rings.pop(0).hosts), local_ms)
        election.set_conditions(
            is_eligible=self._time.now_ms >= node.unfit_until_ms and self._could_be_quorate(node),
            weight=0 if node.machine.daemon is None else 1 + len(node.machine.services),
            voters=frozenset(
                n for n, other in self._nodes.items() if other.casts and n in election.own.members
            ),
        )
        if (vote := election.decide_vote(local_ms)) is not None:
            node.timeout_at_ms = self._time.now_ms + self._settings.vote_timeout_ms
            self._set_vote(node, casts=vote)
        if (block := election.begin_cycle(local_ms)) is not None:
            self._run_cycle(node, block)
        return POLL_MS if election.written else max(1, election.next_cycle_ms - local_ms)

    def _run_cycle(self, node: _Node, block: StatusBlock) -> None:
        nodeid = node.machine.nodeid

        def when_awake(act: Callable[[], None]) -> None:
            if not node.is_running or node.machine.defer_if_frozen(partial(when_awake, act)):
                return
            if self._time.now_ms < node.stalled_until_ms:
                self._time.call_at(node.stalled_until_ms, partial(when_awake, act))
            else:
                act()

        def finish(blocks: dict[int, StatusBlock] | None) -> None:
            node.election.finish_cycle(blocks, self._read_clock(node))
            self._step(node)

        def record_claim() -> None:
            if block.claim and (excluded := tuple(n for n in self._machines if n not in block.members)):
                self._chronicle.append(DiskClaimWritten(self._time.now_ms, excluded))

        def read(is_written: bool) -> None:
            record_claim()
            if is_written:
                when_awake(
                    lambda: self._disk.read(nodeid, lambda blocks: when_awake(partial(finish, blocks)))
                )
            else:
                when_awake(partial(finish, None))

        record_claim()
        self._disk.write(nodeid, nodeid, block, read)

    def _set_vote(self, node: _Node, *, casts: bool) -> None:
        if (node.casts, node.decided) != (casts, node.noticed):
            self._record_vote(node, casts)
            node.casts, node.decided = casts, node.noticed
            self._publish_votes(node.ring)

    def _record_vote(self, node: _Node, casts: bool | None) -> None:
        nodeid, now_ms = node.machine.nodeid, self._time.now_ms
        hosts = node.noticed.hosts if node.noticed else ()
        is_healthy = now_ms - self._impaired_ms[
            nodeid
        ] > self._settings.timeout_ms and self._could_be_quorate(node)
        self._time.log_line(f"{node.machine.name} quorum disk: vote {casts} in {hosts}")
        self._chronicle.append(DiskVoteChanged(now_ms, nodeid, hosts, casts, is_healthy))

    def _publish_votes(self, ring: _Ring) -> None:
        """A ring is delayed until all its nodes have voted, and has the disk's votes if any of them casts them."""
        nodes = [self._nodes[nodeid] for nodeid in ring.hosts]
        has_votes = any(node.casts for node in nodes) if all(node.decided is ring for node in nodes) else None
        for nodeid in (node.machine.nodeid for node in nodes if node.ring is ring):
            self._network.set_disk_votes(nodeid, ring.hosts, has_votes)
            self._links.disk_votes[nodeid] = 0 if has_votes is False else self._settings.votes
        self._links.record_quorum_reachability(self._machines.values())

    def _could_be_quorate(self, node: _Node) -> bool:
        return 2 * len(node.election.own.members) + self._settings.votes > len(self._machines)

    def _read_clock(self, node: _Node) -> int:
        return self._time.now_ms * node.per_mille // 1000
