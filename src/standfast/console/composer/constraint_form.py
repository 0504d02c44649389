"""The form that adds or edits a constraint of any kind. It makes the same edit as `standfast constraint add`.

Pure.
"""

from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from standfast.conf.edit.constraint_edits import SERVICE_KINDS, ConstraintSpec
from standfast.conf.edit.named_edits import update_element
from standfast.conf.edit.service_edits import list_services
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.grammar import SHAPES
from standfast.conf.syntax.values import read_flag
from standfast.console.composer.constraint_list import (
    DEPEND,
    ConstraintRow,
    delete_constraint,
    find_constraint,
    insert_constraint,
)
from standfast.console.composer.element_help import POLICY_ELEMENTS
from standfast.console.composer.fields import (
    FLAG,
    Control,
    Field,
    FieldMessage,
    FormSubmission,
    build_field_from_rule,
)
from standfast.console.composer.guided_form import GuidedForm, build_nodes_field

KEY = "constraint"
_BY_ATTRIBUTE = "-attribute"  # suffix of the rules that select nodes by an attribute instead of by name
_ATTRIBUTE_RULES = (f"prefer{_BY_ATTRIBUTE}", f"require{_BY_ATTRIBUTE}")
_ELEMENT_RULES = (*SERVICE_KINDS, *_ATTRIBUTE_RULES)  # those that are stored as an element of the service
_RULES = (
    ("colocate", "Run on the same node as another service"),
    ("separate", "Run on a different node than another service"),
    ("after", "Start after another service, and stop before it"),
    ("prefer", "Prefer a node"),
    ("require", "Run only on certain nodes"),
    (_ATTRIBUTE_RULES[0], "Prefer nodes by an attribute"),
    (_ATTRIBUTE_RULES[1], "Run only on nodes with an attribute"),
)
_SETTINGS = {
    "required": "Strength",
    "role": "Role of the other service",
    "attribute": "Node attribute",
    "equals": "Equals",
    "not_equals": "Does not equal",
    "min": "Minimum",
    "max": "Maximum",
    "defined": "Is defined",
    "rank": "Rank",
    "mode": "Mode",
    "local": "Same node only",
    "for": "Applies to",
}
"""The attributes of the rule elements, with their labels."""


def build_constraint_form(document: Document, key: str) -> GuidedForm:
    """Return the form for the constraint with this key, or for a new one if it is ""; raises EditConflictError."""
    row = find_constraint(document, key) if key else None
    return GuidedForm(
        key=KEY,
        title="Edit a constraint" if row else "Add a constraint",
        about="Controls where a service runs, or when it starts",
        subject=key,
        verb="Save" if row else "Add",
        step="{rule} constraint of {service} changed" if row else "{rule} constraint added to {service}",
        build_fields=partial(_build_fields, row),
        validate=_validate_constraint,
        apply=partial(_apply_constraint, row),
    )


def _build_fields(row: ConstraintRow | None, document: Document) -> tuple[Field, ...]:
    services = tuple((name, name) for name in list_services(document))
    service = Field(name="service", control=Control.SEARCH, choices=services, is_required=True)
    nodes = build_nodes_field(document, "Replaces the service's current list of allowed nodes")
    fields = (
        replace(service, about="The service that follows, yields or waits"),
        Field(name="rule", control=Control.RADIO, choices=_RULES, value="colocate", is_required=True),
        replace(service, name="other", label="Other service", rules=SERVICE_KINDS),
        Field(
            name="node",
            label="Preferred node",
            about="Replaces the current preference; the review shows whether the service moves",
            control=Control.RADIO,
            choices=nodes.choices,
            is_required=True,
            rules=("prefer",),
        ),
        replace(nodes, label="Allowed nodes", ticked=(), rules=("require",)),
        *map(_build_setting_field, _SETTINGS),
    )
    return tuple(_fill_field(field, row.spec) for field in fields) if row else fields


def _list_settings(rule: str) -> list[str]:
    """Return the names of the settings that a rule has."""
    known = POLICY_ELEMENTS[f"service/{rule.removesuffix(_BY_ATTRIBUTE)}"].attributes
    return [name for name in _SETTINGS if name in known and rule in _ELEMENT_RULES]


def _build_setting_field(name: str) -> Field:
    rules = tuple(rule for rule in _ELEMENT_RULES if name in _list_settings(rule))
    element = f"service/{rules[0].removesuffix(_BY_ATTRIBUTE)}"
    about, default = POLICY_ELEMENTS[element].attributes[name]
    field = replace(
        build_field_from_rule(name, SHAPES[element].attributes[name]),
        label=_SETTINGS[name],
        about=about,
        default=default,
        rules=rules,
        is_required=name == "attribute",
        is_rare=name in {"mode", "local", "for"},
    )
    if name == "required":
        return replace(field, about="", choices=(("1", "requirement"), ("0", "preference")))
    return field


def _fill_field(field: Field, spec: ConstraintSpec) -> Field:
    """Return a field with the value that an existing constraint has."""
    target = spec.targets[0] if spec.targets else ""
    values = {"service": spec.service, "rule": _get_rule(spec), **spec.settings}
    value = (values | {"node" if spec.is_for_nodes else "other": target}).get(field.name, "")
    if dict(field.choices).keys() == dict(FLAG).keys() and (flag := read_flag(value)) is not None:
        value = str(int(flag))
    return replace(field, value=value, ticked=spec.targets if spec.is_for_nodes else ())


def _get_rule(spec: ConstraintSpec) -> str:
    return spec.kind if spec.is_for_nodes or spec.kind in SERVICE_KINDS else spec.kind + _BY_ATTRIBUTE


def _validate_constraint(_: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    if typed.get("rule") in SERVICE_KINDS and typed.get("other") == typed.get("service") != "":
        yield FieldMessage("other", "Choose two different services")


def _read_constraint(typed: FormSubmission) -> ConstraintSpec:
    service, rule = typed.get("service"), typed.get("rule")
    if rule in _ELEMENT_RULES:
        targets = (typed.get("other"),) if rule in SERVICE_KINDS else ()
        return ConstraintSpec(
            service, rule.removesuffix(_BY_ATTRIBUTE), targets, typed.select(*_list_settings(rule))
        )
    nodes = (typed.get("node"),) if rule == "prefer" else tuple(typed.ticks.get("nodes", ()))
    return ConstraintSpec(service, rule, nodes)


def _apply_constraint(row: ConstraintRow | None, document: Document, typed: FormSubmission) -> Document:
    """Add the submitted constraint in place of `row`, which keeps its position and storage where possible."""
    spec = _read_constraint(typed)
    if row is None:
        return insert_constraint(document, spec)
    if spec == row.spec:
        return document
    is_same_rule = (spec.service, _get_rule(spec)) == (row.spec.service, _get_rule(row.spec))
    if not is_same_rule or row.part == DEPEND:
        return insert_constraint(delete_constraint(document, row), spec)
    if spec.is_for_nodes:
        fallbacks = (
            row.spec.targets[1:] if spec.kind == "prefer" else ()
        )  # the form shows only the first choice
        return insert_constraint(document, replace(spec, targets=(*spec.targets, *fallbacks)))
    values = dict.fromkeys(_list_settings(_get_rule(spec)), "") | spec.settings
    return update_element(
        document, row.place, values | {"service": typed.get("other")} if spec.targets else values
    )
