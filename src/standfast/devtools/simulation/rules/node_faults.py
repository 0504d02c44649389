"""Tracks which nodes a fault of a machine, daemon, disk or link can cost their membership, and for how long.

Pure.
"""

from math import inf

from standfast.devtools.simulation import chronicle as steps
from standfast.engine.topology import compute_partitions, make_link_key
from standfast.ids import NodeId

RECOVERY_MS = 5_000  # after a fault has ended and its node is a member, until every node knows that


class NodeFaults:
    """The faults of nodes at one point of a history."""

    def __init__(self) -> None:
        self.setup = steps.InitialSetup(0, two_node=False, disks=())
        self.disturbed: set[NodeId] = set()  # whose ability to run services the last step may change
        self.powered: set[NodeId] = set()
        self.are_votes_changed = False  # by an operator, so that the majority does not tell who is quorate
        self._cuts: set[frozenset[NodeId]] = set()
        self._majority_since_ms: dict[NodeId, int] = {}
        self._members: set[NodeId] = set()
        self._isolated: set[NodeId] = set()
        self._suspended: set[NodeId] = set()
        self._impaired: set[NodeId] = set()  # by a fault of agents or disks, since the cluster was idle
        self._unclean: set[NodeId] = set()  # whose rejoin does not avert their fencing
        self._faulty_until_ms: dict[NodeId, float] = {}
        self._votes: dict[NodeId, int] = {}
        self._daemons: set[NodeId] = set()  # that run
        self._veterans: set[NodeId] = set()  # that have been members, and still have their files

    def is_faulty(self, nodeid: NodeId, at_ms: int) -> bool:
        """Return True if the node has a fault, or has not been a member for long enough since its last one."""
        return at_ms < self._faulty_until_ms.get(nodeid, inf)

    def has_been_member(self, nodeid: NodeId) -> bool:
        """Return True if the node has joined the cluster since it last had no files."""
        return nodeid in self._veterans

    def has_majority_without(self, nodes: set[NodeId]) -> bool:
        """Return True if the other members have more than half of the votes."""
        return 2 * sum(self._votes.get(nodeid, 0) for nodeid in self._members - nodes) > sum(
            self._votes.values()
        )

    def process_step(self, step: steps.Step) -> None:
        """Advance past a step."""
        touched = self.disturbed = self._apply_fault(step)
        self._track_witnesses(step)
        if isinstance(step, steps.MembershipChanged):
            (self._members.add if step.is_active else self._members.discard)(step.nodeid)
            self.disturbed = {step.nodeid}
            # A loss of membership prolongs a fault, but is one only if the node has lost the majority.
            if self.is_faulty(step.nodeid, step.at_ms) or self._has_lacked_majority(step.nodeid, step.at_ms):
                touched = self.disturbed
        elif isinstance(step, steps.NodeExpelled) or (
            isinstance(step, steps.ServiceActionEnded)
            and not (step.start or step.ok or step.nodeid in self._members)
        ):
            self._unclean.add(step.nodeid)
        elif isinstance(step, steps.BecameIdle):
            self._impaired.clear()
            self._unclean.clear()
            self._faulty_until_ms.update(dict.fromkeys(self._members - self._isolated, 0))
        for nodeid in touched:
            has_ended = (
                nodeid in self._members - self._isolated - self._suspended - self._impaired - self._unclean
            )
            self._faulty_until_ms[nodeid] = step.at_ms + RECOVERY_MS if has_ended else inf

    def _has_lacked_majority(self, nodeid: NodeId, at_ms: int) -> bool:
        is_recent = at_ms < self._majority_since_ms.get(nodeid, inf) + RECOVERY_MS
        return self.are_votes_changed or (not self.setup.two_node and (is_recent or self._lacks_witnesses()))

    def _lacks_witnesses(self) -> bool:
        """Return True if only daemons that have never been members make up the majority.

        They cannot confirm that no later state exists, so the others give up theirs (docs/dev/decisions/epochs.md).
        """
        witnesses = sum(self._votes.get(nodeid, 0) for nodeid in self._daemons & self._veterans)
        return bool(self._daemons - self._veterans) and 0 < 2 * witnesses < sum(self._votes.values())

    def _track_witnesses(self, step: steps.Step) -> None:
        match step:
            case steps.PolicyActivated():
                self._votes = {node.nodeid: node.votes for node in step.config.nodes}
            case steps.DaemonUp(claim=steps.ClaimedIdentity.TRUE):
                self._daemons.add(step.nodeid)
            case steps.DaemonDown() | steps.PowerOff():
                self._daemons.discard(step.nodeid)
            case steps.MembershipChanged(is_active=True):
                self._veterans.add(step.nodeid)
            case steps.DisklessFilesLost():
                self._veterans.discard(step.nodeid)
            case _:
                pass

    def _apply_fault(self, step: steps.Step) -> set[NodeId]:
        """Record the beginning or end of a fault, and return its nodes."""
        match step:
            case steps.InitialSetup():
                self.setup = step
            case steps.OperatorRequestSent(changes_votes=True):
                self.are_votes_changed = True
                return self._update_isolation()
            case steps.PowerOn():
                self.powered.add(step.nodeid)
            case steps.LinksChanged():
                self._cuts = set(map(frozenset, step.cuts))
                return self._update_isolation() | self._isolated
            case steps.QuorumReachability():
                self._majority_since_ms.pop(step.nodeid, None)
                if step.quorate:
                    self._majority_since_ms[step.nodeid] = step.at_ms
                return self._update_isolation()
            case steps.ConditionsChanged():
                self._impaired.update(step.nodes)
                return set(step.nodes)
            case steps.PowerOff():
                for nodes in (self.powered, self._members, self._suspended, self._unclean):
                    nodes.discard(step.nodeid)
                return {step.nodeid}
            case steps.DaemonDown() | steps.DaemonUp():
                self._members.discard(step.nodeid)
                return {step.nodeid}
            case steps.MachineSuspended() | steps.MachineResumed():
                self._suspended ^= {step.nodeid}
                return {step.nodeid}
            case steps.ClockChanged() | steps.StateCorrupted() | steps.StorageAccessLost():
                return {step.nodeid}
            case _:
                pass
        return set()

    def _update_isolation(self) -> set[NodeId]:
        """Find the nodes that a cut link can exclude, and return those for which that has changed.

        They are its two ends, except for one on the majority's side of a complete partition. If a node has lost
        several links but not all, the network can also put a node that it still reaches into a minority with it.
        """
        before, self._isolated = self._isolated, set()
        for cut in self._cuts:
            is_partial = any(
                all({other, end} not in self._cuts for end in cut) for other, _ in self.setup.disks
            )
            self._isolated |= (
                cut if is_partial or self.are_votes_changed else cut.difference(self._majority_since_ms)
            )
        links = {make_link_key(*cut) for cut in self._cuts}
        partitions = compute_partitions((nodeid for nodeid, _ in self.setup.disks), links)
        for partition in partitions:
            if len(partition) < max(map(len, partitions)) and not self._isolated.isdisjoint(partition):
                self._isolated.update(partition)
        return before ^ self._isolated
