"""Checks that the node which clients can reach survives, and that two nodes never power each other off.

Pure. Source: docs/operate/fencing.md.
"""

from collections.abc import Sequence

from standfast.devtools.simulation import chronicle
from standfast.devtools.simulation.rules.verdict import Verdict, make_broken_verdict, make_held_verdict
from standfast.ids import NodeId, ServiceName

OUTAGE_MS = 6_000  # maximum outage while clients can reach a running machine, without the fence devices' time
HEAD_START_MS = 10_000  # added if both machines have power
FIRST_MS = 55_000  # time allowed for cluster startup


def check_reachable_node_wins(history: Sequence[chronicle.Step]) -> Verdict:
    """W1: the node that clients can reach wins. Only for two nodes with a simulated network (`ClientReachability`)."""
    site = next((step for step in history if isinstance(step, chronicle.ClientReachability)), None)
    if site is None:
        return make_held_verdict("W1")
    reached = site.nodes
    powered: set[NodeId] = set()
    serving: dict[ServiceName, set[NodeId]] = {}
    # The start and the limit of each outage during which clients reach a machine.
    since: dict[ServiceName, tuple[int, int]] = {}
    for step in history:
        is_up = step.at_ms > FIRST_MS
        for service, (at_ms, limit_ms) in since.items():
            if step.at_ms - at_ms > limit_ms:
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
                limit_ms = OUTAGE_MS + site.fencing_ms + (HEAD_START_MS if len(powered) == 2 else 0)
                since.setdefault(service, (step.at_ms, limit_ms))
            else:
                since.pop(service, None)
    return make_held_verdict("W1")


def check_survivor_keeps_power(history: Sequence[chronicle.Step]) -> Verdict:
    """S18: a daemon that starts during a partition does not fence a node that runs a service. It applies where W1 does."""
    if not any(isinstance(step, chronicle.ClientReachability) for step in history):
        return make_held_verdict("S18")
    is_split = False
    newcomers: set[NodeId] = set()
    running: set[tuple[NodeId, ServiceName]] = set()
    for step in history:
        match step:
            case chronicle.LinksChanged():
                is_split = bool(step.cuts)
                if not is_split:
                    newcomers.clear()
            case chronicle.DaemonUp() if is_split:
                newcomers.add(step.nodeid)
            case chronicle.ServiceStateChanged():
                is_whole = step.truth is chronicle.ActualState.WHOLE
                (running.add if is_whole else running.discard)((step.nodeid, step.service))
            case chronicle.PowerOff():
                running = {instance for instance in running if instance[0] != step.nodeid}
            case chronicle.FenceBegan() if step.nodeid in newcomers:
                if any(nodeid == step.victim for nodeid, _ in running):
                    text = f"node {step.nodeid} has just started, and fences serving node {step.victim}"
                    return make_broken_verdict("S18", step.at_ms, text)
            case _:
                pass
    return make_held_verdict("S18")
