"""standfast cluster start and stop: start or stop all nodes together."""

from standfast.cli.cluster import preflight, provisioning
from standfast.cli.cluster.operation import OPERATION_OPTIONS, Operation, describe_action, run_operation
from standfast.cli.services.wait import WAIT_OPTIONS
from standfast.command_line.declaration import Command, Invocation, Option, UsageError
from standfast.conf.model import Cluster
from standfast.errors import UnreachableError
from standfast.wire.node_steps import StopAllMembers

WITHOUT = Option("--without <node>...", "Leave out a node that is down")


@Command(
    "standfast cluster start",
    WITHOUT,
    *OPERATION_OPTIONS,
    *WAIT_OPTIONS,
    description="Starts all nodes at the same time and waits until they have joined.",
)
def start_cluster(args: Invocation) -> int:
    """Start all nodes."""
    return run_operation(args, _start_cluster)


@Command(
    "standfast cluster stop",
    WITHOUT,
    *OPERATION_OPTIONS,
    Option("--wait", "Wait until all nodes have stopped (the default)"),
    description="Stops all services in dependency order without moving any, and then all nodes. In maintenance mode, "
    "the services keep running. The nodes still start at boot.",
)
def stop_cluster(args: Invocation) -> int:
    """Stop all services and nodes."""
    return run_operation(args, _stop_cluster)


def inspect_cluster(operation: Operation, cluster: Cluster) -> preflight.Facts:
    """Return the state of all nodes but those of --without. Raises StandfastError if one is unreachable."""
    names = {node.name.lower(): node.name for node in cluster.nodes}
    skipped = {name.lower() for name in operation.args.without or ()}
    if not skipped < names.keys():
        raise UsageError(f"--without takes some, but not all, of the nodes: {', '.join(names.values())}")
    nodes = [name for key, name in names.items() if key not in skipped]
    operation.report(f"Connecting to {', '.join(nodes)}")
    if errors := operation.access.try_connect(nodes):
        options = " ".join(f"--without {node}" for node in errors)
        lines = (*errors.values(), f"nothing was changed; to continue anyway, add: {options}")
        raise UnreachableError("\n".join(lines), code="node-access")
    return preflight.inspect_nodes(operation, nodes)


def _start_cluster(operation: Operation) -> str:
    cluster = provisioning.read_local_cluster(operation)
    facts = inspect_cluster(operation, cluster)
    newest = max(facts.values(), key=lambda found: (found.cluster == cluster.name, found.config_version))
    stopped = provisioning.list_stopped_nodes(facts)
    preflight.refuse_problems(preflight.list_foreign_nodes(facts, cluster.name, newest.key_digest))
    preflight.refuse_problems(
        f"{node}: it has no cluster.conf; start with --without {node}, then run: standfast node replace {node}"
        for node, found in facts.items()
        if not found.has_conf
    )
    absent = ", ".join(operation.args.without or ())
    operation.approve(describe_action("start", stopped), f"may fence {absent}" if absent else "")
    if not operation.args.dry_run:
        provisioning.start_nodes(operation, facts)
    provisioning.wait_for_services(operation, facts)
    if all(found.in_maintenance for found in facts.values()):
        operation.warn(
            "maintenance mode is on, so no service is started or recovered; end it with: standfast maintenance off"
        )
    return f"Cluster {cluster.name} is running on {', '.join(facts)}"


def _stop_cluster(operation: Operation) -> str:
    cluster, access = provisioning.read_local_cluster(operation), operation.access
    facts = inspect_cluster(operation, cluster)
    preflight.refuse_problems(
        preflight.list_foreign_nodes({n: f for n, f in facts.items() if f.cluster}, cluster.name)
    )
    running = [node for node, found in facts.items() if found.is_running or found.has_corosync]
    preflight.refuse_problems(
        f'{node}: its daemon does not respond; try again, or run "standfast down --force" there'
        for node, found in facts.items()
        if found.is_running and found.status is None
    )
    quorate = {node: found.status for node, found in facts.items() if found.status and found.status.quorate}
    last = min(quorate, key=lambda node: (not quorate[node].synced, not access.is_local(node)), default="")
    stops_services = bool(last) and quorate[last].maintenance is None
    services = [one for one in quorate[last].services or () if one.owner] if stops_services else []
    if stops_services:
        preflight.refuse_problems(
            f"{one.name}: it is a member and would stop too; omit --without, or use standfast down on single nodes"
            for one in quorate[last].nodes
            if one.manager and one.name not in facts
        )
    plan = [f"stop {one.name} on {one.owner}" for one in services] + describe_action("stop", running)
    if operation.approve(plan, "stops all services" if services else ""):
        if stops_services:
            operation.report("Stopping the services in dependency order; this continues if you interrupt it")
            access.run_step(last, StopAllMembers(), timeout_s=None)
        operation.report(f"Stopping {', '.join(running)}")
        provisioning.stop_nodes(operation, running)
    keeps_services = not stops_services and any(found.in_maintenance for found in facts.values())
    note = "; services keep running in maintenance mode" if keeps_services else ""
    return f"Cluster {cluster.name} is stopped on {', '.join(facts)}{note}"
