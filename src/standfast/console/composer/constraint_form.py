"""The guided form for a constraint. It makes the same edit as `standfast constraint add`.

Pure.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.conf.document import Document
from standfast.conf.edit.constraint_edits import SERVICE_KINDS, ConstraintSpec, add_constraint
from standfast.conf.edit.service_edits import list_services
from standfast.console.composer.fields import Control, Field, FieldMessage, FormSubmission
from standfast.console.composer.guided_form import GuidedForm, build_nodes_field


def _build_fields(document: Document) -> tuple[Field, ...]:
    services = tuple((name, name) for name in list_services(document))
    service = Field(name="service", control=Control.SEARCH, choices=services, is_required=True)
    nodes = build_nodes_field(document, "Replaces the service's current list of allowed nodes")
    return (
        replace(service, about="The service that follows, yields or waits"),
        Field(
            name="rule",
            control=Control.RADIO,
            choices=(
                ("colocate", "Run on the same node as another service"),
                ("separate", "Run on a different node than another service"),
                ("after", "Start after another service, and stop before it"),
                ("prefer", "Prefer a node"),
                ("require", "Run only on certain nodes"),
            ),
            value="colocate",
            is_required=True,
        ),
        replace(service, name="other", label="Other service", rules=SERVICE_KINDS),
        Field(
            name="node",
            label="Preferred node",
            about="Replaces the current preference; a running service does not move",
            control=Control.RADIO,
            choices=nodes.choices,
            is_required=True,
            rules=("prefer",),
        ),
        replace(nodes, label="Allowed nodes", ticked=(), rules=("require",)),
        Field(
            name="required",
            label="Strength",
            choices=(("1", "requirement"), ("0", "preference")),
            default="1",
            rules=SERVICE_KINDS,
        ),
        Field(
            name="role",
            label="Role of the other service",
            about="If it is a clone with primaries",
            choices=(("primary", "primary"), ("secondary", "secondary")),
            default="any",
            rules=SERVICE_KINDS,
        ),
    )


def _validate_constraint(_: Document, typed: FormSubmission) -> Iterator[FieldMessage]:
    if typed.get("rule") in SERVICE_KINDS and typed.get("other") == typed.get("service") != "":
        yield FieldMessage("other", "Choose two different services")


def _add_constraint(document: Document, typed: FormSubmission) -> Document:
    service, rule = typed.get("service"), typed.get("rule")
    if rule in SERVICE_KINDS:
        spec = ConstraintSpec(service, rule, (typed.get("other"),), typed.select("required", "role"))
    else:
        spec = ConstraintSpec(
            service, rule, (typed.get("node"),) if rule == "prefer" else tuple(typed.ticks.get("nodes", ()))
        )
    return add_constraint(document, spec)


CONSTRAINT = GuidedForm(
    key="constraint",
    title="Add a constraint",
    about="Controls where a service runs, or when it starts",
    step="{rule} constraint added to {service}",
    build_fields=_build_fields,
    validate=_validate_constraint,
    apply=_add_constraint,
)
