"""Stops a cluster, and turns its nodes into machines without a cluster."""

from msgspec import Struct

from standfast.errors import StandfastError, UnreachableError
from standfast.operations.cluster import preflight, start_stop
from standfast.operations.cluster.context import ClusterContext, ClusterPlan, ClusterResult, describe_action
from standfast.wire.steps.node_steps import RemoveFiles

_COPIES_NOTE = (
    "\nCopies of the configuration, with its passwords, remain in /etc/cluster/cluster.conf.old and "
    "/var/lib/standfast/former-cluster"
)


class DestroyPlan(ClusterPlan, frozen=True, kw_only=True):
    """How the cluster is stopped, and the nodes that have its files. `stop` is None if there is no cluster."""

    stop: start_stop.StopPlan | None = None
    configured: tuple[str, ...] = ()


class DestroyCluster(Struct, frozen=True, kw_only=True):
    """Destroy the coordinator's cluster. The nodes of `without` are down, and keep their files."""

    without: tuple[str, ...] = ()

    def plan(self, context: ClusterContext) -> DestroyPlan:
        """Check that every node can be reached, and belongs to this cluster or to none."""
        if not context.coordinator.has_conf():
            return DestroyPlan(summary=f"{context.coordinator.name} is not a node of any cluster")
        cluster = context.coordinator.read_cluster()
        nodes = start_stop.list_nodes_except(cluster, self.without)
        context.reporter.report(f"Connecting to {', '.join(nodes)}")
        if errors := context.access.try_connect(nodes):
            options = " ".join(f"--without {node}" for node in errors)
            remedy = (
                "nothing was changed, because a node that keeps its files can restart the services and fence the "
                f"others; if it is gone for good, run: standfast cluster destroy {options}"
            )
            raise UnreachableError("\n".join((*errors.values(), remedy)), code="node-access")
        facts = preflight.inspect_nodes(context, nodes)
        preflight.refuse_diskless_nodes(
            facts, 'run "standfast cluster stop", and then there: standfast boot node off NODE'
        )
        preflight.refuse_problems(
            f'{node}: services keep running in maintenance mode; end it with "standfast cluster maintenance off", after '
            '"standfast cluster start" if the cluster is stopped'
            for node, found in facts.items()
            if found.in_maintenance and found.cluster == cluster.name
        )
        key_digest = facts[min(facts, key=lambda node: not context.access.is_local(node))].key_digest
        preflight.refuse_problems(
            f'{node}: it belongs to another cluster, "{found.cluster}"; leave it out with --without {node}'
            for node, found in facts.items()
            if found.cluster
            and (found.cluster != cluster.name or _is_other_key(found.key_digest, key_digest))
        )
        stop = start_stop.plan_stop(context, cluster.name, facts)
        configured = tuple(node for node, found in facts.items() if found.has_conf)
        for node in self.without:
            context.reporter.warn(
                f"{node} keeps its files; delete its /etc/cluster before it is connected again"
            )
        return DestroyPlan(
            summary=f"Cluster {cluster.name} is destroyed on {', '.join(facts)}{_COPIES_NOTE if configured else ''}",
            changes=(*stop.changes, *describe_action("delete the configuration and key on", configured)),
            consequence=" and ".join(
                filter(None, (stop.consequence, f"destroys the cluster {cluster.name}"))
            ),
            losses=stop.losses,
            stop=stop,
            configured=configured,
        )

    def execute(self, context: ClusterContext, plan: DestroyPlan) -> ClusterResult:
        """Stop everything, and only then remove the files. The coordinator is last, so that it can repeat this."""
        if plan.stop is not None:
            try:
                start_stop.stop_services(context, plan.stop)
            except StandfastError as error:
                if error.code == "stop-incomplete" or _has_failed_stop(context, plan.stop.leader):
                    error.add_note("nothing was deleted; afterwards, repeat: standfast cluster destroy")
                    raise
                # Each node still stops its own services, or fails.
                context.reporter.warn(f"the services cannot be stopped in dependency order ({error})")
            start_stop.stop_running_nodes(context, plan.stop)
        access = context.access
        if plan.configured:
            context.reporter.report(f"Deleting the configuration and key on {', '.join(plan.configured)}")
        for is_coordinator in (False, True):
            group = [node for node in plan.configured if access.is_local(node) == is_coordinator]
            access.map(group, lambda node: access.run_step(node, RemoveFiles()))
        return ClusterResult(plan.summary)


def _has_failed_stop(context: ClusterContext, node: str) -> bool:
    """Return True if a member cannot stop a service. Without the other nodes, it would lack the quorum for a repair."""
    status = preflight.inspect_nodes(context, [node])[node].status
    if status is None:
        return False
    members = {node_status.name for node_status in status.nodes if node_status.manager}
    return any(
        service.state == "failed" and members.intersection(service.unconfirmed_on)
        for service in status.services or ()
    )


def _is_other_key(digest: str, own: str) -> bool:
    return bool(digest and own) and digest != own
