"""Reloading or restarting the servers of a service that stays started: the actions reload-server and restart-server."""

from enum import StrEnum

from msgspec import Struct

from standfast.ids import ServiceName

RELOAD_S_MAX = 60.0  # for all agents of an instance together
RELOAD_NODE_S_MAX = RELOAD_S_MAX + 15  # how long a daemon waits for another node's answer
RELOAD_CALL_S_MAX = RELOAD_NODE_S_MAX + 5  # how long a command waits for its daemon
RESTART_S_MAX = 600.0  # includes a checkpoint, during which the server still serves
RESTART_NODE_S_MAX = RESTART_S_MAX + 15
RESTART_CALL_S_MAX = RESTART_NODE_S_MAX + 5


class ReloadServers(Struct, frozen=True, tag="reload-servers", kw_only=True):
    """Reload a service or a copy on the node that runs it. With `plan`, only list what would be reloaded."""

    service: ServiceName
    nodename: str
    plan: bool = False


class RestartResource(ReloadServers, frozen=True, tag="restart-resource", kw_only=True):
    """Stop and start one resource and those nested in it. `resource` is TYPE:NAME, or only the name or the type."""

    resource: str


class RestartPrimary(Struct, frozen=True, tag="restart-primary"):
    """Restart the server of a promoted copy, which keeps its role. Only a daemon asks this, for a rolling restart."""

    service: ServiceName


class ReloadOutcome(StrEnum):
    """What has happened to one resource."""

    PLANNED = "planned"
    RELOADED = "reloaded"  # or restarted
    UNSUPPORTED = "unsupported"
    FAILED = "failed"


class ResourceReload(Struct, frozen=True):
    """The outcome for one resource, which is named as TYPE:NAME. `text` is the agent's error or warning."""

    resource: str
    outcome: ReloadOutcome
    text: str = ""


class ServersReloaded(Struct, frozen=True, tag="servers-reloaded"):
    """The answer to ReloadServers and RestartPrimary. `error` says why it was refused or did not complete."""

    resources: tuple[ResourceReload, ...] = ()
    error: str = ""
