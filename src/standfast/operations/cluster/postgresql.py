"""Turns the PostgreSQL server of this node, or a new database, into a replicated clone."""

import ipaddress
import secrets
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import PurePath

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit import postgresql_edits
from standfast.conf.edit.resource_edits import list_resources, set_resource
from standfast.conf.edit.service_edits import clone_service, list_services
from standfast.conf.load import load
from standfast.conf.syntax.document import Document
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.linux.tcp_ports import find_connection_errors
from standfast.operations.cluster.context import (
    ClusterContext,
    ClusterPlan,
    ClusterResult,
    describe_action,
    undo_on_failure,
)
from standfast.operations.cluster.coordinator import LocalCoordinator
from standfast.operations.cluster.postgresql_creation import FirstData, NewDatabase, inspect_upstream
from standfast.operations.cluster.postgresql_standbys import Takeover, choose_policy, plan_takeover
from standfast.operations.cluster.preflight import find_blocked_nodes, refuse_problems
from standfast.operations.cluster.replica_progress import fetch_service_status, wait_for_standbys
from standfast.operations.config.change import ChangeConfig, ConfigChange, Edit
from standfast.operations.daemon_client import ANSWER_S_MAX
from standfast.wire.control.config import GetPlan
from standfast.wire.control.config_plan import Plan
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE
from standfast.wire.steps.postgresql_losses import (
    add_losses,
    describe_unfenced_failover,
    describe_unlogged_loss,
    list_losses,
)
from standfast.wire.steps.postgresql_steps import (
    CheckPostgresqlTarget,
    InspectPostgresql,
    NodeSetup,
    PostgresqlServer,
    ReleaseAction,
    ReleasePostgresql,
)

RELEASE_S_MAX = 900.0  # includes a checkpoint and the server's shutdown


class AdoptionPlan(ClusterPlan, frozen=True, kw_only=True):
    """The nodes, this one first, and the edit that adds or updates the clone. `takeover` is None if the clone exists."""

    nodes: tuple[str, ...]
    edit: Edit
    takeover: Takeover | None = None
    is_strict_later: bool = False  # any earlier, that policy would block all writes during the seeds


class AdoptPostgresql(Struct, frozen=True, kw_only=True):
    """Put the local server and its standbys under the cluster and seed the missing ones, or update an adopted one.

    A failure before the clone exists is rolled back. `review` raises StandfastError to reject a configuration change.
    """

    name: str  # of the service
    replicas: tuple[str, ...]
    review: Callable[[ConfigChange], None]
    data: str = ""  # the data directory, if several servers are running
    address: str | None = None
    read_address: str | None = None
    replication: str | None = None
    requires: str | None = None  # "fencing" or "quorum"
    health_port: str | None = None
    new: NewDatabase | None = None  # create this database, instead of adopting a server

    def plan(self, context: ClusterContext) -> AdoptionPlan:
        """Check the nodes, the server and the new configuration."""
        nodes = _choose_nodes(context, self)
        _check_addresses(context, self)
        is_new = self.name not in list_services(context.coordinator.read_config())
        if not is_new and self.new and self.new != NewDatabase():
            text = f'service "{self.name}" already exists; choose another --name, or see: standfast replica restore'
            raise StandfastError(text, code="request-failed")
        return (_plan_handover if is_new else _plan_update)(context, self, nodes)

    def execute(self, context: ClusterContext, plan: AdoptionPlan) -> ClusterResult:
        """Configure the clone, and wait until its standbys are in sync."""
        if plan.takeover is not None:
            _hand_over_servers(context, self, plan, plan.takeover)
        elif plan.changes:
            _apply_edit(context, self, plan.edit)
        if plan.is_strict_later:
            context.reporter.report(
                "The policy becomes strict after the seeds; if this command is interrupted, repeat it with "
                "--replication strict"
            )
        wait_for_standbys(context, self.name, list(_list_addresses(self)))
        if plan.is_strict_later:
            _apply_edit(
                context, self, lambda document: clone_service(document, self.name, {"replication": "strict"})
            )
            wait_for_standbys(context, self.name, ())  # an asynchronous standby has yet to become synchronous
        replicas = fetch_service_status(context).replicas
        (outcome,) = (
            replica_status.text
            for replica_status in replicas
            if replica_status.service == f"service:{self.name}"
        )
        role = "a standby cluster" if self.new and self.new.upstream else "replicated"
        return ClusterResult(f"{self.name} is {role} on {', '.join(plan.nodes)}; {outcome}")


def _choose_nodes(context: ClusterContext, request: AdoptPostgresql) -> tuple[str, ...]:
    """Return this node, then the standbys. Raises StandfastError unless they all can run services."""
    status = fetch_service_status(context)
    others = {node.name.lower(): node for node in status.nodes if node.manager and not node.local}
    names = dict.fromkeys(name.strip().lower() for name in request.replicas)
    for name in names:
        if name not in others:
            text = f'"{name}" is not another online node; choose from: {", ".join(others)}'
            raise StandfastError(text, code="nodes-unfit")
    nodes = [next(node for node in status.nodes if node.local), *(others[name] for name in names)]
    if status.maintenance:
        text = "the cluster is in maintenance mode, so it would not start the server; end that first"
        raise StandfastError(text, code="request-failed")
    if idle := [node.name for node in nodes if node.drained or node.manager_stopped]:
        text = f"{idle[0]} is in standby or runs no services; see: standfast status"
        raise StandfastError(text, code="nodes-unfit")
    return tuple(node.name for node in nodes)


def _check_addresses(context: ClusterContext, request: AdoptPostgresql) -> None:
    """Raise StandfastError if a virtual IP is a node's own address, which the cluster would remove from it."""
    virtual = {str(ipaddress.ip_interface(address).ip) for address in _list_addresses(request).values()}
    for node in fetch_service_status(context).nodes if virtual else ():
        with suppress(OSError, UnicodeError):
            if taken := virtual & {str(entry[4][0]) for entry in socket.getaddrinfo(node.name, None)}:
                text = f"{min(taken)} is the address of {node.name}; choose an unused address"
                raise StandfastError(text, code="request-failed")


def _plan_handover(context: ClusterContext, request: AdoptPostgresql, nodes: tuple[str, ...]) -> AdoptionPlan:
    access = context.access
    own, *replicas = nodes
    access.connect(nodes)
    new = request.new
    inspection = InspectPostgresql(request.data)
    if new:
        inspection = replace(inspection, is_new=True, bindir=new.bindir, port=new.port)
    server = access.run_step(own, inspection).postgresql
    assert server is not None
    common = replace(server, setup=NodeSetup())
    targets = access.map(
        nodes if new else replicas, lambda node: access.run_step(node, CheckPostgresqlTarget(common))
    )
    if (server.wal_directory or server.tablespaces) and (
        old := [n for n in replicas if not targets[n].postgresql]
    ):
        text = f"{old[0]} cannot copy tablespaces or a WAL directory; install this release of Standfast there"
        raise StandfastError(text, code="nodes-unfit")
    takeover = plan_takeover(
        {own: server} | {node: result.postgresql or common for node, result in targets.items()}
    )
    if server.setup.patroni and server.setup.patroni.rest_port:
        _refuse_omitted_members(takeover, server.setup.patroni.rest_port)
    request = replace(request, replication=request.replication or choose_policy(server))
    password, count = secrets.token_hex(16), max(1, min(server.sync_standbys, len(replicas)))
    upstream, identity = new.upstream if new else None, ""
    if new and upstream:
        parameters = _list_parameters(server) | {"name": request.name}
        password, identity = new.password, inspect_upstream(context, nodes, new, parameters, server.version)
    is_strict_later = request.replication == "strict" and len(takeover.kept) < count and not upstream
    settings = {"sync_standbys": str(count)} if count > 1 and request.replication != "async" else {}
    if request.replication == "strict" and not is_strict_later:
        settings["replication"] = "strict"
    for setting, tag in (("nosync", "nosync"), ("noread", "noloadbalance")):
        if tagged := takeover.list_tagged(tag):
            settings[setting] = ",".join(tagged)

    has_endpoints = fetch_service_status(context).protocol >= SAFE_DEFAULTS_SINCE

    def edit(document: Document) -> Document:
        document = _add_clone(document, request.name, server, nodes, password)
        document = postgresql_edits.forbid_promotion(
            document, request.name, takeover.list_tagged("nofailover")
        )
        document = _apply_options(request, clone_service(document, request.name, settings))
        if upstream:
            document = postgresql_edits.set_upstream(
                document, request.name, upstream.hosts, upstream.port, identity
            )
        if request.address and has_endpoints:
            return postgresql_edits.add_endpoint(document, request.name, str(server.port))
        return document

    change = _validate_edit(context, edit)
    for warning in (*server.warnings, *takeover.warnings):
        context.reporter.warn(warning)
    blocked = find_blocked_nodes(context, nodes, change.text, server.port)
    if own in blocked:  # nothing could replicate, whereas the other nodes need the port only once promoted
        refuse_problems(blocked.values())
    for text in blocked.values():
        context.reporter.warn(text)
    if (patroni := server.setup.patroni) and not request.health_port:
        context.reporter.warn(
            f"Patroni's REST API stops; if a load balancer checks it, add --health-port {patroni.rest_port or 'PORT'}"
        )
    if new and not upstream:
        context.reporter.warn(
            f"to admit clients, add them to pg_hba.conf in {PurePath(server.config_file).parent} on the primary, "
            f"then run: standfast service reload {request.name}"
        )
    _offer_requires_quorum(context, request, change, nodes)
    changes = _describe_plan(
        request, takeover, [node for node in nodes if node in targets and targets[node].changed]
    )
    return AdoptionPlan(
        summary="",
        changes=changes,
        consequence="creates a database"
        if new
        else add_losses("restarts PostgreSQL", server.unlogged_tables),
        losses=list_losses(ServiceName(f"service:{request.name}"), server.unlogged_tables),
        diff=change.diff,
        nodes=nodes,
        edit=edit,
        takeover=takeover,
        is_strict_later=is_strict_later,
    )


def _refuse_omitted_members(takeover: Takeover, rest_port: int) -> None:
    """Raise StandfastError if Patroni's REST API answers beside a standby that is not adopted."""
    known = {"this machine", "127.0.0.1", "::1"}  # a tool on an adopted node is no member
    for node in takeover.servers:
        with suppress(OSError, UnicodeError):
            known.update(str(entry[4][0]) for entry in socket.getaddrinfo(node, None))
    remote = {
        receiver.address: receiver.name for receiver in takeover.outsiders if receiver.address not in known
    }
    silent = find_connection_errors(remote, rest_port)
    for address in sorted(remote.keys() - silent.keys()):
        raise StandfastError(
            f'Patroni runs "{remote[address]}" at {address}, and would promote a second primary once it is resumed; '
            "add that node to --replicas, or stop and disable Patroni there",
            code="nodes-unfit",
        )


def _offer_requires_quorum(
    context: ClusterContext, request: AdoptPostgresql, change: ConfigChange, nodes: tuple[str, ...]
) -> None:
    """Warn if a copy's node cannot be fenced, as is usual under Patroni, and the database could do without that."""
    cluster = load("cluster.conf", change.text.encode()).cluster
    if cluster is None or len(cluster.nodes) < 3 or request.requires or request.replication == "async":
        return
    if unfenced := ", ".join(node.name for node in cluster.nodes if node.name in nodes and not node.methods):
        context.reporter.warn(
            f"without a fence device for {unfenced}, a failover waits for an operator; add --requires quorum"
        )


def _hand_over_servers(
    context: ClusterContext, request: AdoptPostgresql, plan: AdoptionPlan, takeover: Takeover
) -> None:
    """Take the servers away from systemd and Patroni, and configure the clone.

    The standbys are disconnected before the primary stops. Only the primary then has its shutdown checkpoint, so the
    first election cannot choose another copy.
    """
    access, nodes, servers = context.access, plan.nodes, takeover.servers
    own, *replicas = nodes
    prepared = [node for node in replicas if servers[node].setup != NodeSetup()]

    def run_on(names: Sequence[str], action: ReleaseAction) -> None:
        access.map(
            names, lambda node: access.run_step(node, ReleasePostgresql(servers[node], action), RELEASE_S_MAX)
        )

    parameters = _list_parameters(servers[own]) | {"name": request.name}
    new = request.new
    first = FirstData(context, own, new, parameters) if new and not new.upstream else None

    def undo() -> None:
        if request.name not in list_services(context.coordinator.read_config()):
            if first:
                first.delete()
            run_on(nodes, ReleaseAction.UNDO)

    with undo_on_failure(context, "restoring the servers and their units", undo):
        if first:
            first.prepare()
        if with_patroni := [node for node in nodes if servers[node].setup.patroni]:
            context.reporter.report(f"Stopping Patroni on {', '.join(with_patroni)}")
        if takeover.kept:
            context.reporter.report("Taking a checkpoint, and waiting for the secondaries to catch up")
        run_on(prepared, ReleaseAction.PREPARE_STANDBY)
        run_on([own], ReleaseAction.PREPARE_STANDBY if new else ReleaseAction.PREPARE_PRIMARY)
        run_on([node for node in replicas if node not in takeover.kept], ReleaseAction.STANDBY)
        if new:
            run_on([own], ReleaseAction.STANDBY)
            if first:
                first.install()
        else:
            context.reporter.report(f"Restarting PostgreSQL on {', '.join((own, *takeover.kept))}")
            run_on(takeover.kept, ReleaseAction.STANDBY)
            run_on([own], ReleaseAction.PRIMARY)
        _apply_edit(context, request, plan.edit)
    try:
        run_on(nodes, ReleaseAction.COMMIT)
    except StandfastError as error:
        context.reporter.warn(f"the rollback record was not deleted, which is harmless: {error}")


def _plan_update(context: ClusterContext, request: AdoptPostgresql, nodes: tuple[str, ...]) -> AdoptionPlan:
    """Plan to apply the options to a server that is already adopted."""
    clones = (
        replicas
        for replicas in fetch_service_status(context).replicas
        if replicas.service == f"service:{request.name}"
    )
    holders = [copy.node for clone in clones for copy in clone.copies]
    resources = list_resources(list_services(context.coordinator.read_config())[request.name])
    directories = [
        resource.element.get("directory")
        for resource in resources
        if resource.element.name == postgresql_edits.AGENT
    ]
    if not directories or (request.data and request.data.rstrip("/") not in directories):
        text = f'service "{request.name}" already exists for something else; choose another --name'
        raise StandfastError(text, code="request-failed")
    if set(holders) != set(nodes):
        text = f'service "{request.name}" already exists on {", ".join(holders)}; this command cannot change its nodes'
        raise StandfastError(text, code="request-failed")

    def edit(document: Document) -> Document:
        return _apply_options(request, document)

    def edit_with_policy(document: Document) -> Document:
        return clone_service(_apply_options(request, document), request.name, {"replication": "strict"})

    change = _validate_edit(context, edit_with_policy if request.replication == "strict" else edit)
    changes = change.list_changes(is_brief=context.is_brief)
    if changes and request.requires == "quorum":
        changes += (describe_unfenced_failover(request.name),)
    is_strict = request.replication == "strict"
    return AdoptionPlan(
        summary="", changes=changes, diff=change.diff, nodes=nodes, edit=edit, is_strict_later=is_strict
    )


def _validate_edit(context: ClusterContext, edit: Edit) -> ConfigChange:
    """Return the change that an edit makes. Raises StandfastError if the cluster would refuse it."""
    change = ChangeConfig(edit=edit).validate(context, context.coordinator.read_config(for_edit=True))
    plan = context.ask(GetPlan(change.text), timeout_s=ANSWER_S_MAX) if change.changed else None
    if isinstance(plan, Plan) and plan.refusals:
        raise StandfastError("\n".join((*plan.refusals, "nothing was changed")), code="request-failed")
    for warning in change.list_warnings(is_brief=context.is_brief):
        context.reporter.warn(warning)
    return change


def _apply_edit(context: ClusterContext, request: AdoptPostgresql, edit: Edit) -> None:
    LocalCoordinator(context, request.review).submit(edit)


def _describe_plan(
    request: AdoptPostgresql, takeover: Takeover, with_unused: Sequence[str]
) -> tuple[str, ...]:
    nodes = own, *replicas = list(takeover.servers)
    server, new = takeover.servers[own], request.new
    is_standby_cluster = bool(new and new.upstream)
    verb, size = ("start", "") if new else ("restart", f"{server.size >> 20} MiB, ")
    return (
        *takeover.changes,
        *describe_action(f"prevent systemd from starting {server.unit or 'the server'} on", nodes),
        *describe_action(
            f"stop the unused database and rename it to {server.directory}.unused on", with_unused
        ),
        *(new.describe(server, own) if new else ()),
        f"{verb} PostgreSQL {server.version} on {own} as service {request.name}, listening on all addresses",
        *describe_unlogged_loss(server.unlogged_tables),
        *describe_action("keep the data of the standby, and restart it on", takeover.kept),
        *(
            []
            if is_standby_cluster
            else ["add the role standfast_replication, and allow it in pg_hba.conf over TLS"]
        ),
        "limit the WAL that a slot retains to 10% of the disk, at most 16 GB, unless max_slot_wal_keep_size is set",
        *([f"add the virtual IP {request.address} to the primary"] if request.address else []),
        *([f"add the virtual IP {request.read_address} to a standby"] if request.read_address else []),
        *([f"answer health checks on port {request.health_port}"] if request.health_port else []),
        *describe_action(
            f"copy the upstream's database into {server.directory} on"
            if is_standby_cluster
            else f"copy {server.directory} ({size}owned by {server.user}) and its settings to",
            nodes if is_standby_cluster else (node for node in replicas if node not in takeover.kept),
        ),
        {
            "degrade": "replicate synchronously; without a standby, writes continue",
            "strict": "replicate synchronously; without a standby, writes block",
            "async": "replicate asynchronously; a failover can lose acknowledged writes",
        }[request.replication or "degrade"],
        *([describe_unfenced_failover(request.name)] if request.requires == "quorum" else []),
    )


def _add_clone(
    document: Document, name: str, server: PostgresqlServer, nodes: Sequence[str], password: str
) -> Document:
    return postgresql_edits.add_database(
        document, name, _list_parameters(server) | {"password": password}, nodes
    )


def _list_parameters(server: PostgresqlServer) -> dict[str, str]:
    """Return the resource's parameters, without its name and password."""
    return {
        "directory": server.directory,
        "config_file": server.config_file,
        "bindir": server.bindir,
        "port": str(server.port),
        "user": server.user,
        **({"wal_directory": server.wal_directory} if server.wal_directory else {}),
    }


def _apply_options(request: AdoptPostgresql, document: Document) -> Document:
    """Add the virtual IPs, the health port, `requires`, and any policy other than strict to an existing clone."""
    if request.replication in {"degrade", "async"}:
        document = clone_service(document, request.name, {"replication": request.replication})
    if request.requires:
        document = postgresql_edits.set_requirement(document, request.name, request.requires)
    if request.health_port:
        resources = list_resources(list_services(document)[request.name])
        server = next(resource for resource in resources if resource.element.name == postgresql_edits.AGENT)
        if request.health_port == (server.element.get("port") or "5432"):
            text = f"PostgreSQL itself uses port {request.health_port}; choose another --health-port, such as 8008"
            raise StandfastError(text, code="request-failed")
        document = set_resource(document, server, {"health_port": request.health_port})
    return postgresql_edits.add_addresses(document, request.name, request.address, request.read_address)


def _list_addresses(request: AdoptPostgresql) -> dict[str, str]:
    """Return the requested virtual IPs by the name of their service."""
    return postgresql_edits.name_address_services(request.name, request.address, request.read_address)
