"""The constraints and failover domains of a configuration, as the Constraints page lists them.

Pure.
"""

from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.edit.constraint_edits import KINDS, ConstraintSpec, add_constraint, remove_constraint
from standfast.conf.edit.domain_edits import (
    list_domains,
    make_private_domain_name,
    read_location,
    remove_unused_private_domain,
)
from standfast.conf.edit.element_edits import remove_element
from standfast.conf.edit.element_paths import (
    EditConflictError,
    LocatedElement,
    get_display_name,
    iter_located_children,
    locate_element,
)
from standfast.conf.edit.named_edits import find_named, update_element
from standfast.conf.edit.resource_edits import find_definition
from standfast.conf.edit.service_edits import list_services, require_service
from standfast.conf.service_attributes import parse_dependency
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.values import read_flag

DEPEND = "depend"
_REPLACES = "replaces"  # on a private failover domain: the shared one that its service has left
_VERBS = {"colocate": "runs with", "separate": "runs apart from", "after": "starts after"}
_COMPARISONS = {"equals": "=", "not_equals": "!=", "min": ">=", "max": "<="}


class ConstraintRow(Struct, frozen=True, kw_only=True):
    """One constraint, stored in the element at `place`.

    `part` is "" if that element is the rule. If it is the service, `part` is DEPEND for its attribute of that name, or
    "prefer" or "require" for the nodes of its private failover domain.
    """

    spec: ConstraintSpec
    place: str
    part: str = ""

    @property
    def key(self) -> str:
        """The identifier in URLs and forms."""
        return f"{self.place}#{self.part}" if self.part else self.place

    @property
    def text(self) -> str:
        """The rule without its subject, such as "runs with the primary of db"."""
        spec, settings = self.spec, self.spec.settings
        subject = "primary " if settings.get("for") == "primary" else ""
        if spec.kind in _VERBS:
            strength = "preferably " if read_flag(settings.get("required", "1")) is False else ""
            role = settings.get("role", "any")
            article = (
                "the local" if read_flag(settings.get("local", "0")) else "the" if role == "primary" else "a"
            )
            copy = "" if (article, role) == ("a", "any") else f"{article} {role.replace('any', 'copy')} of "
            mode = "" if settings.get("mode", "hard") == "hard" else f" ({settings['mode']})"
            return f"{subject}{strength}{_VERBS[spec.kind]} {copy}{' '.join(spec.targets)}{mode}"
        if spec.is_for_nodes:
            return f"{'prefers' if spec.kind == 'prefer' else 'runs only on'} {', '.join(spec.targets)}"
        tests = [f"{sign} {settings[name]}" for name, sign in _COMPARISONS.items() if name in settings]
        if "defined" in settings:
            tests.append("to be defined" if read_flag(settings["defined"]) else "to be undefined")
        if "rank" in settings:
            tests.append(f"to be {settings['rank']}")
        return f"{subject}{spec.kind}s {settings['attribute']} {' and '.join(tests)}".rstrip()


class DomainRow(Struct, frozen=True, kw_only=True):
    """A failover domain: its flags that are set, its nodes with their priorities, and the services that use it."""

    place: str
    name: str
    flags: tuple[str, ...]
    members: tuple[str, ...]
    services: tuple[str, ...]


def list_constraints(document: Document) -> list[ConstraintRow]:
    """Return the constraints in file order. Failover domains count only if they are private to a service."""
    users = _map_domain_users(document)
    return [
        row
        for name, service in list_services(document).items()
        for row in _iter_service_constraints(document, name, service, users)
    ]


def find_constraint(document: Document, key: str) -> ConstraintRow:
    """Return the constraint with this key; raises EditConflictError."""
    for row in list_constraints(document):
        if row.key == key:
            return row
    raise EditConflictError("the constraint no longer exists; reload the page", code="part-gone")


def insert_constraint(document: Document, spec: ConstraintSpec) -> Document:
    """Add a constraint. If that takes its service out of a shared failover domain, record the domain."""
    edited = add_constraint(document, spec)
    if not spec.is_for_nodes:
        return edited
    old, new = _find_domain(document, spec.service), _find_domain(edited, spec.service)
    if old is None or new is None or old.place == new.place:
        return edited
    return update_element(edited, new.place, {_REPLACES: get_display_name(old.element)})


def delete_constraint(document: Document, row: ConstraintRow) -> Document:
    """Remove exactly one constraint. A service that has no node constraint of its own left rejoins its former domain."""
    if row.part == DEPEND:
        return update_element(document, row.place, {"depend": "", "depend_mode": ""})
    if not row.part:
        return remove_element(document, row.place)
    return _rejoin_former_domain(document, row) or remove_constraint(document, row.spec)


def _find_domain(document: Document, service: str) -> LocatedElement | None:
    definition = find_definition(document, require_service(document, service))
    return find_named(list_domains(document), definition.element.get("domain") or "")


def _rejoin_former_domain(document: Document, row: ConstraintRow) -> Document | None:
    """Undo the node constraint that took a service out of a shared domain. Return None if it has more to keep."""
    private = _find_domain(document, row.spec.service)
    former = private and find_named(list_domains(document), private.element.get(_REPLACES) or "")
    if former is None:
        return None
    edited = update_element(document, row.place, {"domain": get_display_name(former.element)})
    service = locate_element(document, row.place).element
    own, shared = (
        read_location(document, service),
        read_location(edited, locate_element(edited, row.place).element),
    )
    if row.part == "prefer":
        is_undone = own.required == shared.required and own.preferred != shared.preferred
    else:  # required nodes also narrow the preference
        inherited = {node: rank for node, rank in shared.preferred.items() if node in own.required}
        is_undone = own.preferred == inherited and own.required != shared.required
    return remove_unused_private_domain(edited, service) if is_undone else None


def list_domain_rows(document: Document) -> list[DomainRow]:
    """Return all failover domains."""
    users = _map_domain_users(document)
    return [
        DomainRow(
            place=found.place,
            name=get_display_name(found.element),
            flags=tuple(
                flag
                for flag in ("ordered", "restricted", "nofailback")
                if read_flag(found.element.get(flag) or "")
            ),
            members=tuple(
                f"{get_display_name(node)} ({priority})"
                if (priority := node.get("priority"))
                else get_display_name(node)
                for node in found.element.elements("failoverdomainnode")
            ),
            services=tuple(users.get(get_display_name(found.element), ())),
        )
        for found in list_domains(document)
    ]


def _map_domain_users(document: Document) -> dict[str, list[str]]:
    users: dict[str, list[str]] = {}
    for name, service in list_services(document).items():
        users.setdefault(find_definition(document, service).element.get("domain") or "", []).append(name)
    return users


def _iter_service_constraints(
    document: Document, name: str, service: LocatedElement, domain_users: dict[str, list[str]]
) -> Iterator[ConstraintRow]:
    definition = find_definition(document, service)
    element, place = definition.element, definition.place
    if domain_users.get(make_private_domain_name(element)) == [name]:
        location = read_location(document, element)
        preferred = tuple(sorted(location.preferred, key=location.preferred.__getitem__))
        for kind, nodes in (("require", location.required), ("prefer", preferred)):
            if nodes:
                yield ConstraintRow(spec=ConstraintSpec(name, kind, nodes), place=place, part=kind)
    if needed := parse_dependency(element.get(DEPEND) or ""):
        mode = {"mode": written} if (written := element.get("depend_mode")) else {}
        spec = ConstraintSpec(name, "after", (needed.removeprefix("service:"),), mode)
        yield ConstraintRow(spec=spec, place=place, part=DEPEND)
    for rule in iter_located_children(service.element, service.place):
        if rule.element.name in KINDS:
            settings = dict(rule.element.attributes)
            targets = (settings.pop("service").removeprefix("service:"),) if "service" in settings else ()
            yield ConstraintRow(
                spec=ConstraintSpec(name, rule.element.name, targets, settings), place=rule.place
            )
