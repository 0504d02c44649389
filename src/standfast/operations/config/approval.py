"""Decides whether the review of one plan also covers a later plan for the same change.

Pure.
"""

from collections.abc import Collection, Iterable, Iterator
from enum import IntEnum
from hashlib import sha256

from msgspec import Struct, json

from standfast.conf.instances import get_configured_name
from standfast.conf.syntax.document import Document, Element, walk
from standfast.conf.syntax.service_elements import iter_services_with_clones, service_name
from standfast.ids import ServiceName
from standfast.wire.control.config_plan import IN_TRANSITION, Plan, ServicePlan
from standfast.wire.control.protocol import Answer, ServiceStatus, Status


class _Impact(IntEnum):
    """How much an action interrupts a service."""

    NONE = 0
    PARTIAL = 1
    RESTART = 2
    STOP = 3


_IMPACTS = {
    "start": _Impact.NONE,
    "tell": _Impact.NONE,
    "change": _Impact.PARTIAL,
    "migrate": _Impact.PARTIAL,
    "restart": _Impact.RESTART,
    "relocate": _Impact.RESTART,
}


class ReviewedDraft(Struct, frozen=True):
    """A draft's masked text and its warnings. `repaired` has the failing services that it edits or removes.

    A failing service alternates between running and stopped, and takes its dependents along. So no two plans agree
    about them, and the user who repairs it has accepted its interruption.
    """

    text: str
    warnings: tuple[str, ...]
    repaired: Collection[str]

    def encode_approval(self, plan: Plan) -> str:
        """Return what a user approves by accepting this plan, for a hidden field of the review."""
        return " ".join(self._iter_approved_digests(plan))

    def is_approved(self, approval: str, plan: Plan) -> bool:
        """Whether a plan makes the approved changes, and interrupts no service more than was approved."""
        needed = {
            _compute_digest(step.service, impact)
            for step in plan.services
            if (impact := _get_impact(step))
            and get_configured_name(ServiceName(step.service)) not in self.repaired
        }
        return not plan.refusals and {self._digest_changes(plan), *needed} <= set(approval.split())

    def _iter_approved_digests(self, plan: Plan) -> Iterator[str]:
        yield self._digest_changes(plan)
        for step in plan.services:
            accepted = _Impact.RESTART if step.what == "start" and self.repaired else _get_impact(step)
            yield from (
                _compute_digest(step.service, impact)
                for impact in _Impact
                if _Impact.NONE < impact <= accepted
            )

    def _digest_changes(self, plan: Plan) -> str:
        needs = [need for need in plan.needs if not need.endswith(IN_TRANSITION)]  # that note comes and goes
        return _compute_digest(self.text, self.warnings, plan.old, plan.changes, needs, plan.decisions)


def is_plan_covered(accepted: Plan, later: Plan, old: Document, new: Document, status: Answer) -> bool:
    """Return True if whoever accepted a plan for the change from `old` to `new` has accepted the later one too."""
    rows = status.services or () if isinstance(status, Status) else ()
    reviewed = ReviewedDraft("", (), list_repaired_services(rows, old, new))
    return reviewed.is_approved(reviewed.encode_approval(accepted), later)


def list_repaired_services(rows: Iterable[ServiceStatus], old: Document, new: Document) -> set[str]:
    """Return the failing services that a change edits or removes."""
    failing: set[str] = {get_configured_name(ServiceName(row.name)) for row in rows if row.fail_count}
    return failing and failing.intersection(list_edited_services(new, old))


def list_edited_services(old: Document, new: Document) -> list[str]:
    """Return the services that are new, or whose resources or attributes differ."""
    before = index_service_elements(old)
    return [
        name
        for name, parts in index_service_elements(new).items()
        if [(part.name, part.attributes) for part in parts]
        != [(element.name, element.attributes) for element in before.get(name, ())]
    ]


def index_service_elements(document: Document) -> dict[str, list[Element]]:
    """Return the elements of each service, followed by the shared resources that it refers to."""
    rm = document.root.get_section("rm")
    shared = {
        (element.name, element.get("name") or element.get("address") or element.get("path")): element
        for element in rm.get_section("resources").elements()
    }
    services = {}
    for service, _ in iter_services_with_clones(rm):
        own = walk(service)
        used = [shared[key] for element in own if (key := (element.name, element.get("ref") or "")) in shared]
        services[f"{service.name}:{service_name(service)}"] = own + used
    return services


def _get_impact(step: ServicePlan) -> _Impact:
    return _IMPACTS.get(step.what, _Impact.STOP)


def _compute_digest(*values: object) -> str:
    return sha256(json.encode(values)).hexdigest()[:16]
