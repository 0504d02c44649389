"""The links between simulated machines, and the partitions that could form a quorum."""

from collections.abc import Callable, Iterable, Mapping

from standfast.devtools.sim_engine.sim import SimNetwork
from standfast.devtools.simulation.chronicle import LinksChanged, QuorumReachability, Step
from standfast.devtools.simulation.machine import Daemon, Machine
from standfast.devtools.simulation.timeline import Timeline
from standfast.engine.topology import Pair, make_link_key
from standfast.ids import NodeId


class Links:
    """All links. A link that is cut twice is restored when the first cut ends."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[Step],
        network: SimNetwork,
        votes: Mapping[NodeId, int],
        silent_votes: int,
    ) -> None:
        self._time = time
        self._chronicle = chronicle
        self._network = network
        self._votes = votes
        self._needed = (sum(votes.values()) + silent_votes) // 2 + 1
        self.disk_votes: dict[NodeId, int] = {}  # that a quorum disk gives, or may give, to each machine
        self._cuts: set[Pair] = set()
        self._heard: dict[NodeId, bool] = {}

    def cut(self, pairs: Iterable[tuple[NodeId, NodeId]], ms: int, changed: Callable[[], None]) -> None:
        """Cut links temporarily. `changed` is called now and when they are restored."""
        broken = [make_link_key(a, b) for a, b in pairs if a != b]
        for pair in broken:
            self._cuts.add(pair)
            self._network.cut(*pair)
        self._record_cuts()

        def heal() -> None:
            for pair in broken:
                self._cuts.discard(pair)
                self._network.heal(*pair)
            self._record_cuts()
            changed()

        self._time.call_in(ms, heal)
        changed()

    def are_connected(self, a: NodeId, b: NodeId) -> bool:
        """Whether two machines can reach each other."""
        return make_link_key(a, b) not in self._cuts

    def heal_all(self) -> None:
        """Restore every link."""
        if self._cuts:
            self._cuts.clear()
            self._record_cuts()
        self._network.heal_all()

    def _record_cuts(self) -> None:
        cuts = (pair for pair in sorted(self._cuts) if self._votes.keys() >= set(pair))
        self._chronicle.append(LinksChanged(self._time.now_ms, tuple(cuts)))

    def record_quorum_reachability(self, machines: Iterable[Machine]) -> None:
        """Record for each machine whether the machines that it can reach have a majority of the votes."""
        there = [m.nodeid for m in machines if m.is_daemon_responsive()]
        for nodeid in self._votes:
            votes = self.disk_votes.get(nodeid, 0) + sum(
                self._votes[n]
                for n in there
                if n in self._votes and (n == nodeid or make_link_key(n, nodeid) not in self._cuts)
            )
            if self._heard.get(nodeid) is not (votes >= self._needed):
                self._heard[nodeid] = votes >= self._needed
                self._chronicle.append(QuorumReachability(self._time.now_ms, nodeid, votes >= self._needed))


def is_outvoted_by_foreign_nodes(
    daemon: Daemon, machines: Iterable[Machine], votes: Mapping[NodeId, int]
) -> bool:
    """Whether a daemon sees as many votes from foreign nodes as from its own cluster.

    A node that has announced another cluster in this view is foreign, even if its name has been corrected since.
    """
    session = daemon.participant.session
    view = session.view
    foreign = {hello.nodeid for hello in session.hellos if hello.cluster != session.me.cluster}
    heard = [m for m in machines if view is not None and m.nodeid in view.members]
    own = [m for m in heard if m.has_true_identity and m.nodeid not in foreign]
    return 2 * sum(votes[m.nodeid] for m in own) <= sum(votes[m.nodeid] for m in heard)
