"""What adding and removing a node have in common: a new node list, and the restart that it needs."""

from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.node_edits import delete_node, find_node
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.load import load_cluster
from standfast.conf.spelling import did_you_mean
from standfast.conf.syntax.document import Document
from standfast.errors import NotQuorateError, RefusedError
from standfast.operations.cluster import preflight, provisioning
from standfast.operations.cluster.context import ClusterContext, describe_action
from standfast.operations.cluster.live_change import apply_with_stack_restart, check_stack_restart
from standfast.operations.cluster.maintenance import fetch_status
from standfast.operations.config.change import Edit
from standfast.operations.config.documents import CONF_NAME, render_redacted_diff
from standfast.operations.config.submission import describe_refusal
from standfast.operations.daemon_client import ANSWER_S_MAX
from standfast.wire.control.config import Changes, GetChanges, Reconfigure, ReconfigureInMaintenance
from standfast.wire.control.protocol import Acknowledged, Status
from standfast.wire.steps.node_steps import NodeFiles


class Restart(StrEnum):
    """What must be restarted for a new node list. The value is its line in a plan."""

    NOTHING = ""
    STACK = "restart corosync and the daemon, while services keep running, on"
    CLUSTER = "stop all services, and restart corosync and the daemon on"


class RunningCluster(Struct, frozen=True):
    """A quorate cluster: its status, its active configuration, and the files for a new node."""

    status: Status
    document: Document
    files: NodeFiles

    def list_members(self, *, without: str) -> tuple[str, ...]:
        """Return the other nodes whose daemon has joined."""
        return tuple(
            node.name for node in self.status.nodes if node.manager and node.name.lower() != without.lower()
        )

    def suggest_node(self, name: str) -> str:
        """Return a hint that names a similar node, or ""."""
        nodes = self.document.root.find_all("clusternodes", "clusternode")
        return did_you_mean(name, [node.get("name") or "" for node in nodes])


class NodeListChange(Struct, frozen=True):
    """A validated configuration with a node more or less. `others` are the members that stay."""

    text: str
    diff: str
    restart: Restart
    others: tuple[str, ...]

    def describe_restart(self) -> list[str]:
        """Return the plan line for the restart, if there is one."""
        return describe_action(self.restart, self.others if self.restart else ())


def read_running_cluster(context: ClusterContext) -> RunningCluster:
    """Return the coordinator's cluster. Raises StandfastError unless it can change its configuration."""
    context.coordinator.read_cluster()  # without a cluster, its error has the better remedy
    status = fetch_status(context)
    if not status.quorate or not status.synced:
        text = "this node has no quorum or is still joining; start more nodes with: standfast cluster start"
        raise NotQuorateError(text, code="not-quorate")
    if status.full_stop is not None:
        raise RefusedError(
            "the cluster is being stopped; run first: standfast cluster start", code="request-failed"
        )
    document = context.coordinator.read_config(for_edit=True)
    files = provisioning.export_files(context, next(node.name for node in status.nodes if node.local))
    return RunningCluster(status, document, replace(files, conf=document.text, decisions=b""))


def plan_node_list_change(
    context: ClusterContext, running: RunningCluster, node: str, edit: Edit, *, may_stop: bool
) -> NodeListChange | None:
    """Return the change that adds or removes `node`, or None if the edit changes nothing. Raises StandfastError.

    If the change needs a restart that would interrupt services, it is refused unless the cluster `may_stop`.
    """
    if (edited := edit(running.document)).text == running.document.text:
        return None
    text = (edited := increment_config_version(edited)).text
    cluster, others = load_cluster(CONF_NAME, text.encode()), running.list_members(without=node)
    answer = context.ask(GetChanges(text), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Changes):
        raise make_edit_error("\n".join(describe_refusal(CONF_NAME, answer)))
    restart = Restart.STACK if answer.stop else Restart.NOTHING
    if restart:
        try:
            check_stack_restart(running.status, cluster, "repeat the command with --full-stop")
        except RefusedError:
            if not may_stop:
                raise
            restart = Restart.CLUSTER
        context.access.connect(
            cluster_node.name for cluster_node in cluster.nodes if cluster_node.name.lower() != node.lower()
        )
    return NodeListChange(text, render_redacted_diff(running.document, edited), restart, others)


def apply_with_restart(context: ClusterContext, restart: Restart, text: str, purpose: str) -> None:
    """Store the next cluster.conf on all members, and restart all its nodes. Raises StandfastError.

    A new node must have its files and be stopped. A removed node must have left.
    """
    if restart is Restart.STACK:
        apply_with_stack_restart(context, text, purpose)
        return
    context.reporter.report("Stopping the whole cluster for the new configuration")
    request = ReconfigureInMaintenance if fetch_status(context).maintenance else Reconfigure
    if not isinstance(answer := context.ask(request(text)), Acknowledged):
        raise make_edit_error("\n".join(describe_refusal(CONF_NAME, answer)))
    nodes = [node.name for node in load_cluster(CONF_NAME, text.encode()).nodes]
    provisioning.stop_nodes(context, nodes)  # a node that has left may still be ending its corosync
    provisioning.start_nodes(context, preflight.inspect_nodes(context, nodes))


def make_removal(name: str, *, allows_two_node: bool = True) -> Edit:
    """Return the edit that removes a node if the configuration has it."""

    def remove(document: Document) -> Document:
        if find_node(document, name) is None:
            return document
        return delete_node(document, name, allows_two_node=allows_two_node)

    return remove


def is_configured(context: ClusterContext, name: str) -> bool:
    """Return True if the coordinator's cluster.conf has this node."""
    return any(node.name.lower() == name.lower() for node in context.coordinator.read_cluster().nodes)
