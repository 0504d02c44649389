"""`requires="quorum"`, on the complete state machine of each node."""

import pytest
from msgspec.structs import replace

from standfast.cluster.fencing.fence_waivers import list_blocking_victims
from standfast.cluster.participant_events import RequestSubmitted
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.constrained_cluster import load_config
from standfast.cluster.tests.story_world import state_of

DOMAINS = "".join(
    f'<failoverdomain name="on{n}" nofailback="1"><failoverdomainnode name="node{n}"/></failoverdomain>'
    for n in (1, 2)
)


def make_service(name, *hosts, requires="quorum", on=2, rules=""):
    addresses = "".join(f'<ip address="10.0.0.{host}"/>' for host in hosts)
    return f'<service name="{name}" requires="{requires}" domain="on{on}">{rules}{addresses}</service>'


VIP = make_service("vip", 1)
FENCED_VIP = make_service("vip", 1, requires="fencing")
DB = make_service("db", 2, requires="fencing")
PROXY = '<clone><service name="proxy" requires="quorum"/></clone>'
RESTARTS = [(), ("daemon 1 dies", "daemon 1 starts"), ("dies 1", "boots 1")]


class UnfencedCluster:
    """A running cluster in which no fencing succeeds by itself."""

    def __init__(self, *services, size=2, has_devices=False, version=1, begin="begin"):
        self.story, self.size, self.has_devices = ClusterStory(), size, has_devices
        self.world = self.story.world
        self.world.allows_overlap = {"service:vip"}
        self.world.cluster = self.build_config(services, version)
        self.tell("fencing by hand", begin)

    def build_config(self, services, version):
        rm = f"<failoverdomains>{DOMAINS}</failoverdomains>{''.join(services)}"
        loaded = load_config(rm, [""] * self.size, version)
        assert loaded.cluster is not None, loaded.lines
        nodes = tuple(n if self.has_devices else replace(n, methods=()) for n in loaded.cluster.nodes)
        return replace(loaded.cluster, nodes=nodes, two_node=self.size == 2)

    @property
    def state(self):
        return state_of(self.world.machines[1])

    def tell(self, *commands):
        return "\n".join(line for command in commands for line in self.story.narrator(command))

    def list_hosts(self, name):
        return [n for n, machine in self.world.machines.items() if f"service:{name}" in machine.truth]

    def update(self, *services, by=1):
        machine = self.world.machines[by]
        config = self.build_config(services, state_of(machine).config.config_version + 1)
        self.story.asked += 1
        request = ConfigRequest(id=f"r{self.story.asked}", asked_by=by, document=repr(config), cluster=config)
        self.world.open_requests[request.id] = by
        self.world.feed(machine, RequestSubmitted(request))
        return self.tell("settle")


@pytest.mark.parametrize("size", [2, 3])
def test_only_that_service_fails_over_before_the_fencing(size):
    cluster = UnfencedCluster(VIP, DB, size=size)
    assert cluster.list_hosts("vip") == cluster.list_hosts("db") == [2]
    cluster.tell("dies 2")
    assert (cluster.list_hosts("vip"), cluster.list_hosts("db")) == ([1], [])
    assert list_blocking_victims(cluster.state)


@pytest.mark.parametrize("has_devices", [False, True])
def test_lost_node_blocks_nothing_and_is_fenced_only_if_it_has_a_device(has_devices):
    cluster = UnfencedCluster(VIP, has_devices=has_devices)
    cluster.tell("dies 2")
    assert cluster.list_hosts("vip") == [1]
    assert not list_blocking_victims(cluster.state)
    assert bool(cluster.world.machines[1].attempts) == has_devices


@pytest.mark.parametrize("restart", RESTARTS)
def test_services_can_be_added_while_a_node_is_lost(restart):
    cluster = UnfencedCluster(VIP)
    cluster.tell("dies 2")
    cluster.update(VIP, make_service("new", 3))
    cluster.tell(*restart)
    assert cluster.list_hosts("vip") == cluster.list_hosts("new") == [1]


@pytest.mark.parametrize(("version", "hosts"), [(1, [1]), (2, [])])
def test_node_without_stored_state_trusts_only_the_first_configuration(version, hosts):
    assert UnfencedCluster(VIP, version=version, begin="begin 1").list_hosts("vip") == hosts


@pytest.mark.parametrize("restart", RESTARTS)
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (FENCED_VIP, VIP),
        (DB, make_service("vip", 2)),
        (VIP + DB, make_service("vip", 1, 2)),
    ],
    ids=["attribute", "rename", "resource"],
)
def test_change_releases_nothing_that_the_lost_node_holds(before, after, restart):
    cluster = UnfencedCluster(before)
    cluster.tell("lock by=1", "dies 2")
    cluster.update(after)
    cluster.tell(*restart, "unlock by=1", "time 60000")
    assert not cluster.list_hosts("vip")
    assert list_blocking_victims(cluster.state)
    cluster.tell("override 2 by=1")
    assert cluster.list_hosts("vip") == [1]
