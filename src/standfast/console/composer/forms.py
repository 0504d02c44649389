"""Selects the form for each element of cluster.conf and applies submitted forms to the file.

Pure.
"""

from collections.abc import Iterator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.address_edits import redirect_endpoints
from standfast.conf.edit.element_edits import add_element, set_attributes
from standfast.conf.edit.element_paths import get_display_name, iter_located_children, locate_element
from standfast.conf.edit.fence_edits import add_unfencing
from standfast.conf.edit.named_edits import list_located
from standfast.conf.edit.resource_edits import set_resource
from standfast.conf.edit.service_edits import rename_dependents
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.service_elements import CLONE, GROUPS, RULE_ELEMENTS
from standfast.console.composer.domains import (
    KIND as DOMAIN,
)
from standfast.console.composer.domains import (
    MEMBERS,
    SERVICES,
    DomainMemberChoice,
    assign_services,
    build_domain_form,
    build_services_field,
    has_different_priorities,
    list_member_choices,
    read_submitted_members,
    set_members,
    validate_members,
)
from standfast.console.composer.fence_forms import (
    build_fence_instance_form,
    find_fence_device,
    requires_unfencing,
)
from standfast.console.composer.fields import (
    Field,
    FieldMessage,
    FormSubmission,
    apply_submission_to_fields,
    select_changed_values,
    validate_fields,
    validate_names,
)
from standfast.console.composer.object_lists import OBJECT_LISTS, describe_object, refuse_used_health_check
from standfast.console.composer.other_parts import build_element_form, explain_element
from standfast.console.composer.resource_forms import (
    CHECK_INTERVAL,
    build_reference_form,
    build_resource_form,
)
from standfast.console.composer.settings import Section, build_settings_form, find_section, set_settings
from standfast.quantities import parse_whole_seconds
from standfast.resources.agent import AgentMetadata
from standfast.resources.builtin import BUILTIN_AGENTS, NON_OVERRIDABLE_AGENTS

SETTINGS = "settings"
_IN_TREE = ("rm:/service:", "rm:/vm:", "rm:/clone:", "rm:/resources:")
_SECTIONS = {
    **dict.fromkeys((*GROUPS, CLONE), ("rm",)),
    DOMAIN: ("rm", "failoverdomains"),
    "fencedevice": ("fencedevices",),
    "method": ("fence",),
}
"""The sections that hold each kind of new element."""


class FormTarget(Struct, frozen=True, kw_only=True):
    """The target of a form: an existing element, or a new element of some kind within a parent.

    `ref` is the shared resource, or the fence device, that a new part uses. `section` is where it is added instead of the
    usual place: "resources" for a shared resource, "unfence" for a device; SETTINGS: the form is of all settings of a kind.
    """

    place: str = ""
    kind: str = ""
    into: str = ""
    agent: str = ""
    ref: str = ""
    section: str = ""


class Form(Struct, frozen=True, kw_only=True):
    """A form; `members` are those of a failover domain."""

    subject: FormTarget
    title: str
    about: str
    fields: tuple[Field, ...]
    members: tuple[DomainMemberChoice, ...] = ()


class AgentMetadataQuery(Struct, frozen=True):
    """A query for an agent's metadata, to be run on a node."""

    agent: str
    is_fencing: bool


def resolve_form_target(document: Document, subject: FormTarget) -> FormTarget:
    """Return the subject with the kind, the section and the agent that the file has; raises ConflictError."""
    if subject.place:
        found = locate_element(document, subject.place)
        section = found.parent.name if found.parent.name in {"resources", "unfence"} else ""
        element = found.element
        subject = replace(subject, kind=element.name, section=section)
        ref = element.get("name" if element.name == "device" else "ref") or ""
        subject = replace(subject, ref=ref)
    if subject.kind == "device":
        shared = find_fence_device(document, subject.ref)
        subject = replace(subject, agent=(shared.get("agent") or "") if shared else "")
    return subject


def build_metadata_query(subject: FormTarget) -> AgentMetadataQuery | None:
    """Return the agent metadata query that a form requires, or None."""
    if subject.kind == "device":
        return AgentMetadataQuery(subject.agent, True) if subject.agent else None
    if (
        subject.kind in {DOMAIN, "method", "action", CLONE, *RULE_ELEMENTS}
        or subject.section == SETTINGS
        or subject.ref
    ):
        return None
    is_resource = subject.section == "resources" or (subject.place or subject.into).startswith(_IN_TREE)
    return (
        AgentMetadataQuery(subject.kind, False)
        if is_resource and subject.kind.lower() not in NON_OVERRIDABLE_AGENTS
        else None
    )


def build_form(document: Document, subject: FormTarget, said: AgentMetadata | None) -> Form:
    """Build the form for `subject`. `said` is the agent's metadata."""
    element = locate_element(document, subject.place).element if subject.place else None
    around = (
        locate_element(document, subject.place).parent
        if element
        else locate_element(document, subject.into).element
    ).name
    if not (element or subject.into or subject.section) and subject.kind in OBJECT_LISTS:
        around = OBJECT_LISTS[subject.kind].path[-1]
    described = describe_object(element or Element(name=subject.kind), subject.place or subject.into)
    title = f"{'Edit' if element else 'Add'} {described}"
    about = said.shortdesc if said else ""
    if (settings := _find_settings_section(document, subject)) is not None:
        fields = build_settings_form(document, settings)
        return Form(
            subject=subject,
            title=settings.title,
            about=f"{settings.about}; a change {settings.effect}",
            fields=fields,
        )
    match subject.kind:
        case "failoverdomain":
            about = "The nodes on which services run, and their priorities"
            return Form(
                subject=subject,
                title=title,
                about=about,
                fields=(*build_domain_form(element), build_services_field(document, element)),
                members=list_member_choices(document, element),
            )
        case "device":
            fields = build_fence_instance_form(
                document, said, subject.ref, element, is_unfencing=subject.section == "unfence"
            )
            fields = _preselect_value(fields, "name", subject.ref)
        case "method":
            name = Field(name="name", about="Name or number of the method", is_required=True)
            value = (element.get("name") or "") if element else _choose_method_name(document, subject.into)
            about = "All devices of a method must succeed; if one fails, the next method is tried"
            fields = (replace(name, value=value),)
        case kind if _is_non_resource(subject, around):
            about = explain_element(kind, around)
            fields = build_element_form(kind, around, element)
        case kind:
            agent = said or BUILTIN_AGENTS.get(kind.lower())
            if subject.ref and element is None:
                fields = _preselect_value(build_reference_form(document, kind), "ref", subject.ref)
            else:
                fields = build_resource_form(
                    document, kind, agent, element, is_shared=subject.section == "resources"
                )
            about = agent.shortdesc if agent else ""
    return Form(subject=subject, title=title, about=about, fields=fields)


def refill_form(form: Form, typed: FormSubmission) -> Form:
    """Return the form with the submitted values. Secrets must be entered again."""
    return replace(
        form,
        fields=apply_submission_to_fields(form.fields, typed),
        members=read_submitted_members(form.members, typed.members),
    )


def validate_submission(form: Form, typed: FormSubmission) -> Iterator[FieldMessage]:
    """Yield the validation errors of a submitted form."""
    known = {field.name for field in form.fields}
    new = [name for name in typed.values if name not in known]
    yield from validate_names(new if form.subject.place else [form.subject.kind, *new])
    yield from validate_fields(form.fields, typed)
    if (interval := typed.get(CHECK_INTERVAL).strip()) and parse_whole_seconds(interval) is None:
        yield FieldMessage(
            CHECK_INTERVAL, f'Check interval cannot be "{interval}"; enter a duration such as 30 or 5m'
        )
    chosen = read_submitted_members(form.members, typed.members)
    yield from validate_members(chosen, ordered=_add_implied_values(form, typed).get("ordered") == "1")
    if chosen and not form.subject.place and not any(choice.is_in for choice in chosen):
        yield FieldMessage(MEMBERS, "Select at least one node")


def _add_implied_values(form: Form, typed: FormSubmission) -> Mapping[str, str]:
    """Return the submitted values. Different priorities make a failover domain ordered, unless that was declined."""
    if has_different_priorities(read_submitted_members(form.members, typed.members)) and not typed.get(
        "ordered"
    ):
        return {**typed.values, "ordered": "1"}
    return typed.values


def apply_submission(
    document: Document, form: Form, typed: FormSubmission, said: AgentMetadata | None
) -> str:
    """Apply a submitted form and return the new cluster.conf text. `said` is the agent's metadata."""
    subject, values = form.subject, _add_implied_values(form, typed)
    if (settings := _find_settings_section(document, subject)) is not None:
        return set_settings(document, settings, select_changed_values(form.fields, values))
    attributes = {name: value for name, value in values.items() if name != CHECK_INTERVAL}
    if subject.place:
        changed = select_changed_values(form.fields, attributes)
        element = locate_element(document, subject.place).element
        if "attribute" in changed:
            refuse_used_health_check(document, element)
        edited = redirect_endpoints(document, element, changed)
        if subject.kind in GROUPS and changed.get("name"):
            edited = rename_dependents(edited, element, changed["name"])
        edited = set_attributes(edited, subject.place, changed, typed.forgotten)
    else:
        edited = add_element(document, subject.into, _get_section_path(subject), subject.kind, attributes)
    if any(
        field.name == CHECK_INTERVAL and field.value != values.get(field.name, field.value)
        for field in form.fields
    ):
        resource = (
            locate_element(edited, _find_path_after_rename(document, edited, subject.place))
            if subject.place
            else list_located(edited, subject.into, *_get_section_path(subject), subject.kind)[-1]
        )
        edited = set_resource(edited, resource, {CHECK_INTERVAL: values[CHECK_INTERVAL].strip()})
    if form.members:
        place = (
            _find_path_after_rename(document, edited, subject.place)
            if subject.place
            else _find_last_domain_path(edited)
        )
        edited = set_members(edited, place, read_submitted_members(form.members, typed.members))
        return assign_services(edited, typed.get("name"), typed.ticks.get(SERVICES, ())).text
    if (
        subject.kind == "device"
        and not subject.place
        and not subject.section
        and requires_unfencing(subject.agent, said)
    ):
        node = "/".join(subject.into.split("/")[:2])
        return add_unfencing(edited, node, values.get("name") or subject.ref).text
    return edited.text


def _get_section_path(subject: FormTarget) -> tuple[str, ...]:
    """Return the path of the section that holds a new element, relative to its parent."""
    if subject.section == "resources":
        return ("rm", "resources")
    if not subject.into and subject.kind in OBJECT_LISTS:
        return OBJECT_LISTS[subject.kind].path
    return (subject.section,) if subject.section else _SECTIONS.get(subject.kind, ())


def _is_non_resource(subject: FormTarget, around: str) -> bool:
    """Whether an element is neither a service nor a resource."""
    is_group = subject.kind in GROUPS and around in {"rm", "cluster"}
    above = (subject.place or subject.into).split("/")[1:2]
    return subject.kind in {CLONE, *RULE_ELEMENTS} or not (
        is_group or subject.section or (above and above[0].partition(":")[0] in {*GROUPS, CLONE, "resources"})
    )


def _find_settings_section(document: Document, subject: FormTarget) -> Section | None:
    return find_section(document, subject.kind) if subject.section == SETTINGS else None


def _find_path_after_rename(document: Document, now: Document, place: str) -> str:
    """Return the place that an element has after its form was filled in: it may have another name."""
    found = locate_element(document, place)
    number = next(
        n
        for n, element in enumerate(iter_located_children(found.parent, found.parent_path))
        if element.place == place
    )
    parent = locate_element(now, found.parent_path).element
    return tuple(iter_located_children(parent, found.parent_path))[number].place


def _find_last_domain_path(document: Document) -> str:
    """Return the place of the failover domain that was added last."""
    rm = next(child for child in iter_located_children(document.root, "") if child.element.name == "rm")
    section = next(
        child
        for child in iter_located_children(rm.element, rm.place)
        if child.element.name == "failoverdomains"
    )
    return tuple(iter_located_children(section.element, section.place))[-1].place


def _choose_method_name(document: Document, node: str) -> str:
    taken = {
        get_display_name(element)
        for element in locate_element(document, node).element.find_all("fence", "method")
    }
    return next(str(number) for number in range(1, len(taken) + 2) if str(number) not in taken)


def _preselect_value(fields: tuple[Field, ...], name: str, value: str) -> tuple[Field, ...]:
    """Return the fields with a preselected value for the field `name`."""
    return tuple(
        replace(field, value=field.value or value) if field.name == name else field for field in fields
    )
