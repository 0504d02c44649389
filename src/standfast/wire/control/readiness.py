"""Whether services would start on the nodes that may run them: the rows of the status, and the calls for a check."""

from msgspec import Struct

from standfast.ids import ServiceName
from standfast.wire.control.check_trial import TRIAL_S_MAX, CheckResult, ProposedCheck
from standfast.wire.readiness import Readiness, ServiceResult, ServiceToCheck

CHECK_S_MAX = 30.0  # for the checker of one node, on an operator's request or before an operation acts
PLAN_CHECK_S_MAX = 3.0  # likewise for a plan
ANSWER_MARGIN_S = 1.5  # how much longer a daemon waits for a node's answer


class NodeFinding(Struct, frozen=True, kw_only=True):
    """Why a service is not ready on a node, or why that is unknown. `readiness` is a value of `Readiness`."""

    node: str
    readiness: str
    cause: str
    resource: str = ""
    remedy: str = ""
    kind: str = ""  # a value of `FindingKind`, or ""


class FileDifference(Struct, frozen=True, kw_only=True):
    """A configuration file that differs between `groups` of nodes.

    It is accepted while the durable cluster attribute `attribute` lists all its `versions`. These are 16-bit checksums:
    any user can read the status, and could test a guessed password against a full digest.
    """

    path: str
    groups: tuple[tuple[str, ...], ...]
    is_accepted: bool
    attribute: str
    versions: tuple[str, ...]

    def describe(self) -> str:
        """Return a clause that names the file and the nodes."""
        groups = (nodes[0] if len(nodes) == 1 else f"({', '.join(nodes)})" for nodes in self.groups)
        return f"{self.path} differs between {' and '.join(groups)}"


class Certificate(Struct, frozen=True, kw_only=True):
    """A certificate that a server would use on a node. Times are Unix times, and `key` is a file or ""."""

    node: str
    path: str
    key: str
    notice_s: int  # from then on, its expiry is a problem
    expiry_s: int
    is_shared: bool = False  # it is on the service's disk


class ServiceReadiness(Struct, frozen=True, kw_only=True):
    """The results for a service or clone. A node that may not run the service appears in no field."""

    service: ServiceName
    ready: tuple[str, ...] = ()
    not_ready: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()  # one without a finding is offline, or has not reported yet
    findings: tuple[NodeFinding, ...] = ()
    differences: tuple[FileDifference, ...] = ()
    certificates: tuple[Certificate, ...] = ()

    def get_readiness(self, node: str) -> Readiness | None:
        """Return the result for a node, or None if it may not run the service."""
        if node in self.ready:
            return Readiness.READY
        if node in self.not_ready:
            return Readiness.NOT_READY
        return Readiness.UNKNOWN if node in self.unknown else None


class CheckReadiness(Struct, frozen=True, tag="check-readiness", kw_only=True):
    """Make the nodes check these services (none: all) now. The status has the results when the answer arrives.

    A check that `is_for_plan` has a short timeout, and does not run `validate-all`.
    With `nodes`, only those check, with the full timeout, whose expiry replaces their earlier results with "unknown".
    """

    services: tuple[ServiceName, ...] = ()
    is_for_plan: bool = False
    nodes: tuple[str, ...] = ()

    @property
    def timeout_s(self) -> float:
        """How long a node may take."""
        return PLAN_CHECK_S_MAX if self.is_for_plan and not self.nodes else CHECK_S_MAX


class CheckProposedServices(Struct, frozen=True, tag="check-proposed-services", kw_only=True):
    """Ask one node about the services or health checks of a configuration that is not active. Nothing is replicated."""

    services: tuple[ServiceToCheck, ...]
    mount_points: tuple[str, ...] = ()
    has_new_pointer: bool = False  # its provider may be slow, and a rejection prevents the change
    checks: tuple[ProposedCheck, ...] = ()  # asked without services; an earlier release ignores them

    @property
    def timeout_s(self) -> float:
        """How long the node may take. A ping needs its timeout twice if the name of its host resolves slowly."""
        if self.checks:
            return PLAN_CHECK_S_MAX + 2 * min(max(check.timeout_s for check in self.checks), TRIAL_S_MAX)
        return CHECK_S_MAX if self.has_new_pointer else PLAN_CHECK_S_MAX


class ReadinessAnswer(Struct, frozen=True, tag="readiness", kw_only=True):
    """The end of a check: the proposed services that are not ready, and the nodes that did not answer."""

    not_ready: tuple[ServiceResult, ...] = ()
    silent_nodes: tuple[str, ...] = ()
    check_results: tuple[CheckResult, ...] = ()


ReadinessQuestion = CheckReadiness | CheckProposedServices
