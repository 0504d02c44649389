"""A cluster of real participants with simulated agents, configured from the <rm> part of a cluster.conf."""

from standfast.cluster.explanation.service_reason import explain_service_state
from standfast.cluster.explanation.why_not_elsewhere import explain_other_nodes
from standfast.cluster.participant_events import AttributeSubmitted, RequestSubmitted
from standfast.cluster.services.scheduler_input import build_scheduler_context
from standfast.cluster.state import ConfigRequest
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.cluster.tests.story_world import state_of
from standfast.conf.load import load
from standfast.wire.attributes import NodeAttribute

EMPTY_NODES = ("", "", "")


def load_config(rm, nodes, version=1):
    """Load a configuration. `nodes` has the content of each <clusternode>; they are named node1, node2 and so on."""
    members = "".join(
        f'<clusternode name="node{n}" nodeid="{n}">{content}'
        f'<fence><method name="1"><device name="pdu" port="{n}"/></method></fence></clusternode>'
        for n, content in enumerate(nodes, 1)
    )
    text = f"""<cluster name="story" config_version="{version}"><clusternodes>{members}</clusternodes>
    <fencedevices><fencedevice name="pdu" agent="fence_story"/></fencedevices><rm>{rm}</rm></cluster>"""
    return load("cluster.conf", text.encode())


class ConstrainedCluster:
    """A running cluster. Node 1 coordinates and must stay up."""

    def __init__(self, *services, nodes=EMPTY_NODES, setup=()):
        self.story = ClusterStory()
        self.world = self.story.world
        loaded = load_config("".join(services), nodes)
        assert loaded.cluster is not None, loaded.lines
        self.world.cluster = loaded.cluster
        self.tell(*setup, "begin")

    @property
    def state(self):
        return state_of(self.world.machines[1])

    @property
    def placed(self):
        """The node on which each service and primary really runs."""
        running = ((name, n) for n, machine in self.world.machines.items() for name in machine.truth)
        return {name.removeprefix("service:"): n for name, n in running if not name.startswith("copy:")}

    def tell(self, *commands):
        return "\n".join(line for command in commands for line in self.story.narrator(command))

    def write(self, node, name, value):
        self.world.feed(self.world.machines[1], AttributeSubmitted(NodeAttribute(f"node{node}", name, value)))
        if not self.world.slowly:
            self.world.settle()

    def update(self, *services, nodes=EMPTY_NODES):
        version = self.state.config.config_version + 1
        config = load_config("".join(services), nodes, version).cluster
        request = ConfigRequest(id=f"v{version}", asked_by=1, document=f"version {version}", cluster=config)
        self.world.open_requests[request.id] = 1
        self.world.feed(self.world.machines[1], RequestSubmitted(request))
        self.tell("settle")

    def explain(self, name):
        return explain_service_state(
            self.state.service(name), self.state, build_scheduler_context(self.state, 0)
        )

    def explain_nodes(self, name):
        return [node.because for node in explain_other_nodes(self.state, name, 0)]
