"""The predicted effects of a new cluster.conf on a running cluster, as shown by `standfast config plan`."""

from msgspec import Struct

from standfast.wire.accepted_loss import Loss
from standfast.wire.control.check_trial import CheckResult, describe_check_results

ROLLING_ORDER = "one copy at a time"  # the `order` of a copy that changes only while the others run

IN_TRANSITION = "is already being started, stopped or changed; the plan assumes that this succeeds"


class ServicePlan(Struct, frozen=True, kw_only=True):
    """The predicted effect on one service.

    `what` is start, stop, restart, relocate, migrate (live), release (keeps running unmanaged), change (some
    resources) or tell (agents reconfigure without a stop). `before` and `after` are node names or "".
    `stops`, `starts` and `tells` list resources in execution order, and are empty if the whole service is
    affected. `outage_ms` is the downtime estimated from the last stop and start, or None if it is unknown or
    the service stays down; `is_bound` marks an upper bound. `endings` describes the stop timeout of each
    stopped resource. `waits_for` lists the first few services that must stop their old resources before this
    one starts.
    """

    service: str
    what: str
    before: str = ""
    after: str = ""
    because: str = ""
    stops: tuple[str, ...] = ()
    starts: tuple[str, ...] = ()
    tells: tuple[str, ...] = ()
    outage_ms: int | None = None
    is_bound: bool = False
    endings: tuple[str, ...] = ()
    waits_for: tuple[str, ...] = ()
    order: str = ""  # how a rolling change or a dependency orders this action
    renamed_to: str = ""  # after a stop, the name under which the service starts again
    loss: str = ""  # the data that a primary would lose


class Dependent(Struct, frozen=True):
    """A running service, and the interrupted one that it depends on, directly or through others."""

    service: str
    depends_on: str


class DecisionPlan(Struct, frozen=True):
    """The decisions about a service that loses its name, such as "disabled". Without `renamed_to`, they are discarded."""

    service: str
    decisions: tuple[str, ...]
    renamed_to: str = ""

    def describe(self) -> str:
        """Return the line for a plan."""
        words = " and ".join(self.decisions)
        if self.renamed_to:
            return f"{self.service} is renamed to {self.renamed_to}, which stays {words}"
        return f"{self.service} is {words}; if a new service replaces it, that one will not be"


class StartObstacle(Struct, frozen=True, omit_defaults=True):
    """Why a service would not start on a node. `is_target` means that the plan runs it there."""

    service: str
    node: str
    cause: str
    is_target: bool
    is_new_pointer: bool = False  # the change adds a pointer that does not work there, and needs --force
    is_fatal: bool = (
        False  # the service runs now, and no node could start it after the change; this needs --force
    )

    def describe(self) -> str:
        """Return the line for a plan."""
        return f"{self.service} cannot {'start on' if self.is_target else 'fail over to'} {self.node}: {self.cause}"


class Plan(Struct, frozen=True, tag="plan", kw_only=True):
    """All effects of a new cluster.conf, in execution order.

    `id` identifies the cluster state that the plan assumes. `changes` lists the differences in the file,
    without secrets, and `messaging` their effects on corosync. `refusals` explains why the file cannot be
    applied live, and `needs` lists manual steps. `dependents` keep running while a dependency is interrupted;
    `untouched` lists the other services that keep running. `overtaken` is true if the file is refused because
    another update with its version number is ahead of it. `checks` has the results of
    the new and changed health checks, on which the predicted effects are based.
    """

    id: str
    old: int
    new: int
    changes: tuple[str, ...] = ()
    messaging: tuple[str, ...] = ()
    services: tuple[ServicePlan, ...] = ()
    untouched: tuple[str, ...] = ()
    refusals: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    dependents: tuple[Dependent, ...] = ()
    decisions: tuple[DecisionPlan, ...] = ()
    overtaken: bool | None = None
    obstacles: tuple[StartObstacle, ...] = ()
    checks: tuple[CheckResult, ...] = ()
    losses: tuple[Loss, ...] = ()  # added by the command: why the change needs --force

    def describe_checks(self) -> list[str]:
        """Return lines that say where each new or changed health check passes and fails."""
        return list(describe_check_results(self.checks))

    def describe_obstacles(self) -> list[str]:
        """Return a line for each start that would fail."""
        return [obstacle.describe() for obstacle in self.obstacles]
