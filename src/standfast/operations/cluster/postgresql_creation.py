"""The part of `standfast replica create` that differs from an adoption: where the first data come from."""

import secrets
from collections.abc import Iterator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.operations.cluster import replacement
from standfast.operations.cluster.context import ClusterContext
from standfast.wire.steps.postgresql_steps import PostgresqlServer
from standfast.wire.steps.replacements import DataAction, Recovery, ReplaceData


class NewDatabase(Struct, frozen=True, kw_only=True):
    """A database to create: from `recovery` if that has a command, or else empty."""

    bindir: str = ""
    port: int = 5432
    initdb_options: tuple[str, ...] = ()
    recovery: Recovery = Recovery()

    def describe(self, server: PostgresqlServer, node: str) -> Iterator[str]:
        """Yield the lines of the plan."""
        if self.recovery.command:
            yield f"restore the backup into {server.directory} on {node}"
            yield "turn off its archive and its subscriptions, which belong to the original"
        else:
            yield f"create an empty database in {server.directory} on {node}"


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
