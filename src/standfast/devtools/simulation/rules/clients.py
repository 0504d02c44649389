"""Checks that the node which clients can reach survives, and that two nodes never power each other off.

Pure. Source: docs/operate/fencing.md.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId, ServiceName

OUTAGE_MS = 6_000  # maximum outage while clients can reach a running machine
FIRST_MS = 55_000  # time allowed for cluster startup


def check_reachable_node_wins(history: Sequence[chronicle.Step]) -> Verdict:
    """W1: the node that clients can reach wins. Only for two nodes with a simulated network (`ClientReachability`)."""
    reached = next((step.nodes for step in history if isinstance(step, chronicle.ClientReachability)), None)
    if reached is None:
        return make_held_verdict("W1")
    powered: set[NodeId] = set()
    serving: dict[ServiceName, set[NodeId]] = {}
    since: dict[ServiceName, int] = {}  # services that are unavailable although clients reach a machine
    for step in history:
        is_up = step.at_ms > FIRST_MS
        for service, at_ms in since.items():
            if step.at_ms - at_ms > OUTAGE_MS:
                return make_broken_verdict(
                    "W1",
                    step.at_ms,
                    f"{service} is unavailable since {at_ms} ms although clients can reach a node",
                )
        match step:
            case chronicle.PowerOn():
                powered.add(step.nodeid)
            case chronicle.PowerOff():
                powered.discard(step.nodeid)
                if not powered:
                    return make_broken_verdict("W1", step.at_ms, "both nodes are off")
                for nodes in serving.values():
                    nodes.discard(step.nodeid)
            case chronicle.OperationBegan():  # the partitions are over, and operators interrupt services
                break
            case chronicle.ClientReachability():
                reached = step.nodes
            case chronicle.ServiceStateChanged():
                nodes = serving.setdefault(step.service, set())
                (nodes.add if step.truth is chronicle.ActualState.WHOLE else nodes.discard)(step.nodeid)
            case _:
                continue
        there = powered.intersection(reached)
        for service, nodes in serving.items():
            if is_up and there and not nodes & there:
                since.setdefault(service, step.at_ms)
            else:
                since.pop(service, None)
    return make_held_verdict("W1")
