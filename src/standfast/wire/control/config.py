"""Control socket requests and responses for configuration changes.

Pure.
"""

from msgspec import Struct

from standfast.wire.control.config_plan import Plan

LOCAL_FILE = 0  # in place of a version number: this node's cluster.conf


class GetConfig(Struct, frozen=True, tag="get-config"):
    """Request a version that this node has stored, or LOCAL_FILE. The response is StoredConfig."""

    version: int


class UpdateConfig(Struct, frozen=True, tag="update"):
    """Propose `document` as the new cluster.conf. With a `plan` ID, it is rejected if the cluster has changed
    since.
    """

    document: str
    plan: str = ""
    restores: int = 0  # in a rollback, the version whose content this is


class GetPlan(Struct, frozen=True, tag="plan"):
    """Request a dry run of a new cluster.conf. The response is a Plan or UpdateRejected."""

    document: str
    restores: int = 0  # as in UpdateConfig


class GetChanges(Struct, frozen=True, tag="changes"):
    """Ask how a new cluster.conf would change cluster messaging, without applying it."""

    document: str


class StopCluster(Struct, frozen=True, tag="stop-cluster"):
    """Stop all services and nodes as Reconfigure does, but keep the active configuration."""


class Reconfigure(Struct, frozen=True, tag="reconfigure"):
    """Write a new cluster.conf to every member's disk, then stop all services and nodes, the local node last.

    The file becomes active when the nodes restart. The response is UpdateRejected, or Acknowledged once all have
    left.
    """

    document: str


class ReconfigureInMaintenance(Reconfigure, frozen=True, tag="reconfigure-in-maintenance"):
    """Like Reconfigure, but rejected unless the services can keep running while the nodes are stopped."""


class Updated(Struct, frozen=True, tag="updated", kw_only=True, omit_defaults=True):
    """The configuration `new` is active and on the disk of every member.

    `warning` is set if no boot server has stored a diskless node's configuration yet, or a new node lacks a GFS2 journal.
    """

    old: int
    new: int
    warning: str = ""


class StoredConfig(Struct, frozen=True, tag="stored-config", kw_only=True):
    """The response to GetConfig. `document` is None if the node does not have it.

    `is_masked` means that the caller may not change the configuration, so the secrets are replaced by asterisks.
    `versions` has the Unix time at which the node stored each version, oldest version first.
    """

    document: str | None
    versions: dict[int, int]
    is_masked: bool = False


class Changes(Struct, frozen=True, tag="changes", kw_only=True):
    """The response to GetChanges: the changes that need a full cluster stop, and those that apply live."""

    old: int
    new: int
    stop: tuple[str, ...]
    live: tuple[str, ...]
    summaries: dict[str, str] = {}  # each text without its procedure


class UpdateRejected(Struct, frozen=True, tag="update-rejected", kw_only=True):
    """An update failed on some or all nodes. `findings` are messages for the user.

    `reason` is one of not-newer, not-quorate, lost-race, invalid, other-name, not-written, not-synced, moved,
    and unknown, which means that the daemon is exiting and the update may still become active.
    """

    reason: str
    current: int = 0
    proposed: int = 0
    winning: int = 0
    findings: tuple[str, ...] = ()


ConfigCall = UpdateConfig | GetPlan | GetChanges | Reconfigure | StopCluster | ReconfigureInMaintenance
ConfigAnswer = Updated | Changes | UpdateRejected | Plan | StoredConfig
