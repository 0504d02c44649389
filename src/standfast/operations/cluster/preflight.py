"""Inspects machines, and checks their names, ports, clocks and versions before anything is changed."""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.load import load_cluster
from standfast.errors import StandfastError
from standfast.operations.cluster.context import ClusterContext
from standfast.operations.cluster.transport import STEP_S_MAX
from standfast.wire.control.protocol import NodeStatus, Status
from standfast.wire.steps.node_steps import Inspect, NodeFacts, PortFacts, ProbeLinks, ProbePort, StepResult

PROBE_S_MIN = 20.0
CLOCK_WARNING_S = 2
CLOCK_OFFSET_S_MAX = 300

Facts = Mapping[str, NodeFacts]


def inspect_nodes(context: ClusterContext, nodes: Collection[str]) -> Facts:
    """Connect to the nodes and return their state. Raises StandfastError."""
    context.access.connect(nodes)
    return context.access.map(nodes, lambda node: _inspect_node(context, node, "")[0])


def run_preflight(context: ClusterContext, nodes: Collection[str], conf: str) -> None:
    """Raise StandfastError with every problem that prevents these connected nodes from running `conf` together."""
    context.reporter.report(f"Checking names, ports, clocks and versions on {', '.join(nodes)}")
    began_s = time.monotonic()
    inspected = context.access.map(nodes, lambda node: _inspect_node(context, node, conf))
    # The probes must overlap, although a busy node starts its step later.
    timeout_s = max(PROBE_S_MIN, 3 * (time.monotonic() - began_s))
    facts = {node: found for node, (found, _) in inspected.items()}
    offsets = {node: offset_s for node, (_, offset_s) in inspected.items()}
    problems, warnings = assess_nodes(facts, offsets, needs_same_release=False)
    for warning in warnings:
        context.reporter.warn(warning)
    refuse_problems(problems)
    if stopped := tuple(node for node in nodes if not facts[node].has_corosync):
        probes = {
            node: ProbeLinks(node, conf, tuple(nodes) if node in stopped else stopped, timeout_s)
            for node in nodes
        }
        results = context.access.map(nodes, lambda node: _run_link_probe(context, probes[node]))
        refuse_problems(list_link_problems(results))
        # A cluster works without this port, but a node that returns waits for it, so it is only a warning.
        if len({found.release for found in facts.values()}) == 1:
            port = list_link_ports(load_cluster("cluster.conf", conf.encode()))[0]
            for text in find_blocked_nodes(context, nodes, conf, port, timeout_s).values():
                context.reporter.warn(text)


def list_link_problems(results: Mapping[str, StepResult]) -> Iterator[str]:
    """Yield the problems that the nodes' link probes have found.

    A node that cannot send is reported in place of those that miss its packets, whose firewalls may be correct.
    """
    failed = {node: result.error for node, result in results.items() if result.error}
    explained: set[str] = set()
    for node, result in results.items():
        if result.port and (targets := [name for name in result.port.unreachable if name in failed]):
            explained.update(targets)
            yield f"{node}: its firewall blocks outgoing packets to {', '.join(targets)}; {result.port.remedy}"
    for node, error in failed.items():
        if node not in explained:
            yield from error.splitlines()


def find_blocked_nodes(
    context: ClusterContext, nodes: Collection[str], conf: str, port: int, timeout_s: float = PROBE_S_MIN
) -> dict[str, str]:
    """Test a TCP port between all connected nodes, and return a problem for each one that another cannot reach.

    If a node cannot take part, the results of the others mean nothing. That is a warning.
    """

    def probe(node: str) -> PortFacts:
        step = ProbePort(node, conf, tuple(nodes), port, timeout_s)
        facts = context.access.run_step(node, step, STEP_S_MAX + timeout_s).port
        assert facts is not None
        return facts

    try:
        results = context.access.map(nodes, probe)
    except StandfastError as error:
        cause = str(error).splitlines()[0]
        context.reporter.warn(f"port {port}/tcp was not tested ({cause}); see: standfast cluster ports")
        return {}
    problems = {}
    for target, facts in results.items():
        if sources := ", ".join(node for node in nodes if target in results[node].unreachable):
            problems[target] = f"{target}: port {port}/tcp cannot be reached from {sources}; {facts.remedy}"
    return problems


def assess_nodes(
    facts: Facts, clock_offsets_s: Mapping[str, float], *, needs_same_release: bool
) -> tuple[list[str], list[str]]:
    """Compare the nodes with each other, and return the errors and the warnings."""
    problems = [f"{node}: {problem}" for node, found in facts.items() for problem in found.problems]
    warnings = [
        f"{node}: the systemd unit is not installed, so the node will not start at boot"
        for node, found in facts.items()
        if found.is_enabled is None
    ]
    for name in facts:
        seen = {
            " and ".join(node_facts.addresses[name]): node
            for node, node_facts in facts.items()
            if name in node_facts.addresses
        }
        if len(seen) > 1:
            views = ", but ".join(f"{address} on {node}" for address, node in seen.items())
            problems.append(f"{name} resolves to {views}; use the same address in every /etc/hosts")
    if len({found.release for found in facts.values()}) > 1:
        releases = ", ".join(f"{node} has {found.release}" for node, found in facts.items())
        (problems if needs_same_release else warnings).append(
            f"{releases}; install the same release on all nodes"
        )
    for node, offset_s in clock_offsets_s.items():
        if abs(offset_s) > CLOCK_WARNING_S:
            (problems if abs(offset_s) > CLOCK_OFFSET_S_MAX else warnings).append(
                f"{node}: its clock is {abs(offset_s):.0f} s {'ahead of' if offset_s > 0 else 'behind'} this "
                "machine's; synchronize both, for example with: timedatectl set-ntp true"
            )
    return problems, warnings


def list_foreign_nodes(facts: Facts, cluster: str, key_digest: str | None = None) -> Iterator[str]:
    """Yield an error for each machine whose cluster.conf is not of this cluster, by name and optionally by key."""
    for node, found in facts.items():
        if found.has_conf and not found.cluster:
            yield f'{node}: its cluster.conf is invalid; run "standfast config check" there, and fix or delete the file'
        elif found.in_maintenance and found.cluster == cluster and key_digest not in (None, found.key_digest):
            yield (
                f'{node}: it has a different key; if "standfast cluster rotate-key" was interrupted, repeat it on the '
                "same node"
            )
        elif found.has_conf and (found.cluster != cluster or key_digest not in (None, found.key_digest)):
            detail = " with a different key" if found.cluster == cluster else ""
            yield (
                f'{node}: it belongs to another cluster, "{found.cluster}"{detail}; run "standfast node remove {node}" '
                "in that cluster, or stop the node and delete its /etc/cluster/cluster.conf"
            )


def refuse_problems(problems: Iterable[str]) -> None:
    """Raise StandfastError if there are any problems."""
    if lines := list(problems):
        raise StandfastError(
            "\n  ".join(("some nodes cannot be used, so nothing was changed:", *lines)), code="nodes-unfit"
        )


def refuse_diskless_nodes(facts: Facts, remedy: str) -> None:
    """Raise StandfastError if a node is diskless, because its next boot would undo a change of its cluster.conf or key."""
    refuse_problems(
        f"{node}: it is diskless, and gets its files from the boot server; {remedy}"
        for node, found in facts.items()
        if found.is_diskless
    )


def refuse_active_predecessor(status: Status, name: str) -> None:
    """Raise StandfastError if an earlier machine with this node name may still run services."""
    node = find_node_status(status, name)
    if node is not None and node.online:
        refuse_problems(
            [f'{name}: a machine with this name is still online; run "standfast node stop" on it first']
        )
    if node is not None and node.victim and status.services != ():
        refuse_problems(
            [
                f"{name}: it has not been fenced; power the old machine off, then run: standfast fence confirm {name}"
            ]
        )


def find_node_status(status: Status, name: str) -> NodeStatus | None:
    """Return the status of a configured node."""
    return next(
        (node for node in status.nodes if node.name.lower() == name.lower() and not node.estranged), None
    )


def _run_link_probe(context: ClusterContext, step: ProbeLinks) -> StepResult:
    """Return a failure as a result too, so that it can be compared with the results of the other nodes."""
    try:
        return context.access.run_step(step.node, step, STEP_S_MAX + step.timeout_s)
    except StandfastError as error:
        return StepResult(error=str(error))


def _inspect_node(context: ClusterContext, node: str, conf: str) -> tuple[NodeFacts, float]:
    """Return a node's facts, and the part of its clock offset that the round trip cannot explain."""
    sent_s = time.time()
    facts = context.access.run_step(node, Inspect(node, conf)).facts
    assert facts is not None
    return facts, facts.time_s - min(max(facts.time_s, sent_s), time.time())
