"""Recovers the fields of a warning that arrives only as text, as all do with protocols 2 and 3. Pure."""

import re
from collections.abc import Iterable

from standfast.wire.control.protocol import Status
from standfast.wire.health import HealthWarning, WarningFields, split_remedy
from standfast.wire.storage import NodeStorage


def parse_warning_text(text: str) -> WarningFields:
    """Return the fields of a text in the layout of `join_remedy`."""
    return WarningFields(*split_remedy(text))


def decode_fields(text: str, fields: WarningFields | None) -> WarningFields:
    """Return the fields that come with a text. An earlier release sends none, so its text is parsed."""
    return parse_warning_text(text) if fields is None else fields


def decode_worry_subjects(status: Status) -> tuple[str, ...]:
    """Return the subject of each line in `Status.worries`. An earlier release sends only "SUBJECT: TEXT"."""
    if status.worry_subjects is not None:
        return status.worry_subjects
    return tuple(line.partition(": ")[0] for line in status.worries)


def decode_warning(warning: HealthWarning, reports: Iterable[NodeStorage] = ()) -> WarningFields:
    """Return the fields of a warning of any release. A storage item is identified only if `reports` has it."""
    if warning.fields is not None:
        return warning.fields
    problem, remedy = split_remedy(warning.text)
    if found := re.match(r"link ([0-7]) to (.+?) is down", warning.text):
        return WarningFields(problem, remedy, link=int(found[1]), peers=tuple(found[2].split(", ")))
    for item in (item for report in reports if report.node == warning.node for item in report.items):
        if item.summary.startswith(problem.removesuffix("…")):
            return WarningFields(problem, remedy, storage_kind=item.kind, storage_name=item.name)
    return WarningFields(problem, remedy)
