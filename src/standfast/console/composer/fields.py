"""Form fields for cluster.conf attributes, and validation of submitted values.

Pure.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.refusals import check_xml_characters
from standfast.conf.redact import HIDDEN, is_secret, redact_value
from standfast.conf.spelling import did_you_mean
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.grammar import AttributeSchema, AttributeType
from standfast.conf.syntax.values import read_flag, read_integer
from standfast.console.composer.labels import make_label
from standfast.errors import ConfError

Choice = tuple[str, str]
"""A value and its label."""

FLAG: tuple[Choice, ...] = (("1", "yes"), ("0", "no"))


_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_WIDE = frozenset(
    {
        "command",
        *("get_command", "set_command", "targets"),
        "description",
        "program",
        "environment",
        "run_opts",
        "script",
        "status_program",
        "migrate_options",
    }
)
_DROPDOWN_CHOICES_MAX = 15  # a longer list of names gets a search


class Control(StrEnum):
    """How a field with choices is displayed."""

    DROPDOWN = "dropdown"
    SEARCH = "search"
    RADIO = "radio"
    CHECKBOXES = "checkboxes"


class FieldMessage(Struct, frozen=True):
    """An error or warning about the named field, or about the whole form if `field` is ""."""

    field: str
    text: str
    is_warning: bool = False


class FormSubmission(Struct, frozen=True, kw_only=True):
    """A submitted form: values and selected checkboxes by field name, domain members and the secrets to remove."""

    values: Mapping[str, str]
    ticks: Mapping[str, Sequence[str]] = {}
    members: Mapping[str, str] = {}
    forgotten: frozenset[str] = frozenset()

    def get(self, name: str) -> str:
        """Return the value of a field, or ""."""
        return self.values.get(name, "")

    def select(self, *names: str) -> dict[str, str]:
        """Return the non-empty values of these fields."""
        return {name: self.values[name] for name in names if self.values.get(name)}


class Field(Struct, frozen=True, kw_only=True):
    """The form field for one attribute.

    A secret has no `value`. If one is stored (`is_kept`), an empty field keeps it.
    """

    name: str
    label: str = ""  # by default, derived from the name
    about: str = ""
    example: str = ""  # a valid value, shown as a placeholder
    value: str = ""
    default: str = ""
    choices: tuple[Choice, ...] = ()
    control: Control = Control.DROPDOWN
    ticked: Sequence[str] = ()  # the value of CHECKBOXES
    rules: tuple[
        str, ...
    ] = ()  # if not empty, it applies only while the field "rule" has one of these values
    is_number: bool = False
    least: int | None = None
    most: int | None = None
    is_required: bool = False
    is_rare: bool = False
    is_secret: bool = False
    is_kept: bool = False
    is_generated: bool = False  # a secret that is random unless one is entered
    effect: str = ""  # when a change takes effect, if that differs from the rest of the form

    @property
    def caption(self) -> str:
        """The label to display."""
        return self.label or make_label(self.name)

    @property
    def is_wide(self) -> bool:
        """Whether the field needs the full width of the form."""
        return (
            self.name in _WIDE or len(self.value) > 40 or self.control in {Control.RADIO, Control.CHECKBOXES}
        )

    @property
    def is_searchable(self) -> bool:
        """Whether the choices are offered by a search instead of a dropdown list."""
        return self.control is Control.SEARCH or len(self.choices) > _DROPDOWN_CHOICES_MAX

    @property
    def usual(self) -> str:
        """The default value, spelled as in the field's choices."""
        return dict(self.choices).get(self.default, self.default)


def build_field_from_rule(name: str, rule: AttributeSchema | None) -> Field:
    """Return the field of an attribute that the grammar knows."""
    if rule is None:
        return Field(name=name)
    choices = FLAG if rule.kind is AttributeType.FLAG else tuple((word, word) for word in rule.words)
    return Field(
        name=name,
        choices=choices,
        is_number=rule.kind is AttributeType.INTEGER,
        least=rule.least,
        most=rule.most,
    )


def populate_fields(fields: Iterable[Field], element: Element | None, kind: str) -> tuple[Field, ...]:
    """Populate the fields from an element (None for a new one), adding fields for unknown attributes.

    An attribute that an existing element lacks is not required: it may be inherited, or set for each node.
    """
    given = dict(element.attributes) if element else {}
    known = {
        field.name: replace(field, is_required=False) if element and not given.get(field.name) else field
        for field in fields
    }
    for name in given:
        known.setdefault(name, Field(name=name, about="Another setting; kept as written"))
    return tuple(_populate_field(field, given.get(name, ""), kind) for name, field in known.items())


def apply_submission_to_fields(fields: Iterable[Field], typed: FormSubmission) -> tuple[Field, ...]:
    """Return the fields with the submitted values. Secrets must be entered again."""
    return tuple(
        field
        if field.is_secret
        else replace(
            field, value=typed.values.get(field.name, field.value), ticked=typed.ticks.get(field.name, ())
        )
        for field in fields
    )


def select_changed_values(fields: Iterable[Field], values: Mapping[str, str]) -> dict[str, str]:
    """Omit the values that the form already showed. It shows "true" as 1, and writing that would restart a resource."""
    shown = {field.name: field.value for field in fields}
    return {name: value for name, value in values.items() if value != shown.get(name)}


def validate_names(names: Iterable[str]) -> Iterator[FieldMessage]:
    """Yield a message for each name that an element or attribute cannot have."""
    for name in names:
        if not _NAME.fullmatch(name):
            yield FieldMessage(
                "", f'"{name}" is not a valid name in cluster.conf; use letters, digits, _ and -'
            )


def trim_submission(fields: Iterable[Field], typed: FormSubmission) -> FormSubmission:
    """Keep only the values of `fields`, and strip surrounding whitespace from all but secrets."""
    values = {
        field.name: typed.get(field.name) if field.is_secret else typed.get(field.name).strip()
        for field in fields
        if field.name in typed.values
    }
    return replace(typed, values=values)


def validate_fields(fields: Iterable[Field], typed: FormSubmission) -> Iterator[FieldMessage]:
    """Yield a message for each invalid value. Values already in the file are accepted."""
    for field in fields:
        if text := _find_error(field, typed):
            yield FieldMessage(field.name, text)


def _find_error(field: Field, typed: FormSubmission) -> str:
    value, label = typed.get(field.name), field.caption
    if field.control is Control.CHECKBOXES:
        ticked = set(typed.ticks.get(field.name, ()))
        if gone := ticked - dict(field.choices).keys():
            return f'"{min(gone)}" no longer exists; reload the page'
        return f"{label}: select at least one" if field.is_required and not ticked else ""
    if not value.strip(BLANKS):
        return f"{label} is required" if field.is_required and not field.is_kept else ""
    if value == field.value:
        return ""
    if HIDDEN in value and HIDDEN in field.value:
        return f"{label} was changed and still contains {HIDDEN}; type the password again"
    try:
        check_xml_characters(value, label)
    except ConfError as failure:
        return str(failure)
    if (field.choices or field.is_searchable) and not _is_choice(field, value):
        names = [choice for choice, _ in field.choices]
        hint = did_you_mean(value, names) if field.is_searchable else f"; choose one of {', '.join(names)}"
        return f'{label} cannot be "{value}"{hint or "; choose one from the list"}'
    if field.is_number and not _is_number(field, value):
        return f'{label} cannot be "{value}"; enter an integer{_describe_range(field)}'
    return ""


def _populate_field(field: Field, value: str, kind: str) -> Field:
    secret = is_secret(field.name, kind)
    choices = field.choices
    if choices and value and not any(choice == value for choice, _ in choices):
        flag = read_flag(value) if choices == FLAG else None
        if flag is None:
            choices = (*choices, (value, value))
        else:
            value = str(int(flag))
    return replace(
        field,
        value="" if secret else redact_value(value),
        choices=choices,
        is_secret=secret,
        is_kept=secret and bool(value),
    )


def _is_choice(field: Field, value: str) -> bool:
    return any(choice == value for choice, _ in field.choices)


def _is_number(field: Field, value: str) -> bool:
    number = read_integer(value)
    return (
        number is not None
        and (field.least is None or number >= field.least)
        and (field.most is None or number <= field.most)
    )


def _describe_range(field: Field) -> str:
    match (field.least, field.most):
        case (None, None):
            return ""
        case (least, None):
            return f" of {least} or more"
        case (least, most):
            return f" from {least or 0} to {most}"
