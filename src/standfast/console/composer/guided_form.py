"""The definition of a guided form, which does a whole job in one edit, and the fields that several such forms share.

Pure.
"""

from collections.abc import Callable, Iterable

from msgspec import Struct

from standfast.conf.edit.element_paths import get_display_name
from standfast.conf.edit.named_edits import list_nodes
from standfast.conf.syntax.document import Document
from standfast.console.composer.fields import Control, Field, FieldMessage, FormSubmission


class GuidedForm(Struct, frozen=True, kw_only=True):
    """A form for one job. `requirements` lists what the administrator must prepare on the nodes.

    `validate` adds to the checks of the fields themselves. `step` describes the edit, with field names in braces.
    """

    key: str
    title: str
    about: str
    requirements: tuple[str, ...] = ()
    alternative: tuple[str, str] | None = None  # the label and page of an action that prepares the nodes too
    verb: str = "Add"
    subject: str = ""  # identifies what the form edits or copies
    step: str
    build_fields: Callable[[Document], tuple[Field, ...]]
    validate: Callable[[Document, FormSubmission], Iterable[FieldMessage]]
    apply: Callable[[Document, FormSubmission], Document]
    # Follows `apply` if the cluster supports endpoints.
    add_endpoint: Callable[[Document, FormSubmission], Document] | None = None


def build_nodes_field(document: Document, about: str) -> Field:
    """Return a required field with a checkbox for each node, all selected."""
    names = tuple(get_display_name(node.element) for node in list_nodes(document))
    return Field(
        name="nodes",
        about=about,
        control=Control.CHECKBOXES,
        choices=tuple((name, name) for name in names),
        ticked=names,
        is_required=True,
    )
