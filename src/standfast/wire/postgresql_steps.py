"""The node steps with which a running PostgreSQL server becomes a replicated clone."""

from enum import StrEnum

from msgspec import Struct


class PostgresqlServer(Struct, frozen=True, kw_only=True):
    """A running server."""

    user: str
    bindir: str
    unit: str  # "" unless systemd has started it
    directory: str
    config_file: str
    identity: str  # the system identifier
    version: int
    port: int
    size: int  # in bytes
    needed_files: tuple[str, ...]  # every node must have its own copy
    warnings: tuple[str, ...]


class InspectPostgresql(Struct, frozen=True, tag="inspect-postgresql", forbid_unknown_fields=True):
    """Return `postgresql`: the only server, or the one with this data directory. Fails if it cannot be replicated."""

    directory: str = ""


class CheckPostgresqlTarget(Struct, frozen=True, tag="check-postgresql", forbid_unknown_fields=True):
    """Check that this node can hold a copy of the server. `changed` means that it has an unused database to move aside."""

    server: PostgresqlServer


class ReleaseAction(StrEnum):
    """A stage of taking a server away from systemd."""

    PRIMARY = "primary"  # stop and block its units
    STANDBY = "standby"  # the same, and move an unused database aside
    UNDO = "undo"
    COMMIT = "commit"  # the cluster runs the server, so forget how to undo


class ReleasePostgresql(Struct, frozen=True, tag="release-postgresql", forbid_unknown_fields=True):
    """Prepare this node for the cluster to run the server, or end that preparation."""

    server: PostgresqlServer
    action: ReleaseAction
