"""REST API endpoints for clusters: status, commands, cluster.conf and membership."""

from typing import Annotated

from msgspec import Meta, Struct
from msgspec.structs import replace

from standfast.alerting.service_summary import ServiceSummary, count_running_services, summarize_services
from standfast.console.api.calls import EndpointRegistry
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.config.configurations import Configuration, EditedConfiguration, PlanWithWarnings
from standfast.console.http_errors import NodeError
from standfast.console.nodes.pairing import PairedNode, parse_address
from standfast.console.permissions import AccessRequirement
from standfast.console.store.records import pin_released_name
from standfast.console.web.request_context import RequestContext
from standfast.console.work.commands import build_dry_run
from standfast.console.work.task import Task
from standfast.console.work.task_access import mask_arguments
from standfast.ids import ServiceName
from standfast.quantities import parse_whole_seconds
from standfast.wire.acknowledgements import (
    list_acknowledgements,
)
from standfast.wire.control.protocol import NOTE_CHARS_MAX, ServiceStatus
from standfast.wire.control.status_rows import correct_states, get_actual_state
from standfast.wire.health import Acknowledgement, Problem, ServiceCondition
from standfast.wire.management.ricci import Right
from standfast.wire.storage_overview import StorageOverview, build_storage_overview

ENDPOINTS = EndpointRegistry()


@pin_released_name("ClusterLine")
class ClusterSummary(Struct, frozen=True, kw_only=True):
    """A cluster's entry in the cluster list."""

    id: str
    name: str
    quorate: bool
    nodes: int
    members: int  # nodes that have joined
    services: int
    started: int  # running services
    worst: Problem | None  # None if the cluster is healthy
    seen_ms: int


class NodeToPair(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A node: its address, and the code that `standfast node pair` has printed there."""

    address: str
    code: str = ""


@pin_released_name("Added")
class AddedCluster(Struct, frozen=True):
    """The id of the paired node's cluster."""

    id: str


@pin_released_name("Forgotten")
class UnpairResult(Struct, frozen=True):
    """The nodes that could not be notified. Run `standfast node pair --remove` on them."""

    untold: tuple[str, ...]


class CommandToRun(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A command to run on `node`, or on any node if that is "". To pass a file, use `-` and set `stdin`.

    With `dry_run`, the command only shows its plan. A command that cannot do that is refused.
    """

    arguments: Annotated[tuple[str, ...], Meta(min_length=1)]
    node: str = ""
    stdin: str = ""
    dry_run: bool = False


@ENDPOINTS.route("GET", "/clusters", AccessRequirement.ACCOUNT)
async def _list_clusters(visit: RequestContext) -> tuple[ClusterSummary, ...]:
    """List the clusters that you may view."""
    return tuple(
        _summarize_cluster(picture)
        for picture in visit.console.list_cluster_statuses()
        if visit.has_permission(Right.VIEW, picture.id)
    )


def _summarize_cluster(cluster: ClusterPicture) -> ClusterSummary:
    services = _summarize_services(cluster)
    return ClusterSummary(
        id=cluster.id,
        name=cluster.name,
        quorate=cluster.quorate,
        nodes=len(cluster.nodes),
        members=sum(node.state in {"member", "drained"} for node in cluster.nodes),
        services=len(services),
        started=count_running_services(services)[0],
        worst=cluster.problems[0] if cluster.problems else None,
        seen_ms=cluster.seen_ms,
    )


@ENDPOINTS.route("GET", "/clusters/{cluster}", Right.VIEW)
async def _get_cluster(visit: RequestContext) -> ClusterPicture:
    """Get a cluster's nodes, services and problems."""
    cluster = visit.console.clusters.get_status(visit.cluster)
    if cluster.status is None:
        return cluster
    if cluster.status.services is not None:
        services = tuple(replace(row, state=get_actual_state(row)) for row in cluster.services)
        return replace(cluster, services=services, status=correct_states(cluster.status))
    return replace(cluster, services=tuple(map(_build_unknown_row, cluster.status.unknown_services)))


def _build_unknown_row(name: ServiceName) -> ServiceStatus:
    unknown = ServiceCondition.UNKNOWN.value
    return ServiceStatus(
        name=name, state=unknown, condition=unknown, owner=None, last_owner=None, restarts=0, transition_s=0
    )


@ENDPOINTS.route("GET", "/clusters/{cluster}/problems", Right.VIEW)
async def _list_problems(visit: RequestContext) -> tuple[Problem, ...]:
    """List a cluster's problems, worst first: one for each root cause, with its remedy."""
    return visit.console.clusters.get_status(visit.cluster).problems


class ProblemKey(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The `key` of a problem."""

    problem: Annotated[str, Meta(pattern="^[^-]")]


class NewAcknowledgement(ProblemKey, frozen=True, kw_only=True):
    """The `key` of a problem, and for how long (such as "2h") and why it is acknowledged."""

    duration: Annotated[str, Meta(max_length=100)]
    reason: Annotated[str, Meta(min_length=1, max_length=NOTE_CHARS_MAX)]

    def __post_init__(self) -> None:
        """Raise ValueError, which makes the request invalid, unless the command line would accept the duration."""
        if not parse_whole_seconds(self.duration):
            raise ValueError('expected a `duration` such as "90s", "2h" or "1h 30min"')


@ENDPOINTS.route("GET", "/clusters/{cluster}/acknowledgements", Right.VIEW)
async def _list_acknowledgements(visit: RequestContext) -> list[Acknowledgement]:
    """List a cluster's acknowledgements, including those of problems that are resolved."""
    status = visit.console.clusters.get_status(visit.cluster).status
    return [] if status is None else list_acknowledgements(status.attributes)


@ENDPOINTS.route("POST", "/clusters/{cluster}/acknowledgements", Right.NODE_CMD)
async def _acknowledge_problem(visit: RequestContext, new: NewAcknowledgement) -> Task:
    """Acknowledge a problem, so that it raises no alert for a time."""
    return _start_problem_command(
        visit, "acknowledge", new.problem, f"--for={new.duration}", f"--reason={new.reason}"
    )


@ENDPOINTS.route("POST", "/clusters/{cluster}/acknowledgements/withdraw", Right.NODE_CMD)
async def _withdraw_acknowledgement(visit: RequestContext, key: ProblemKey) -> Task:
    """Withdraw the acknowledgement of a problem."""
    return _start_problem_command(visit, "unacknowledge", key.problem)


def _start_problem_command(visit: RequestContext, *words: str) -> Task:
    arguments = ("standfast", "problem", *words)
    visit.audit_action = " ".join(arguments)
    return visit.console.commands.start_task(visit.cluster, arguments, visit.requester)


@ENDPOINTS.route("GET", "/clusters/{cluster}/services", Right.VIEW)
async def _list_services(visit: RequestContext) -> list[ServiceSummary]:
    """List a cluster's services with their conditions. A clone is one entry that includes its copies."""
    return _summarize_services(visit.console.clusters.get_status(visit.cluster))


def _summarize_services(cluster: ClusterPicture) -> list[ServiceSummary]:
    return [] if cluster.status is None else summarize_services(cluster.status)


@ENDPOINTS.route("GET", "/clusters/{cluster}/storage", Right.VIEW)
async def _get_storage(visit: RequestContext) -> StorageOverview:
    """Get a cluster's shared disks, lockspaces, mounts and application locks."""
    cluster = visit.console.clusters.get_status(visit.cluster)
    if cluster.status is None:
        raise NodeError(
            f"{cluster.name}: no node is reporting its status; try again shortly", code="services-untold"
        )
    return build_storage_overview(cluster.status)


@ENDPOINTS.route("POST", "/clusters", AccessRequirement.ADD)
async def _add_cluster(visit: RequestContext, node: NodeToPair) -> AddedCluster:
    """Add an existing cluster."""
    return AddedCluster(await visit.add_cluster(parse_address(node.address), node.code))


@ENDPOINTS.route("POST", "/clusters/{cluster}/pair", Right.MEMBERSHIP)
async def _pair_node(visit: RequestContext, node: NodeToPair) -> AddedCluster:
    """Pair another node, so that the cluster stays reachable when the others fail."""
    address = parse_address(node.address)
    visit.audit_action = f"pair {address.shown}"
    await visit.console.clusters.add_node(visit.cluster, address, node.code)
    return AddedCluster(visit.cluster)


@ENDPOINTS.route("POST", "/clusters/{cluster}/forget", Right.REMOVE)
async def _unregister_cluster(visit: RequestContext) -> UnpairResult:
    """Remove a cluster from the console. It keeps running."""
    visit.audit_action = (
        f"remove the cluster {visit.console.clusters.get(visit.cluster).name} from the console"
    )
    untold = await visit.console.clusters.unregister_cluster(visit.cluster)
    visit.console.users.forget_cluster(visit.cluster)
    visit.console.drafts.discard_matching(cluster=visit.cluster)
    return UnpairResult(untold)


@ENDPOINTS.route("POST", "/clusters/{cluster}/run", Right.VIEW)
async def _run_command(visit: RequestContext, command: CommandToRun) -> Task:
    """Run a command on a node. The required permission depends on the command."""
    visit.audit_action = ("dry run: " if command.dry_run else "") + " ".join(
        mask_arguments(command.arguments)
    )
    arguments = build_dry_run(command.arguments, visit.requester) if command.dry_run else command.arguments
    return visit.console.commands.start_task(
        visit.cluster, arguments, visit.requester, node=command.node, stdin=command.stdin
    )


@pin_released_name("Approved")
class ApprovedChange(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An edited cluster.conf based on `version`, with the id of its reviewed plan and a comment for the version list.

    `force` accepts the `losses` of the plan.
    """

    version: int
    text: str
    plan: str
    comment: str = ""
    force: bool = False


@ENDPOINTS.route("GET", "/clusters/{cluster}/config", Right.CONFIG)
async def _get_configuration(visit: RequestContext) -> Configuration:
    """Get cluster.conf with passwords masked."""
    return await visit.console.configurations.get(visit.cluster, visit.requester)


@ENDPOINTS.route("POST", "/clusters/{cluster}/config/plan", Right.CONFIG)
async def _plan_change(visit: RequestContext, edited: EditedConfiguration) -> PlanWithWarnings:
    """Preview the effects of an edited cluster.conf.

    After a concurrent change, status 409 returns the active version and the differences.
    """
    visit.audit_action = f"plan a change to version {edited.version} of cluster.conf"
    return await visit.console.configurations.plan(visit.cluster, edited, visit.requester)


@ENDPOINTS.route("POST", "/clusters/{cluster}/config/apply", Right.CONFIG)
async def _apply_change(visit: RequestContext, approved: ApprovedChange) -> Task:
    """Activate an edited cluster.conf as planned. Status 409 is as for the plan."""
    visit.audit_action = f"apply plan {approved.plan} to version {approved.version} of cluster.conf"
    edited = EditedConfiguration(version=approved.version, text=approved.text)
    change = await visit.console.configurations.prepare(
        visit.cluster, edited, visit.requester, force=approved.force
    )
    return visit.console.activations.start(
        change, approved.plan, visit.requester, comment=approved.comment, force=approved.force
    )


class NewCluster(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A cluster to create. Unassigned nodes that are already paired need no code."""

    name: str
    nodes: tuple[NodeToPair, ...]


class JoiningNode(NodeToPair, frozen=True, kw_only=True):
    """A node to add, with its address on each additional link. `stops` is as for removing a node."""

    stops: bool = False
    links: tuple[str, ...] = ()


class LeavingNode(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Options for removing a node. `stops` allows a restart of the whole cluster if the services cannot keep running.

    `force` accepts a predicted loss of data.
    """

    stops: bool = False
    force: bool = False


class ClusterDeletion(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Options for deleting a cluster. `force` accepts a predicted loss of data."""

    force: bool = False


@ENDPOINTS.route("GET", "/newcomers", AccessRequirement.ADD)
async def _list_unassigned_nodes(visit: RequestContext) -> tuple[PairedNode, ...]:
    """List paired nodes that are not in a cluster."""
    return visit.console.clusters.newcomers.all()


@ENDPOINTS.route("POST", "/create", AccessRequirement.ADD)
async def _create_cluster(visit: RequestContext, new: NewCluster) -> Task:
    """Create a cluster: check, configure and start its nodes."""
    visit.audit_action = f"create the cluster {new.name}"
    nodes = [(parse_address(node.address), node.code) for node in new.nodes]
    return await visit.console.jobs.create_cluster(new.name, nodes, visit.requester)


@ENDPOINTS.route("POST", "/clusters/{cluster}/nodes", Right.MEMBERSHIP)
async def _add_node(visit: RequestContext, node: JoiningNode) -> Task:
    """Add a node to a cluster, or a new machine in the place of a lost node with its name."""
    address = parse_address(node.address)
    visit.audit_action = f"add the node {address.shown}"
    return await visit.console.jobs.add_node(
        visit.cluster, address, node.code, visit.requester, stops=node.stops, links=node.links
    )


@ENDPOINTS.route("POST", "/clusters/{cluster}/nodes/{node}/remove", Right.MEMBERSHIP)
async def _remove_node(visit: RequestContext, node: LeavingNode) -> Task:
    """Remove a node permanently. Its services move to other nodes and its configuration is deleted."""
    name = visit.path_params["node"]
    visit.audit_action = f"remove the node {name}"
    return await visit.console.jobs.remove_node(
        visit.cluster, name, visit.requester, stops=node.stops, force=node.force
    )


@ENDPOINTS.route("POST", "/clusters/{cluster}/end", Right.MEMBERSHIP)
async def _delete_cluster(visit: RequestContext, deletion: ClusterDeletion) -> Task:
    """Stop a cluster and delete its configuration from all nodes. Also requires `remove`."""
    visit.audit_action = "delete the cluster"
    visit.require_permission(Right.REMOVE)
    visit.console.drafts.discard_matching(cluster=visit.cluster)
    return await visit.console.jobs.delete_cluster(visit.cluster, visit.requester, force=deletion.force)
