"""The typed model of clones, constraints and node health checks in cluster.conf."""

from enum import StrEnum

from msgspec import Struct

from standfast.ids import ServiceName

Amounts = tuple[tuple[str, int], ...]
"""Capacity or demand as (name, amount), sorted by name."""


class Role(StrEnum):
    """Selects copies of a clone. Only ANY applies to an ordinary service."""

    ANY = "any"
    PRIMARY = "primary"
    SECONDARY = "secondary"


ACTION_ROLES = {
    **dict.fromkeys(("", "any", "started"), Role.ANY),
    **dict.fromkeys(("primary", "promoted", "master"), Role.PRIMARY),
    **dict.fromkeys(("secondary", "unpromoted", "slave"), Role.SECONDARY),
}
"""The values of `role` in an <action>, in lower case, including Pacemaker's."""


class ReplicationPolicy(StrEnum):
    """When the primary of a replicated clone acknowledges a write."""

    DEGRADE = "degrade"  # after its standbys have it; at once if there are none
    STRICT = "strict"  # after its standbys have it; never if there are too few
    ASYNC = "async"  # at once


class Replication(Struct, frozen=True, kw_only=True, gc=False):
    """The settings of a clone whose promotions follow the cluster's replication record."""

    policy: ReplicationPolicy
    sync_standbys: int = 1  # how many standbys a write waits for
    max_lag: int = 16 << 20  # bytes; a standby that is further behind has not caught up
    nosync: tuple[str, ...] = ()  # nodes whose copies no write waits for
    noread: tuple[str, ...] = ()  # nodes whose copies get no clients while they are secondaries
    # A standby cluster has no primary. Its copies follow whichever of these hosts of another site is one.
    upstream: tuple[str, ...] = ()
    upstream_port: int = 0  # 0: that of the copies
    upstream_identity: str = ""  # of the database; the copies follow no other


class Clone(Struct, frozen=True, kw_only=True, gc=False):
    """The <clone> around a service. The word `all` in the file is resolved to a number."""

    copies: int
    primaries: int = 0
    notify: bool = False  # agents are notified before and after each start, stop, promotion and demotion
    ordered: bool = False  # copies start and stop one at a time
    replication: Replication | None = None


class Relation(StrEnum):
    """The kinds of constraints between services, by element name."""

    COLOCATE = "colocate"
    SEPARATE = "separate"
    AFTER = "after"


class OrderMode(StrEnum):
    """What happens to the dependent of a required <after> when its target stops."""

    HARD = "hard"  # it stops first
    SOFT = "soft"  # it keeps running
    DEMOTE_FIRST = "demote-first"  # it stops once the target, a primary, has been demoted


class Constraint(Struct, frozen=True, tag=True, kw_only=True, gc=False):
    """A relation to `service` in `role`. The service that declares the constraint is the one that follows or yields."""

    relation: Relation
    service: ServiceName
    role: Role = Role.ANY
    required: bool = True
    for_primary: bool = False  # in a clone: applies to the primary role instead of the copies
    local: bool = False  # for AFTER a clone: only the copy on the same node counts
    mode: OrderMode = OrderMode.HARD  # for AFTER


class Comparison(StrEnum):
    """How a rule tests a node attribute. HIGHEST and LOWEST rank nodes, so they are only preferences."""

    EQUALS = "equals"
    NOT_EQUALS = "not_equals"
    MIN = "min"
    MAX = "max"
    DEFINED = "defined"
    UNDEFINED = "undefined"
    HIGHEST = "highest"
    LOWEST = "lowest"


class AttributeRule(Struct, frozen=True, tag=True, kw_only=True, gc=False):
    """One <require> or <prefer>."""

    attribute: str
    comparison: Comparison
    value: str = ""
    required: bool = True
    for_primary: bool = False


class OnFail(StrEnum):
    """What replaces the recovery policy when a service fails."""

    RECOVER = "recover"  # nothing: the recovery policy applies
    FENCE = "fence"
    BLOCK = "block"


class NodeCheck(Struct, frozen=True, kw_only=True, gc=False):
    """One <healthcheck>: a test that every node runs to set one of its attributes."""

    attribute: str
    kind: str  # ping, link or script
    target: str  # the hosts, the interface or the command
    interval_s: int = 2
    timeout_s: int = 2
    damping_s: int = 5
    rise: int | None = None  # how many consecutive results raise the value; None is like 1
    fall: int | None = None  # likewise to lower it
