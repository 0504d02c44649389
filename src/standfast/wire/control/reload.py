"""Making the servers of a running service reread their configuration files, with the agent action `reload-server`."""

from enum import StrEnum

from msgspec import Struct

from standfast.ids import ServiceName

RELOAD_S_MAX = 60.0  # for all agents of an instance together
RELOAD_NODE_S_MAX = RELOAD_S_MAX + 15  # how long a daemon waits for another node's answer
RELOAD_CALL_S_MAX = RELOAD_NODE_S_MAX + 5  # how long a command waits for its daemon


class ReloadServers(Struct, frozen=True, tag="reload-servers", kw_only=True):
    """Reload a service or a copy on the node that runs it. With `plan`, only list what would be reloaded."""

    service: ServiceName
    nodename: str
    plan: bool = False


class ReloadOutcome(StrEnum):
    """What has happened to one resource."""

    PLANNED = "planned"
    RELOADED = "reloaded"
    UNSUPPORTED = "unsupported"
    FAILED = "failed"


class ResourceReload(Struct, frozen=True):
    """The outcome for one resource, which is named as TYPE:NAME. `text` is the agent's error or warning."""

    resource: str
    outcome: ReloadOutcome
    text: str = ""


class ServersReloaded(Struct, frozen=True, tag="servers-reloaded"):
    """The answer to ReloadServers. `error` says why it was refused or did not complete."""

    resources: tuple[ResourceReload, ...] = ()
    error: str = ""
