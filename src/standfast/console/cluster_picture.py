"""The cluster status records, built from node reports, that the pages and the REST API share.

Pure.
"""

from msgspec import Struct

from standfast.wire.control.fencing import FenceReport
from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.health import Problem
from standfast.wire.management.machine_load import MachineLoad
from standfast.wire.management.ricci import Daemon


class NodePicture(Struct, frozen=True, kw_only=True):
    """A node's status, combined from the cluster status and its own report."""

    name: str
    nodeid: int
    state: str  # a word for people: "member", "down", "being fenced", "drained", "no answer", ...
    condition: str = (
        ""  # online, offline, lost, standby or maintenance; "" if it is not in the cluster status
    )
    note: str = ""  # the reason for the state
    daemon: Daemon | None = None  # None: its ricci does not answer, or it was never paired
    services: tuple[str, ...] = ()  # that run there
    addresses: tuple[str, ...] = ()
    release: str = ""
    decides: bool = False
    hears: tuple[str, ...] = ()  # the nodes that are online in its own status, itself included
    heard_ms: int = 0  # Unix time of its last report, 0: never
    load: MachineLoad | None = None  # None unless the node is reporting it


class ClusterPicture(Struct, frozen=True, kw_only=True):
    """A cluster's status as reported by the node `spokesman`. `status` is null if no node reports one."""

    id: str  # in addresses of pages; never changes
    name: str
    problems: tuple[Problem, ...]  # worst first
    nodes: tuple[NodePicture, ...]
    services: tuple[ServiceStatus, ...]
    quorate: bool
    config_version: int
    spokesman: str = ""  # the node whose view this is
    status: Status | None = None
    fencing: FenceReport | None = None  # by "standfast fence check --last --json"; None: not asked yet
    seen_ms: int = 0  # Unix time of the displayed status

    @property
    def rows(self) -> tuple[ServiceStatus, ...]:
        """The services and instances, followed by the clones."""
        return list_all_rows(self.status) if self.status and self.status.clones else self.services

    @property
    def lost_nodes(self) -> frozenset[str]:
        """The nodes that await fencing. Their services keep their last state, although they may be down."""
        return frozenset(node.name for node in (self.status.nodes if self.status else ()) if node.victim)

    @property
    def configured_services(self) -> list[ServiceStatus]:
        """The ordinary services and the clones."""
        return [row for row in self.rows if not row.service]
