"""The request and the answers of the readiness checker, which tells whether services would start on one node.

The daemon runs the checker through its fork server, and commands run `python -m CHECKER_MODULE`. It reads one
`CheckRequest` as JSON from its standard input, prints one `ServiceResult` a line for every service, in any order, and
exits within `CheckRequest.batch_timeout_s`.
"""

from enum import StrEnum

from msgspec import Struct

from standfast.wire.guest_disks import GuestDisks

CHECKER_MODULE = "standfast.agents.readiness"
FINDINGS_MAX = 5  # for one service
FINDING_LENGTH_MAX = 300  # of a cause or a remedy, in characters
FACTS_MAX = 200  # for one service
LOCAL_DATA_PREFIX = (
    "the data in "  # begins the name of a fact about a server's data outside its service's disks
)
SERVED_FILES_PREFIX = "the files in "  # begins the name of a fact about what a web server serves
CERTIFICATE_PREFIX = (
    "the certificate in "  # begins the name of a fact with the value "NOTICE_S EXPIRY_S KEY_FILE"
)


class Readiness(StrEnum):
    """Whether a service would start on a node."""

    READY = "ready"
    NOT_READY = "not-ready"
    UNKNOWN = "unknown"


class ResourceToCheck(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A resource with its effective parameters. `agent` is the path of its agent, or "" for a built-in one."""

    type: str
    name: str
    parameters: tuple[tuple[str, str], ...] = ()
    instance: str = ""  # as in ResourceNode
    agent: str = ""
    agent_directory: str = ""  # OCF_ROOT

    def get(self, parameter: str) -> str:
        """Return a parameter without surrounding whitespace, or "" if it is not set."""
        return next((value.strip() for name, value in self.parameters if name == parameter), "")


class Listener(Struct, frozen=True, order=True, array_like=True):
    """A listening TCP socket. An empty `address` means all addresses."""

    address: str
    port: int


class ServiceToCheck(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A service that may run on this node."""

    name: str
    resources: tuple[ResourceToCheck, ...]  # in start order
    is_active_here: bool = False  # it runs, starts or stops on this node, or has failed to stop there
    providers: tuple[ResourceToCheck, ...] = ()  # of the services that start before it, also indirectly
    listeners: tuple[Listener, ...] = ()  # `ServiceResult.listeners` of the node that runs it
    disks: tuple[GuestDisks, ...] = ()  # what the cluster knows about its guests
    needs_data: bool = False  # its data must reach this node from another one


class CheckRequest(Struct, frozen=True, kw_only=True):
    """A batch of services to check."""

    services: tuple[ServiceToCheck, ...]
    path: str  # the agents' search path for programs
    nodename: str = ""
    prefix: str = ""  # the node's STANDFAST_PREFIX
    mount_points: tuple[str, ...] = ()  # the `mountpoint` of every resource in cluster.conf
    addresses: tuple[str, ...] = ()  # the virtual IPs of all services
    running_here: frozenset[str] = frozenset()  # started services, whose file systems may be read
    running_elsewhere: frozenset[str] = frozenset()  # services of which nothing may run on this node
    is_proposal: bool = False  # the definitions are not active yet, so no monitor has checked them
    runs_validate_all: bool = False  # of agents that are not built in; only on an operator's request
    pulls_images: bool = False  # the missing images of containers; only in the daemon's background
    service_timeout_s: float = 20.0  # a service whose check takes longer is unknown
    batch_timeout_s: float = 90.0  # services that are not checked by then are unknown


class FindingKind(StrEnum):
    """The findings that mean something other than, or more than, a start that would fail."""

    INVALID_CONFIG = "invalid-config"  # the server rejects its files, so a reload would fail too
    VALIDATION = "validation"  # from the last requested validate-all, so it may be outdated
    MISSING_IMAGE = "missing-image"  # a registry may have it, so the daemon pulls it
    STATIC_ADDRESS = "static-address"  # a new virtual IP that the node's network configuration has
    DUPLICATE = "duplicate"  # the resource runs here although another node owns it; a start would adopt it
    POSSIBLE_DUPLICATE = (
        "possible-duplicate"  # one that must not be stopped; the daemon reports it as DUPLICATE
    )
    LOCAL_DATA = "local-data"  # the service would start, but without the data that it has on another node
    AUTOSTART = "autostart"  # an enabled unit, which only protocol 7 reports


class ReadinessFinding(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A reason why a service is not ready, or why that is unknown.

    `cause` completes "web cannot fail over to vapp2: ". It contains no secret, and stays the same while the fault does.
    """

    readiness: Readiness
    resource: str  # TYPE:NAME, or "" for the whole service
    cause: str
    remedy: str = ""  # what to do on that node
    kind: str = ""  # a value of `FindingKind`, or ""

    @property
    def is_duplicate(self) -> bool:
        """Whether the resource runs here too. If the finding is READY, only an unverified status check says so."""
        return self.kind in (FindingKind.DUPLICATE, FindingKind.POSSIBLE_DUPLICATE)

    @property
    def rank(self) -> tuple[bool, bool, bool, bool, bool]:
        """The sort key that puts the most serious finding first."""
        return (
            self.readiness is not Readiness.NOT_READY,
            self.readiness is Readiness.READY,
            self.kind in (FindingKind.AUTOSTART, FindingKind.LOCAL_DATA),
            not self.is_duplicate,
            self.kind in ("", FindingKind.VALIDATION),
        )


class FactKind(StrEnum):
    """What a fact describes, which determines the meaning of a difference between nodes."""

    USER = "user"  # the ID of a user of a service with shared storage; a difference denies it its files
    GROUP = "group"  # likewise for a group
    FILE = "file"  # the digest of a configuration file, where a difference is a notice, or of local data


class NodeFact(Struct, frozen=True, order=True, array_like=True):
    """A value that should be equal on all nodes. Compare it only between nodes that report the same kind and name.

    A file that only some nodes include changes the digest of the pattern that includes it, which is a fact of its own.
    """

    kind: FactKind
    name: str
    value: str

    @property
    def must_match_owner(self) -> bool:
        """Whether a node is not ready if its value differs from that on the service's node."""
        return self.kind is not FactKind.FILE or self.name.startswith(
            (LOCAL_DATA_PREFIX, SERVED_FILES_PREFIX)
        )


class ServiceResult(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The result for one service. Findings that make it not ready come first."""

    name: str
    findings: tuple[ReadinessFinding, ...] = ()
    facts: tuple[NodeFact, ...] = ()
    listeners: tuple[Listener, ...] = ()  # where its processes listen, if it is active here

    @property
    def readiness(self) -> Readiness:
        """The verdict of the most serious finding."""
        return self.findings[0].readiness if self.findings else Readiness.READY

    @property
    def obstacle(self) -> ReadinessFinding | None:
        """The first finding that would make a start fail."""
        faults = (finding for finding in self.findings if finding.readiness is Readiness.NOT_READY)
        harmless = (FindingKind.DUPLICATE, FindingKind.AUTOSTART, FindingKind.LOCAL_DATA)
        return next((finding for finding in faults if finding.kind not in harmless), None)
