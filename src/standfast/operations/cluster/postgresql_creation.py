"""The part of `standfast replica create` that differs from an adoption: where the first data come from."""

import secrets
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.errors import StandfastError
from standfast.operations.cluster import replacement
from standfast.operations.cluster.context import ClusterContext
from standfast.operations.cluster.upstream_checks import list_upstream_warnings, require_upstream
from standfast.wire.replica_agent import Upstream
from standfast.wire.steps.postgresql_steps import PostgresqlServer
from standfast.wire.steps.replacements import DataAction, DataFacts, Recovery, ReplaceData
from standfast.wire.upstream_sites import find_primary


class NewDatabase(Struct, frozen=True, kw_only=True):
    """A database to create: a standby cluster of `upstream`, from `recovery` if that has a command, or else empty."""

    bindir: str = ""
    port: int = 5432
    initdb_options: tuple[str, ...] = ()
    recovery: Recovery = Recovery()
    upstream: Upstream | None = None
    password: str = ""  # of the upstream's replication role

    def describe(self, server: PostgresqlServer, node: str) -> Iterator[str]:
        """Yield the lines of the plan."""
        if self.upstream:
            yield f"follow the primary among {', '.join(self.upstream.hosts)}, and promote no copy"
            yield "take its settings once, but turn off its archive"
        elif self.recovery.command:
            yield f"restore the backup into {server.directory} on {node}"
            yield "turn off its archive and its subscriptions, which belong to the original"
        else:
            yield f"create an empty database in {server.directory} on {node}"


def inspect_upstream(
    context: ClusterContext,
    nodes: Sequence[str],
    new: NewDatabase,
    parameters: Mapping[str, str],
    version: int,
) -> str:
    """Return the identity of the upstream's database. Raises StandfastError unless every node could be seeded from it."""
    step = ReplaceData(
        action=DataAction.INSPECT_SITES,
        parameters={**parameters, "password": new.password},
        upstream=new.upstream,
    )

    def check_node(node: str) -> DataFacts:
        facts = replacement.run_step(context, node, step)
        require_upstream(facts.hosts, "", version)
        if (primary := find_primary(facts.hosts)) is None:
            text = "no host of the upstream is a primary; name all nodes of the active site in --upstream"
            raise StandfastError(text, code="request-failed")
        if not (primary.has_config or facts.has_config):
            text = f"neither {node} nor a backup of {primary.host} has a postgresql.conf; create one with pg_createcluster"
            raise StandfastError(text, code="request-failed")
        return facts

    hosts = check_node(nodes[0]).hosts
    context.access.map(nodes[1:], check_node)
    for warning in list_upstream_warnings(hosts):
        context.reporter.warn(warning)
    primary = find_primary(hosts)
    assert primary is not None
    return primary.identity


class FirstData:
    """The data of a new database on its first node. The methods raise StandfastError."""

    def __init__(
        self, context: ClusterContext, node: str, new: NewDatabase, parameters: Mapping[str, str]
    ) -> None:
        self._context, self._node = context, node
        self._step = ReplaceData(
            action=DataAction.CREATE,
            parameters=dict(parameters),
            token=secrets.token_hex(8),
            recovery=new.recovery,
            initdb_options=new.initdb_options,
        )

    def prepare(self) -> None:
        """Make the data beside the data directory, which stays as it is."""
        verb = "Restoring the backup" if self._step.recovery.command else "Creating the database"
        self._context.reporter.report(f"{verb} on {self._node}")
        identity = replacement.run_step(self._context, self._node, self._step).identity
        self._step = replace(self._step, identity=identity)

    def install(self) -> None:
        """Move the data into the data directory, which must be empty by now."""
        replacement.run_step(self._context, self._node, replace(self._step, action=DataAction.INSTALL))

    def delete(self) -> None:
        """Undo whatever the other methods have done."""
        replacement.run_step(self._context, self._node, replace(self._step, action=DataAction.UNDO_CREATE))
