"""Random clusters under random events, compared with the brute-force twin and with a full scan of the services."""

from random import Random

import pytest

from standfast.cluster.services.scheduler_input import update_context_cache
from standfast.cluster.tests.constrained_cluster import ConstrainedCluster, load_config
from standfast.cluster.tests.placement_twin import NODES, Twin
from standfast.services.scheduler.coordinator_decisions import decide_next_step
from standfast.services.scheduler.placement import rank_candidate_nodes
from standfast.services.state.record import ServiceState

pytestmark = pytest.mark.computing


class Comparison:
    """A real cluster, whose agents finish in random order, and its twin."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self.twin = Twin(self.rng)
        while load_config(*self.twin.render()).cluster is None:  # contradictory rules
            self.twin = Twin(self.rng)
        rm, nodes = self.twin.render()
        self.cluster = ConstrainedCluster(rm, nodes=nodes, setup=["agents by hand"])
        self.machines = self.cluster.world.machines
        self.cache = None
        for node in NODES:
            self.cluster.write(node, "master-db", str(self.rng.randrange(3)))
            self.cluster.write(node, "x", self.rng.choice(("1", "2", "10", None)))

    def disturb(self):
        rng, node = self.rng, self.rng.choice(NODES)
        name = rng.choice([*(f"service:{name}" for name in self.twin.specs), "primary:db"])
        kind = rng.randrange(7)
        if kind == 0:
            self.cluster.write(node, "x", rng.choice(("1", "2", "10", None)))
        elif kind == 1:
            self.cluster.tell("dies 4" if self.machines[4].daemon else "boots 4", "time 30000")
        elif kind == 2:
            self.cluster.tell(f"{'undrain' if self.cluster.state.drained else 'drain'} 2 by=1")
        elif kind == 3:
            self.cluster.tell(f"check {name} failed")
        else:
            self.cluster.tell(f"ask {rng.choice(('-r', '-r', '-R', '-d', '-e'))} {name} by=1 on={node}")

    def run_agents(self, limit=150):
        """Finish agents one at a time, and return whether the cluster has come to rest."""
        for _ in range(limit):
            self.check_moment()
            if not (work := [(n, name) for n, machine in self.machines.items() for name in machine.at_work]):
                return True
            self.cluster.tell("ended {} {} ok".format(*self.rng.choice(work)))
        return False

    def check_moment(self):
        state, placed = self.cluster.state, self.cluster.placed
        for node in NODES:
            assert self.twin.can_share([name for name in self.twin.specs if placed.get(name) == node], node)
        self.cache = update_context_cache(state, state.now_ms, self.cache)
        cached, full = self.cache.situation, update_context_cache(state, state.now_ms).situation
        assert cached.overview.open == full.overview.open
        for table in ("claimed", "held"):
            one, other = (
                {n: u for n, u in getattr(c.placement.places, table).items() if u.names}
                for c in (cached, full)
            )
            assert one == other

    def compare(self):
        assert self.run_agents(), "services are flapping"
        twin, context, state = self.twin, self.cache.situation, self.cluster.state
        placement = context.placement
        assert not state.requests
        assert not any(decide_next_step(r, placement.services[r.name], None, context) for r in state.services)
        twin.placed, twin.online = self.cluster.placed, placement.online
        primary = {twin.placed.pop("primary:db", None)} - {None}
        copies = {n for n, machine in self.machines.items() if f"copy:db@node{n}" in machine.truth}
        twin.roles = {"any": copies, "primary": primary, "secondary": copies - primary}
        twin.values = {n: int(values["x"]) for n, values in placement.attributes.items() if "x" in values}
        twin.disabled = {r.name.partition(":")[2] for r in state.services if r.state is ServiceState.DISABLED}
        for name in twin.specs:
            record, expected = state.service(f"service:{name}"), twin.rank_nodes(name)
            assert rank_candidate_nodes(placement.services[record.name], record, placement) == expected, name
            if name in twin.placed:
                assert twin.is_allowed(name, twin.placed[name], twin.placed), name
            else:
                assert name in twin.disabled or not expected, name


@pytest.mark.parametrize("seed", range(25))
def test_placement_equals_the_twin(seed):
    both = Comparison(seed)
    both.compare()
    for _ in range(6):
        both.disturb()
        both.run_agents(both.rng.randrange(4))
        both.disturb()
        both.compare()
    assert " stops " not in both.cluster.tell("daemon 3 dies", "daemon 3 starts")
    name = both.rng.choice(list(both.twin.specs))
    both.cluster.tell(f"ask -d service:{name} by=1")
    both.compare()
    expected = next(iter(both.twin.rank_nodes(name)), None)
    both.cluster.tell(f"ask -e service:{name} by=1")
    while name not in both.cluster.placed and not both.run_agents(1):
        pass
    if both.twin.specs[name].cpu:  # without any rule, it would start on the node that received the request
        assert both.cluster.placed.get(name) == expected
