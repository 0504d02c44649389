"""Removes a node from a running cluster, and turns it into a machine without a cluster."""

from collections.abc import Collection

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.predicted_losses import (
    find_departure_losses,
    list_full_stop_losses,
)
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.instances import get_configured_name
from standfast.errors import NotQuorateError, RefusedError, StandfastError, UnreachableError
from standfast.operations.cluster import node_list, preflight, provisioning
from standfast.operations.cluster.context import (
    ClusterContext,
    ClusterPlan,
    ClusterResult,
    describe_action,
    undo_on_failure,
)
from standfast.operations.cluster.maintenance import fetch_status
from standfast.operations.cluster.node_list import NodeListChange, Restart, RunningCluster
from standfast.operations.config.change import Edit
from standfast.operations.daemon_client import ANSWER_S_MAX
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.protocol import BeginRemoval, Failure, NodeStatus, Status
from standfast.wire.node_maintenance import list_maintenance_marks
from standfast.wire.reasons import ReasonCode
from standfast.wire.steps.node_steps import RemoveFiles, compute_key_digest


class RemovalPlan(ClusterPlan, frozen=True, kw_only=True):
    """How a node is removed. `facts` is empty unless the machine is reachable and has the cluster's files."""

    facts: preflight.Facts
    edit: Edit
    restart: Restart


class RemoveNode(Struct, frozen=True, kw_only=True):
    """Remove a node, or complete an earlier removal. If the configuration cannot be changed, the node is restarted.

    The two options apply if the remaining nodes cannot switch two-node mode while their services keep running.
    """

    node: str
    may_stop: bool = False  # stop the whole cluster
    may_omit_two_node: bool = (
        False  # leave two nodes without that mode, so that they need each other for quorum
    )

    def plan(self, context: ClusterContext) -> RemovalPlan:
        """Check that the cluster can do without the node."""
        name = self.node
        if context.access.is_local(name):
            raise make_edit_error(f"{name} is this machine; run the command on another node")
        running = node_list.read_running_cluster(context)
        status, (edit, change) = running.status, self._plan_change(context, running)
        node = preflight.find_node_status(status, name)
        context.reporter.report(f"Connecting to {name}")
        error = context.access.try_connect([name]).get(name, "")
        found = {} if error else preflight.inspect_nodes(context, [name])
        preflight.refuse_diskless_nodes(found, f"stop it, and run there: standfast boot node remove {name}")
        key_digest = compute_key_digest(running.files.key)
        facts = {n: f for n, f in found.items() if f.has_conf and f.key_digest == key_digest}
        losses: tuple[Loss, ...] = ()
        if node is None:
            # The name may be another address of a member.
            facts = {
                n: f for n, f in facts.items() if not f.is_running and n.lower() in map(str.lower, f.nodes)
            }
            if error and (hint := running.suggest_node(name)):
                context.reporter.warn(f'there is no node "{name}"{hint}')
        else:
            _check_removal(status, node, facts, error)
            nodes = tuple(
                replace(node_status, local=node_status.name == node.name) for node_status in status.nodes
            )
            losses = find_departure_losses(context.ask, replace(status, nodes=nodes))
            if not facts:
                context.reporter.warn(
                    f"{name} keeps its files; delete its /etc/cluster before it is connected again"
                )
        services = [service.name for service in status.services or () if node and service.owner == node.name]
        restart = change.restart if change else Restart.NOTHING
        return RemovalPlan(
            summary=f"{name} is not a node of cluster {status.cluster}",
            changes=(
                *describe_action("move or stop", services),
                *describe_action("stop", facts),
                *([f"remove {name} from the configuration", *change.describe_restart()] if change else []),
                *describe_action("delete the configuration and key on", facts),
            ),
            consequence="stops all services"
            if restart is Restart.CLUSTER
            else "".join(describe_action("interrupts", services)),
            losses=list_full_stop_losses(status) if restart is Restart.CLUSTER else losses,
            diff=change.diff if change else "",
            members=running.list_members(without=name),
            facts=facts,
            edit=edit,
            restart=restart,
        )

    def execute(self, context: ClusterContext, plan: RemovalPlan) -> ClusterResult:
        """Stop the node, change the configuration, and remove the node's files."""
        name, facts, access = self.node, plan.facts, context.access
        if plan.changes:
            if facts:
                _begin_removal(context, name)  # a refusal must not undo the work of another command
            with undo_on_failure(
                context, f"checking that {name} runs as before", lambda: _undo_stop(context, facts)
            ):
                if facts:
                    context.reporter.report(f"Stopping {name}")
                    provisioning.stop_nodes(context, facts)
                if plan.restart:
                    text = increment_config_version(
                        plan.edit(context.coordinator.read_config(for_edit=True))
                    ).text
                    node_list.apply_with_restart(context, plan.restart, text, f"removing {name}")
                else:
                    context.coordinator.submit(plan.edit)
            access.map(facts, lambda node_name: access.run_step(node_name, RemoveFiles()))
        return ClusterResult(plan.summary)

    def _plan_change(
        self, context: ClusterContext, running: RunningCluster
    ) -> tuple[Edit, NodeListChange | None]:
        edit = node_list.make_removal(self.node)
        try:
            return edit, node_list.plan_node_list_change(
                context, running, self.node, edit, may_stop=self.may_stop
            )
        except (RefusedError, UnreachableError) as error:
            if not self.may_omit_two_node:
                raise
            obstacle = error
        edit = node_list.make_removal(self.node, allows_two_node=False)
        change = node_list.plan_node_list_change(context, running, self.node, edit, may_stop=False)
        context.reporter.warn(
            f"two-node mode stays off, so the failure of either node stops all services ({obstacle})"
        )
        return edit, change


def _check_removal(status: Status, node: NodeStatus, reachable: Collection[str], error: str) -> None:
    if status.maintenance is not None and node.online:
        raise StandfastError(
            f"{node.name} cannot hand over its services in maintenance mode; run first: standfast cluster maintenance off",
            code="in-maintenance",
        )
    if node.name in list_maintenance_marks(status):
        raise StandfastError(
            f"{node.name} is in maintenance, so its services would stay frozen; run first: "
            f"standfast node maintenance off {node.name}",
            code="in-maintenance",
        )
    frozen = (
        service.name
        for service in status.services or ()
        if service.frozen and service.owner == node.name and node.online
    )
    preflight.refuse_problems(
        str(ReasonCode.SERVICE_FROZEN(service=name))
        for name in dict.fromkeys(map(get_configured_name, frozen))
    )
    if node.online and not reachable:
        preflight.refuse_problems(
            filter(None, (error, f'{node.name}: it is online; run "standfast node stop" there first'))
        )
    if not node.online:
        preflight.refuse_active_predecessor(status, node.name)
    elif status.election and status.election.total_votes - node.membership.votes < status.election.quorum:
        text = f"the cluster would lose quorum without {node.name}; start or remove the offline nodes first"
        raise NotQuorateError(text, code="not-quorate")


def _begin_removal(context: ClusterContext, name: str) -> None:
    """Have the cluster approve and begin the leave of a member. Raises StandfastError."""
    status = fetch_status(context)
    node = preflight.find_node_status(status, name)
    if node is not None and node.online and status.has_state:
        answer = context.ask(BeginRemoval(node.nodeid), timeout_s=ANSWER_S_MAX)
        if isinstance(answer, Failure):
            raise RefusedError(f"{name} was not removed: {answer.text}", code="request-failed")


def _undo_stop(context: ClusterContext, before: preflight.Facts) -> None:
    for name, found in before.items():
        if found.is_running and node_list.is_configured(context, name):
            context.access.run(name, "node", "start", "--no-wait")
