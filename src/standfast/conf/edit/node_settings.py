"""Changes the settings of a node, and the health checks that every node runs."""

from collections.abc import Iterable
from typing import Literal, get_args

from standfast.conf.edit import named_edits as named
from standfast.conf.edit.constraint_edits import ConstraintSpec, add_constraint
from standfast.conf.edit.element_edits import remove_element
from standfast.conf.edit.element_paths import LocatedElement, get_display_name
from standfast.conf.edit.named_edits import MissingElementError, Settings
from standfast.conf.edit.nested_settings import Step, remove_nested, set_nested_attribute
from standfast.conf.edit.refusals import check_name, make_edit_error
from standfast.conf.edit.service_edits import list_services, require_service
from standfast.conf.policy_build import CHECK_KINDS
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.grammar import SHAPES

CheckConstraint = Literal["require", "prefer"]
"""If a check fails on all nodes, a service that requires it stops, and one that prefers it keeps running."""

_NODE_KEYS = tuple(SHAPES["clusternodes/clusternode"].attributes)
_CHECKS = ("rm", "healthchecks", "healthcheck")


def set_node(document: Document, name: str, settings: Settings) -> Document:
    """Change a node's own settings, its static attributes (`attribute.NAME`) and its capacity (`capacity.NAME`)."""
    place, own = named.require_node(document, name).place, {}
    for key, value in settings.items():
        prefix, _, rest = key.partition(".")
        if rest and prefix == "attribute":
            document = set_nested_attribute(document, place, (Step(prefix, {"name": rest}),), "value", value)
        elif rest and prefix == "capacity":
            document = set_nested_attribute(document, place, (Step(prefix),), rest, value)
        elif key in _NODE_KEYS:
            own[key] = value
        else:
            raise MissingElementError(
                "node setting",
                key,
                (*_NODE_KEYS, f"attribute.{rest or 'NAME'}", f"capacity.{rest or 'NAME'}"),
            )
    return named.update_element(document, place, own)


def list_health_checks(document: Document) -> list[LocatedElement]:
    """Return the <healthcheck> elements."""
    return named.list_located(document, "", *_CHECKS)


def add_health_check(document: Document, attribute: str, settings: Settings) -> Document:
    """Add a check that sets a node attribute."""
    check_name(attribute, "attribute")
    if existing := named.find_named(list_health_checks(document), attribute):
        edited = set_health_check(document, attribute, settings)
        return named.require_no_difference(document, edited, existing.element, "node healthcheck set")
    _refuse_attribute_setting(settings)
    return named.append_element(document, "", _CHECKS, {"attribute": attribute, **settings})[0]


def set_health_check(document: Document, attribute: str, settings: Settings) -> Document:
    """Change a check. A new test (ping, link or script) replaces the previous one."""
    check = named.require_named(list_health_checks(document), "health check", attribute)
    _refuse_attribute_setting(settings)
    replaced = dict.fromkeys(CHECK_KINDS, "") if any(map(settings.get, CHECK_KINDS)) else {}
    return named.update_element(document, check.place, {**replaced, **settings})


def attach_health_check(document: Document, attribute: str, service: str, kind: CheckConstraint) -> Document:
    """Keep a service on the nodes that pass a check. A preference replaces a requirement, which would override it."""
    document = add_constraint(document, ConstraintSpec(service, kind, settings=_build_test(attribute)))
    if kind == "require":
        return document
    return _remove_tests(document, _locate_service(document, service), "require", attribute)


def detach_health_check(
    document: Document, attribute: str, kept: Iterable[tuple[str, CheckConstraint]] = ()
) -> Document:
    """Remove the constraints that `attach_health_check` has added, except for these services and kinds."""
    kept_places = {(_locate_service(document, service), kind) for service, kind in kept}
    for service in list_services(document).values():
        for kind in get_args(CheckConstraint):
            if (service.place, kind) not in kept_places:
                document = _remove_tests(document, service.place, kind, attribute)
    return document


def remove_health_check(document: Document, attribute: str) -> Document:
    """Remove a check, and the constraints that `attach_health_check` has added for it."""
    named.require_named(list_health_checks(document), "health check", attribute)
    document = detach_health_check(document, attribute)
    return remove_nested(
        document, "", (*map(Step, _CHECKS[:-1]), Step(_CHECKS[-1], {"attribute": attribute}))
    )


def list_attribute_users(document: Document, attribute: str) -> list[str]:
    """Return the services that require or prefer a node attribute."""
    return [
        name
        for name, service in list_services(document).items()
        if attribute in map(get_display_name, service.element.elements("require", "prefer"))
    ]


def _locate_service(document: Document, service: str) -> str:
    return require_service(document, service.removeprefix("primary:")).place


def _build_test(attribute: str) -> dict[str, str]:
    return {"attribute": attribute, "min": "1"}


def _remove_tests(document: Document, service_place: str, kind: str, attribute: str) -> Document:
    """Remove a service's constraints of one kind that test only whether the check passes."""
    for rule in reversed(named.list_located(document, service_place, kind)):
        if {key: value for key, value in rule.element.attributes if key != "for"} == _build_test(attribute):
            document = remove_element(document, rule.place)
    return document


def _refuse_attribute_setting(settings: Settings) -> None:
    if "attribute" in settings:
        raise make_edit_error("give the attribute only as the first argument")
