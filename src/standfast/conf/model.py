"""The typed model of a validated cluster.conf, with defaults filled in.

Made by conf/syntax/parse.py and conf/checks/validate.py; everything above reads only this.
"""

from collections.abc import Iterable, Iterator
from enum import StrEnum

from msgspec import Struct

from standfast.conf.messaging import Messaging
from standfast.conf.policy_model import Amounts, AttributeRule, Clone, Constraint, NodeCheck, OnFail
from standfast.conf.storage.dlm_model import Dlm
from standfast.ids import NodeId, ServiceName

Arguments = tuple[tuple[str, str], ...]
"""Attributes in document order, as (name, value)."""

POLL_S_DEFAULT = 10  # rm/@status_poll_interval


class FenceStep(Struct, frozen=True, kw_only=True, gc=False):
    """One <device> of a method, joined with the <fencedevice> it names.

    `arguments` are the lines for the agent's standard input, in order: the device's own attributes, nodename, then the
    fencedevice's, each but `name`.
    """

    device: str
    agent: str
    arguments: Arguments


class FenceMethod(Struct, frozen=True, kw_only=True, gc=False):
    """One way to fence a node: all steps, in order, must succeed."""

    name: str
    steps: tuple[FenceStep, ...]


class Altname(Struct, frozen=True, kw_only=True, gc=False):
    """One <altname>: the node's name on a further network; `port` is None where the file gives none."""

    name: str
    port: int | None = None


class ClusterNode(Struct, frozen=True, kw_only=True, gc=False):
    """One <clusternode>."""

    name: str
    nodeid: NodeId
    votes: int = 1
    altnames: tuple[Altname, ...] = ()  # links 1, 2, ...
    methods: tuple[FenceMethod, ...] = ()
    unfence: tuple[FenceStep, ...] = ()
    attributes: Arguments = ()  # its static node attributes
    capacity: Amounts = ()
    address: str = ""  # its address or host name on link 0, if that is not `name`


class FenceDaemon(Struct, frozen=True, kw_only=True, gc=False):
    """<fence_daemon>: delays in seconds; None is the file's -1, for ever."""

    post_join_delay_s: int | None = 6
    post_fail_delay_s: int | None = 0
    clean_start: bool = False
    skip_undefined: bool = False
    override_path: str = ""  # "": the usual one
    override_time_s: int = 3
    power_probe: bool = False  # the setting is 1; without the setting, the probe is used where it is safe
    forbids_power_probe: bool = False  # the setting is 0


class DomainMember(Struct, frozen=True, kw_only=True, gc=False):
    """One <failoverdomainnode>; priority 1..100, lower is preferred, None where the file gives none."""

    name: str
    priority: int | None = None


class FailoverDomain(Struct, frozen=True, kw_only=True, gc=False):
    """One <failoverdomain>."""

    name: str
    ordered: bool = False
    restricted: bool = False
    nofailback: bool = False
    members: tuple[DomainMember, ...] = ()

    def allows(self, node: str) -> bool:
        """Return True if the domain's services may run on the node with this name."""
        return not self.restricted or any(member.name == node for member in self.members)


class ResourceElement(Struct, frozen=True, kw_only=True, gc=False):
    """One resource element as written: under <resources>, or in a service's tree (inline, or by `ref`)."""

    type: str
    attributes: Arguments = ()
    children: tuple[ResourceElement, ...] = ()
    actions: tuple[Arguments, ...] = ()  # its <action> children
    line: int = 0

    def get(self, name: str) -> str | None:
        """The attribute's value, None where it is not written."""
        for key, value in self.attributes:
            if key == name:
                return value
        return None


def walk_resources(elements: Iterable[ResourceElement]) -> Iterator[ResourceElement]:
    """Yield the elements and their descendants in document order."""
    for element in elements:
        yield element
        yield from walk_resources(element.children)


class Recovery(StrEnum):
    """What happens to a service whose status check failed."""

    RESTART = "restart"
    RELOCATE = "relocate"
    DISABLE = "disable"
    RESTART_DISABLE = "restart-disable"


class Service(Struct, frozen=True, kw_only=True, gc=False):
    """One top-level group of <rm> with its policy; `element` is the tree as written, with `ref`s still unresolved."""

    name: ServiceName
    element: ResourceElement
    domain: str | None = None
    autostart: bool = True
    exclusive: bool = False
    recovery: Recovery = Recovery.RESTART
    max_restarts: int = 0  # 0: unlimited
    restart_expire_time_s: int = 0  # 0: never forgotten
    depend: ServiceName | None = None
    depend_hard: bool = True
    priority: int = 0
    clone: Clone | None = None
    rules: tuple[Constraint | AttributeRule, ...] = ()  # in file order, which is the order of preferences
    demand: Amounts = ()
    on_fail: OnFail = OnFail.RECOVER
    failback_delay_s: int = 0
    requires_fencing: bool = True  # False: requires="quorum"
    has_disposable_data: bool = False


class EventScript(Struct, frozen=True, kw_only=True, gc=False):
    """One <event>: a program that runs when a node or a service changes; it is a file, or its text stands here."""

    name: str
    priority: int = 99  # lower runs first
    kind: str = ""  # node, service, or "" for both
    conditions: Arguments = ()
    file: str = ""
    text: str = ""


class ResourceManager(Struct, frozen=True, kw_only=True, gc=False):
    """<rm>."""

    domains: tuple[FailoverDomain, ...] = ()
    resources: tuple[ResourceElement, ...] = ()
    resource_defaults: tuple[ResourceElement, ...] = ()
    services: tuple[Service, ...] = ()
    status_poll_interval_s: int = POLL_S_DEFAULT
    status_child_max: int | None = None
    log_level: int = 6
    events: tuple[EventScript, ...] = ()
    checks: tuple[NodeCheck, ...] = ()


class StorageFeature(StrEnum):
    """A shared storage feature, by its name in `standfast storage enable`."""

    DLM = "dlm"
    LVM = "lvm"
    QUORUM_DISK = "quorum-disk"


class Cluster(Struct, frozen=True, kw_only=True, gc=False):
    """A whole, valid cluster.conf."""

    name: str
    config_version: int
    nodes: tuple[ClusterNode, ...]
    two_node: bool = False
    expected_votes: int | None = None  # None: the sum of all votes
    fence_daemon: FenceDaemon = FenceDaemon()
    token_ms: int = 10_000
    cluster_id: int | None = None  # None: derived from the name
    messaging: Messaging = Messaging()
    rm: ResourceManager = ResourceManager()
    iscsi_imports: tuple[str, ...] = ()  # the names of the disks that every node imports
    storage: tuple[StorageFeature, ...] = ()  # the enabled features
    dlm: Dlm | None = None  # None unless enabled


def list_allowed_nodes(config: Cluster, service: Service) -> set[str]:
    """Return the nodes on which a service's failover domain lets it run."""
    domain = next((domain for domain in config.rm.domains if domain.name == service.domain), None)
    return {node.name for node in config.nodes if domain is None or domain.allows(node.name)}


def is_fencing_required(config: Cluster) -> bool:
    """Return False if there are services, all have requires="quorum", and no shared storage is enabled."""
    services = config.rm.services
    return not services or config.dlm is not None or any(service.requires_fencing for service in services)
