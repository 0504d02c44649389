"""Parses and validates the submissions of all configuration forms.

A submission with the field "validate" comes from the browser while the user types. It is never saved or audited.
"""

from asyncio import to_thread
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace
from starlette.responses import Response

from standfast.conf.checks.findings import Finding, Level
from standfast.conf.checks.update import REFUSED_IN_EDITS
from standfast.console.composer.domains import MEMBER, PRIORITY
from standfast.console.composer.field_findings import FindingLocator
from standfast.console.composer.fields import Field, FieldMessage, FormSubmission
from standfast.console.composer.validation import find_new_findings
from standfast.console.config.drafts import Draft, parse_draft_text
from standfast.console.config.node_checks import NodeChecker
from standfast.console.http_errors import RequestError
from standfast.console.pages.editor.editing import is_offline, review_url, set_audit_action
from standfast.console.web.request_context import RequestContext
from standfast.errors import ConfError

_VALUE, _TICK, _FORGET = "a:", "tick:", "forget:"  # prefixes of the names of inputs
_UNUSABLE_ADDRESS = "I109"  # no further edit of the draft could make it valid
_PLACEHOLDER_NAME = "not-named-yet"  # an example name could be in use


class EditResult(Struct, frozen=True, kw_only=True):
    """The draft's text after an edit, with the errors and warnings about the form."""

    text: str
    messages: tuple[FieldMessage, ...]
    may_save: bool


def parse_submission(fields: Mapping[str, str]) -> FormSubmission:
    """Parse a submitted form, including its custom attribute."""
    custom = fields.get("more-name", "").strip()
    values = {key.removeprefix(_VALUE): value for key, value in fields.items() if key.startswith(_VALUE)}
    ticks: dict[str, list[str]] = {}
    for key in fields:
        if key.startswith(_TICK):
            name, _, choice = key.removeprefix(_TICK).partition(":")
            ticks.setdefault(name, []).append(choice)
    return FormSubmission(
        values=values | ({custom: fields.get("more-value", "")} if custom else {}),
        ticks=ticks,
        members={name: value for name, value in fields.items() if name.startswith((MEMBER, PRIORITY))},
        forgotten=frozenset(name.removeprefix(_FORGET) for name in fields if name.startswith(_FORGET)),
    )


async def try_edit(
    visit: RequestContext,
    draft: Draft,
    fields: Sequence[Field],
    typed: FormSubmission,
    *,
    errors: Sequence[FieldMessage],
    edit: Callable[[FormSubmission], str],
) -> EditResult:
    """Make a form's edit without saving it, and validate the result. `errors` are those of the fields themselves.

    Invalid fields are replaced by their examples, so that the other fields are checked in an incomplete form too.
    """
    is_validation = "validate" in await visit.read_form()
    invalid = {error.field for error in errors}
    examples = {
        field.name: _PLACEHOLDER_NAME if field.name == "name" else field.example
        for field in fields
        if field.name in invalid and field.name in typed.values
    }
    text, messages = draft.text, list(errors)
    if all(error.field and error.field not in typed.ticks for error in errors):
        try:
            text = await to_thread(edit, replace(typed, values={**typed.values, **examples}))
            values = {name: value for name, value in typed.values.items() if name not in invalid}
            found = await _validate_text(
                visit, draft, text, values, is_complete=not errors, wants_warnings=is_validation
            )
        except (ConfError, RequestError) as failure:
            found = [FieldMessage("", str(failure))]
        messages += [message for message in found if message.field or not errors]
    is_valid = all(message.is_warning for message in messages)
    visit.is_audited = not is_validation
    if not is_valid:
        set_audit_action(visit, "form submitted with errors")
        visit.audit_outcome = "request-unfit"
    return EditResult(text=text, messages=tuple(messages), may_save=is_valid and not is_validation)


async def redirect_after_edit(visit: RequestContext, url: str) -> Response:
    """Redirect to the review if the user asked for it, otherwise to `url`."""
    return visit.redirect(review_url(visit) if "review" in await visit.read_form() else url)


async def _validate_text(
    visit: RequestContext,
    draft: Draft,
    text: str,
    values: Mapping[str, str],
    *,
    is_complete: bool,
    wants_warnings: bool,
) -> list[FieldMessage]:
    """Validate the edited text here, and on a node if that can add anything: only a node knows its addresses."""
    old, new = draft.document, parse_draft_text(text)
    locator = await to_thread(FindingLocator, old, new, values)
    findings = [
        replace(finding, level=Level.ERROR) if finding.code == _UNUSABLE_ADDRESS else finding
        for finding in await to_thread(find_new_findings, old, new)
    ]
    messages = list(locator.locate_findings(findings, may_guess=is_complete))
    if not is_offline(visit) and (wants_warnings or locator.changes_virtual_ip):
        known = {finding.text for finding in findings}
        added = [finding for finding in await _check_on_node(visit, text) if finding.text not in known]
        messages += [message for message in locator.locate_findings(added, may_guess=True) if message.field]
    return messages


async def _check_on_node(visit: RequestContext, text: str) -> list[Finding]:
    """Return a node's findings. They are only warnings here, since a missing program can still be installed."""
    return [
        replace(finding, level=Level.ERROR) if finding.code in REFUSED_IN_EDITS else finding
        for finding in await NodeChecker(
            visit.console.commands, visit.cluster, visit.requester
        ).list_findings(text)
    ]
