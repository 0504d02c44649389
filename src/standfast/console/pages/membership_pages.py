"""Pages to add and remove clusters and nodes. Each first shows what will be written, stopped or removed, and where."""

from msgspec.structs import replace
from starlette.responses import Response

from standfast.command_line.predicted_losses import list_full_stop_losses
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.http_errors import ConflictError, RequestError
from standfast.console.nodes.pairing import parse_address
from standfast.console.pages.actions.cluster_actions import describe_quorum_impact
from standfast.console.pages.badges import find_node_status
from standfast.console.pages.cluster_pages import get_requested_node
from standfast.console.pages.node_queries import predict_consequences
from standfast.console.pages.page_rendering import get_requested_cluster, render_page
from standfast.console.pages.template_functions import cluster_url, node_url
from standfast.console.web.request_context import RequestContext
from standfast.console.work.job import JobAction
from standfast.wire.accepted_loss import Loss
from standfast.wire.management.ricci import Daemon, Right

NODES_MAX = 16  # in the form
_LEAVES_TWO_NODE_MODE = (
    "The remaining node leaves two-node mode. Its services keep running, unless shared storage or application locks "
    "require a restart of the whole cluster."
)


def show_pairing_form(
    visit: RequestContext, action: str, title: str, where: str, *, joins: bool = False, stops: bool = False
) -> Response:
    """Ask for a machine's address and its code, which is printed `where`; `joins`: it may become a node of the cluster."""
    return render_page(visit, "pair.html", action=action, title=title, where=where, joins=joins, stops=stops)


async def show_add_cluster_form(visit: RequestContext) -> Response:
    """Ask for one node of a cluster, and its code."""
    return show_pairing_form(visit, "/clusters/add", "Add an existing cluster", "one of its nodes")


async def add_existing_cluster(visit: RequestContext) -> Response:
    """Pair the node, and show its cluster."""
    fields = await visit.read_form()
    address = parse_address(fields.get("address", ""))
    return visit.redirect(cluster_url(await visit.add_cluster(address, fields.get("code", ""))))


async def show_create_cluster_form(visit: RequestContext) -> Response:
    """Ask for a name, and the nodes of a new cluster."""
    return render_page(
        visit, "create_cluster.html", newcomers=visit.console.clusters.newcomers.all(), count=NODES_MAX
    )


async def create_cluster(visit: RequestContext) -> Response:
    """Make a cluster of nodes that belong to none."""
    fields = await visit.read_form()
    name = fields.get("name", "")
    visit.audit_action = f"create the cluster {name}"
    typed = [(fields.get(f"address{n}", "").strip(), fields.get(f"code{n}", "")) for n in range(NODES_MAX)]
    nodes = [(parse_address(address), code) for address, code in typed if address]
    task = await visit.console.jobs.create_cluster(name, nodes, visit.requester)
    return visit.redirect(f"/tasks/{task.id}")


async def show_add_node_form(visit: RequestContext) -> Response:
    """Show the form to add a new node to the cluster or to pair an existing member."""
    cluster = get_requested_cluster(visit)
    return show_pairing_form(
        visit,
        cluster_url(cluster.id, "join"),
        f"Add a node to {cluster.name}",
        "that node",
        joins=True,
        stops=len(cluster.nodes) == 1 or _is_two_node(cluster),
    )


async def join_node(visit: RequestContext) -> Response:
    """Add a node that belongs to no cluster, or pair one that belongs to this."""
    fields = await visit.read_form()
    address, code = parse_address(fields.get("address", "")), fields.get("code", "")
    if "is-member" in fields:
        visit.audit_action = f"pair {address.shown}"
        await visit.console.clusters.add_node(visit.cluster, address, code)
        return visit.redirect(cluster_url(visit.cluster, "nodes"))
    visit.audit_action = f"add the node {address.shown}"
    task = await visit.console.jobs.add_node(
        visit.cluster, address, code, visit.requester, stops="stops" in fields
    )
    return visit.redirect(f"/tasks/{task.id}")


async def confirm_start_or_stop(visit: RequestContext) -> Response:
    """Ask for confirmation before starting or stopping the whole cluster."""
    cluster, starts = get_requested_cluster(visit), _is_start_request(visit)
    names = ", ".join(_list_nodes_to_start_or_stop(cluster, starts=starts))
    if not names:
        raise ConflictError("this action does not apply to any reachable node", code="nodes-done")
    notes: tuple[str, ...] = (
        (f"These nodes will join the cluster: {names}.", "Services start as soon as there is quorum.")
        if starts
        else (
            f"These nodes will leave the cluster: {names}.",
            "Maintenance mode is on, so the services keep running."
            if cluster.status and cluster.status.maintenance
            else "The services stop in dependency order, and none runs until the nodes are started again.",
            "The machines stay powered on.",
        )
    )
    silent = ", ".join(node.name for node in cluster.nodes if node.daemon is None)
    if silent:
        notes = (*notes, f"These nodes are unreachable and will be skipped: {silent}.")
    return render_page(
        visit,
        "confirm.html",
        title=f"{'Start' if starts else 'Stop'} {cluster.name} on all nodes",
        found=None,
        notes=notes,
        losses=() if starts else _list_stop_losses(cluster),
        acknowledgement="" if starts else f"I understand that all services of {cluster.name} will stop",
        verb="Start all nodes" if starts else "Stop all nodes",
        action=cluster_url(cluster.id, "start-all" if starts else "stop-all"),
        back=cluster_url(cluster.id, "nodes"),
    )


async def start_or_stop_cluster(visit: RequestContext) -> Response:
    """Start or stop the cluster on every node that the console reaches, on all at once."""
    starts = _is_start_request(visit)
    visit.audit_action = f"{'start' if starts else 'stop'} all nodes"
    if not starts:
        await _require_confirmation(visit)
    force = not starts and await _is_forced(visit)
    action = JobAction.START if starts else JobAction.STOP
    task = visit.console.jobs.start_or_stop_cluster(visit.cluster, action, visit.requester, force=force)
    return visit.redirect(f"/tasks/{task.id}")


def _list_stop_losses(cluster: ClusterPicture) -> tuple[Loss, ...]:
    status = cluster.status
    return list_full_stop_losses(status) if status and status.maintenance is None else ()


async def _is_forced(visit: RequestContext) -> bool:
    return (await visit.read_form()).get("force") == "yes"


def _is_two_node(cluster: ClusterPicture) -> bool:
    """Whether the cluster is in two-node mode, which only a restart of corosync changes."""
    votes = cluster.status.election if cluster.status else None
    return votes is not None and votes.two_node


def _can_switch_to_two_node_mode(cluster: ClusterPicture, removed: str) -> bool:
    """Whether two nodes with one vote each would remain, and no quorum device adds a vote."""
    if cluster.status is None or cluster.status.election is None:
        return False
    votes = {node.name: node.membership.votes for node in cluster.status.nodes if not node.estranged}
    has_device = cluster.status.election.expected_votes > sum(votes.values())
    return not has_device and [count for name, count in votes.items() if name != removed] == [1, 1]


def _is_start_request(visit: RequestContext) -> bool:
    return visit.request.url.path.endswith("/start-all")


def _list_nodes_to_start_or_stop(cluster: ClusterPicture, *, starts: bool) -> list[str]:
    """Return the nodes that can be asked: only their own agents start and stop them."""
    if starts and cluster.status and cluster.status.full_stop:  # the start cancels the stop
        return [node.name for node in cluster.nodes if node.daemon is not None]
    wanted = Daemon.DOWN if starts else Daemon.RUNNING
    return [node.name for node in cluster.nodes if node.daemon is wanted]


async def confirm_remove_node(visit: RequestContext) -> Response:
    """Show the effects of permanently removing a node, and ask for confirmation."""
    cluster, node = get_requested_cluster(visit), get_requested_node(visit)
    effects = await predict_consequences(visit, ("standfast", "node", "standby", node.name, "-n", "--json"))
    if effects.losses:  # the form asks for the force
        effects = replace(effects, refusal="")
    status = find_node_status(cluster, node.name)
    is_offered = _can_switch_to_two_node_mode(cluster, node.name)
    return render_page(
        visit,
        "confirm.html",
        title=f"Remove {node.name} from {cluster.name}",
        found=effects if node.services else None,
        notes=(
            *(describe_quorum_impact(cluster.status, status) if status and not is_offered else ()),
            "The node's daemon is stopped, and its cluster.conf and cluster key are deleted.",
            "The node is removed from cluster.conf on the other nodes.",
            *((_LEAVES_TWO_NODE_MODE,) if _is_two_node(cluster) else ()),
        ),
        offers_two_node_mode=is_offered,
        losses=effects.losses,
        acknowledgement=f"Permanently remove {node.name} from {cluster.name}",
        verb=f"Remove {node.name}",
        action=f"{node_url(cluster.id, node.name)}/remove",
        back=node_url(cluster.id, node.name),
    )


async def remove_node(visit: RequestContext) -> Response:
    """Remove a node from the cluster permanently."""
    name = get_requested_node(visit).name
    visit.audit_action = f"remove the node {name}"
    await _require_confirmation(visit)
    stops = _is_two_node(get_requested_cluster(visit)) or (await visit.read_form()).get("stops") == "yes"
    task = await visit.console.jobs.remove_node(
        visit.cluster, name, visit.requester, stops=stops, force=await _is_forced(visit)
    )
    return visit.redirect(f"/tasks/{task.id}")


async def confirm_unregister_cluster(visit: RequestContext) -> Response:
    """Ask for confirmation before removing a cluster from the console. The cluster keeps running."""
    cluster = get_requested_cluster(visit)
    return render_page(
        visit,
        "confirm.html",
        title=f"Remove {cluster.name} from this console",
        found=None,
        notes=(
            "The cluster keeps running.",
            "Its nodes are unpaired from this console.",
        ),
        acknowledgement=f"Stop managing {cluster.name} from this console",
        verb="Remove from console",
        action=cluster_url(cluster.id, "forget"),
        back=cluster_url(cluster.id),
    )


async def unregister_cluster(visit: RequestContext) -> Response:
    """Remove a cluster from the console."""
    visit.audit_action = f"remove the cluster {get_requested_cluster(visit).name} from the console"
    await _require_confirmation(visit)
    await visit.console.clusters.unregister_cluster(visit.cluster)
    visit.console.users.forget_cluster(visit.cluster)
    visit.console.drafts.discard_matching(cluster=visit.cluster)
    return visit.redirect("/")


async def confirm_destroy_cluster(visit: RequestContext) -> Response:
    """Show the effects of destroying a cluster, and ask for confirmation."""
    cluster = get_requested_cluster(visit)
    count = len(cluster.configured_services)
    return render_page(
        visit,
        "confirm.html",
        title=f"Delete the cluster {cluster.name}",
        found=None,
        losses=_list_stop_losses(cluster),
        notes=(
            f"All services ({count}) will stop.",
            "cluster.conf and the cluster key are deleted from every node. Service data is kept.",
        ),
        acknowledgement=f"Permanently delete {cluster.name}",
        verb=f"Delete {cluster.name}",
        action=cluster_url(cluster.id, "end"),
        back=cluster_url(cluster.id),
    )


async def destroy_cluster(visit: RequestContext) -> Response:
    """Stop a cluster and delete its configuration from all nodes."""
    visit.audit_action = "delete the cluster"
    visit.require_permission(Right.MEMBERSHIP)
    await _require_confirmation(visit)
    visit.console.drafts.discard_matching(cluster=visit.cluster)
    task = await visit.console.jobs.delete_cluster(
        visit.cluster, visit.requester, force=await _is_forced(visit)
    )
    return visit.redirect(f"/tasks/{task.id}")


async def _require_confirmation(visit: RequestContext) -> None:
    if (await visit.read_form()).get("oath") != "yes":
        raise RequestError("confirmation required; select the checkbox", code="oath-missing")
