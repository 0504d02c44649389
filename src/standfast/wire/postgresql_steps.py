"""The node steps with which a running PostgreSQL server becomes a replicated clone."""

from msgspec import Struct


class PostgresqlServer(Struct, frozen=True, kw_only=True):
    """A running server."""

    user: str
    bindir: str
    unit: str  # "" unless systemd has started it
    directory: str
    config_file: str
    version: int
    port: int
    size: int  # in bytes
    needed_files: tuple[str, ...]  # every node must have its own copy
    warnings: tuple[str, ...]


class InspectPostgresql(Struct, frozen=True, tag="inspect-postgresql", forbid_unknown_fields=True):
    """Return `postgresql`: the only server, or the one with this data directory. Fails if it cannot be replicated."""

    directory: str = ""


class CheckPostgresqlTarget(Struct, frozen=True, tag="check-postgresql", forbid_unknown_fields=True):
    """Check that this node can hold a copy of the server."""

    server: PostgresqlServer


class ReleasePostgresql(Struct, frozen=True, tag="release-postgresql", forbid_unknown_fields=True):
    """Create the server's parent directories, and stop and disable its unit. `undo` enables and starts the unit."""

    server: PostgresqlServer
    undo: bool = False
