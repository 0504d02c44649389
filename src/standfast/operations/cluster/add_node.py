"""Adds a machine to a running cluster, as a new node or in the place of a lost one."""

from functools import partial

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.fence_edits import FenceDeviceSpec, set_fence_device
from standfast.conf.edit.node_edits import append_node, collect_node_ids, find_node
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.watchdog_edits import find_automatic_watchdog
from standfast.conf.fencing.fence_devices import needs_fence_methods
from standfast.conf.fencing.self_fencing import find_driver_setting, needs_dependable_watchdog
from standfast.conf.load import load_cluster
from standfast.conf.syntax.document import Document
from standfast.errors import StandfastError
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
from standfast.operations.cluster.watchdog_fencing import list_watchdog_problems
from standfast.operations.config.change import Edit
from standfast.operations.config.documents import CONF_NAME
from standfast.operations.services.attributes import write_attribute
from standfast.resources.data_attributes import is_data_attribute
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.bans import BAN_PREFIX
from standfast.wire.control.protocol import Status
from standfast.wire.steps.node_steps import NodeFacts, NodeFiles, compute_key_digest


class JoinPlan(ClusterPlan, frozen=True, kw_only=True):
    """How a machine becomes a member. `change` is None if the configuration already has the node."""

    node: str
    facts: NodeFacts
    files: NodeFiles
    change: NodeListChange | None
    stale: tuple[NodeAttribute, ...]  # they describe the data of an earlier machine
    lacks_alerts: bool  # the node is running, but an interrupted addition has not started its alerts


class AddNode(Struct, frozen=True, kw_only=True):
    """Add a node, or complete an earlier addition. A failure is rolled back, unless the members were restarted."""

    node: str
    links: tuple[str, ...] = ()  # its address on each additional link
    add_fencing: Edit | None = None  # attaches the new node to a fence device
    may_stop: bool = False  # stop the whole cluster if there is no other way

    def edit(self, document: Document, status: Status | None = None) -> Document:
        """Return the configuration with the node. Raises ConfError."""
        if find_node(document, self.node) is not None:
            return document
        nodes = document.root.find_all("clusternodes", "clusternode")
        links = max((len(node.elements("altname")) for node in nodes), default=0)
        if len(self.links) != links:
            raise make_edit_error(
                f"the cluster has {links} additional link(s); give one --link ADDRESS for each"
            )
        # A node that was removed without fencing may still be running with its ID.
        known = () if status is None or needs_fence_methods(document.root) else status.nodes
        reserved = {node.name: node.nodeid for node in known}
        nodeid = reserved.get(self.node, max((0, *collect_node_ids(document), *reserved.values())) + 1)
        edited = append_node(document, self.node, links=self.links, nodeid=nodeid)
        edited = edited if self.add_fencing is None else self.add_fencing(edited)
        if watchdog := find_automatic_watchdog(edited):
            return set_fence_device(
                edited, FenceDeviceSpec(name=watchdog, settings={}, nodes={self.node: {}})
            )
        return edited

    def plan(self, context: ClusterContext) -> JoinPlan:
        """Check the new configuration and the machine."""
        running = node_list.read_running_cluster(context)
        change = node_list.plan_node_list_change(
            context, running, self.node, partial(self.edit, status=running.status), may_stop=self.may_stop
        )
        plan = _plan_join(context, running, self.node, change, keeps_attributes=False)
        has_fencing = self.add_fencing is not None or find_automatic_watchdog(running.document)
        if change is not None and not has_fencing and needs_fence_methods(running.document.root):
            context.reporter.warn(
                f"{self.node} has no fence device, so its failure would block recovery; see: standfast fence device --help"
            )
        return plan

    def execute(self, context: ClusterContext, plan: JoinPlan) -> ClusterResult:
        """Change the configuration, install the cluster's files on the machine, and start it."""
        coordinator = context.coordinator
        _delete_attributes(context, plan.stale)
        if plan.change is None:
            _install_and_start(context, plan, plan.files)
        elif plan.change.restart:
            _add_with_restart(context, plan, plan.change)
        else:
            with undo_on_failure(
                context,
                f"removing {self.node} from the configuration",
                lambda: coordinator.submit(node_list.make_removal(self.node, allows_two_node=False)),
            ):
                coordinator.submit(partial(self.edit, status=fetch_status(context)))
                _install_and_start(context, plan, replace(plan.files, conf=coordinator.read_config().text))
        return ClusterResult(plan.summary)


class ReplaceNode(Struct, frozen=True, kw_only=True):
    """Set up a machine with the name and addresses of a node that has left or was fenced. A failure is rolled back."""

    node: str
    keeps_attributes: bool = False  # the new machine has the old one's data

    def plan(self, context: ClusterContext) -> JoinPlan:
        """Check the machine, and that its predecessor is off."""
        running = node_list.read_running_cluster(context)
        if find_node(running.document, self.node) is None:
            hint = running.suggest_node(self.node) or f"; add it with: standfast node add {self.node}"
            raise make_edit_error(f'there is no node "{self.node}"{hint}')
        return _plan_join(context, running, self.node, None, keeps_attributes=self.keeps_attributes)

    def execute(self, context: ClusterContext, plan: JoinPlan) -> ClusterResult:
        """Install the cluster's files on the machine, and start it."""
        _delete_attributes(context, plan.stale)
        _install_and_start(context, plan, plan.files)
        return ClusterResult(plan.summary)


def _plan_join(
    context: ClusterContext,
    running: RunningCluster,
    name: str,
    change: NodeListChange | None,
    *,
    keeps_attributes: bool,
) -> JoinPlan:
    status, files = running.status, running.files
    context.reporter.report(f"Connecting to {name}")
    facts = preflight.inspect_nodes(context, [name])
    found = facts[name]
    if not (files.key or found.is_running):
        problem = f"{context.coordinator.name}: it has no cluster key to give to {name}"
        remedy = (
            "copy the key to it from another node, or if none has one, run there: standfast cluster keygen"
        )
        preflight.refuse_problems([f"{problem}; {remedy}"])
    preflight.refuse_problems(
        preflight.list_foreign_nodes(facts, status.cluster, compute_key_digest(files.key))
    )
    if not found.is_running:
        preflight.refuse_active_predecessor(status, name)
        cluster = load_cluster(CONF_NAME, (change.text if change else files.conf).encode())
        for node in cluster.nodes:
            if node.name.lower() == name.lower() and find_driver_setting(cluster, node.nodeid):
                needs_hardware = needs_dependable_watchdog(cluster, node.nodeid)
                preflight.refuse_problems(list_watchdog_problems(facts, needs_hardware=needs_hardware))
        members = running.list_members(without=name)
        unreachable = context.access.try_connect(members)
        for error in unreachable.values():
            context.reporter.warn(f"skipping the checks on {error}")
        checked = [node for node in (*members, name) if node not in unreachable]
        preflight.run_preflight(context, checked, change.text if change else files.conf)
    elif change is not None:
        preflight.refuse_problems([f'{name}: its daemon is running; run "standfast node stop" there first'])
    is_empty = not (found.is_running or found.has_conf)
    stale = _list_stale_attributes(context, running, name) if is_empty and not keeps_attributes else ()
    lacks_alerts = found.is_running and provisioning.lacks_alerts(context, name, files)
    known = preflight.find_node_status(status, name)
    advice = f"; end its standby with: standfast node unstandby {name}" if known and known.drained else ""
    return JoinPlan(
        summary=f"{name} is a member of cluster {status.cluster}{advice}",
        changes=(
            *([f"add {name} to the configuration"] if change else []),
            *describe_action(
                "delete the attributes that describe the old machine's data:", [a.name for a in stale]
            ),
            *([] if found.is_running else [f"install the configuration and key on {name}"]),
            *(change.describe_restart() if change else []),
            *([f"enable the cluster at boot on {name}"] if found.is_enabled is False else []),
            *describe_action("start", provisioning.list_stopped_nodes(facts)),
            *([f"start sending alerts on {name}"] if lacks_alerts else []),
        ),
        consequence="stops all services" if change and change.restart is Restart.CLUSTER else "",
        diff=change.diff if change else "",
        members=(name,),
        node=name,
        facts=found,
        files=files,
        change=change,
        stale=stale,
        lacks_alerts=lacks_alerts,
    )


def _list_stale_attributes(
    context: ClusterContext, running: RunningCluster, name: str
) -> tuple[NodeAttribute, ...]:
    """Return the durable attributes that an empty machine must not inherit, and warn of the others that it does."""
    config = load_cluster(CONF_NAME, running.document.text.encode())
    own = [
        attribute
        for attribute in running.status.attributes
        if attribute.node.lower() == name.lower()
        and attribute.kind is AttributeKind.DURABLE
        and not attribute.name.startswith(BAN_PREFIX)
    ]
    if kept := [attribute.name for attribute in own if not is_data_attribute(attribute.name, config)]:
        context.reporter.warn(
            f"{name} keeps the attributes {', '.join(kept)}; if one describes the old machine, "
            f"run: standfast node attribute delete NAME --node {name}"
        )
    return tuple(attribute for attribute in own if attribute.name not in kept)


def _delete_attributes(context: ClusterContext, attributes: tuple[NodeAttribute, ...]) -> None:
    for attribute in attributes:
        write_attribute(context.ask, replace(attribute, value=None))


def _install_and_start(context: ClusterContext, plan: JoinPlan, files: NodeFiles) -> None:
    facts = {plan.node: plan.facts}
    if plan.facts.is_running:
        if plan.changes:
            provisioning.enable_nodes(context, facts)
            provisioning.start_nodes(context, facts)
        if plan.lacks_alerts:
            provisioning.start_alerts(context, facts, files)
        return
    local = next(node.name for node in fetch_status(context).nodes if node.local)
    files = replace(files, key=provisioning.export_files(context, local).key)  # it may have been rotated
    with (
        provisioning.install_files(context, facts, files, overwrite=plan.facts.has_conf),
        undo_on_failure(context, f"stopping {plan.node}", lambda: provisioning.stop_nodes(context, facts)),
    ):
        provisioning.start_nodes(context, facts)


def _add_with_restart(context: ClusterContext, plan: JoinPlan, change: NodeListChange) -> None:
    """Add a node through a restart of the members. Once they have the new node list, it is not undone."""
    files = replace(plan.files, conf=change.text)
    with provisioning.install_files(context, [plan.node], files, overwrite=plan.facts.has_conf):
        try:
            node_list.apply_with_restart(context, change.restart, change.text, f"adding {plan.node}")
            return
        except (StandfastError, KeyboardInterrupt) as error:
            if not node_list.is_configured(context, plan.node):
                raise
            failure = error
    raise failure
