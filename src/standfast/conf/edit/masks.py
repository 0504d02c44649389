"""Masks the passwords in cluster.conf for editing, and restores them afterwards.

Layout and comments stay as they are. Pure.
"""

import re
from collections.abc import Iterator

from standfast.conf.checks.findings import Finding
from standfast.conf.edit.splice import Splice, apply_splices, set_attribute
from standfast.conf.redact import HIDDEN, redact_arguments, redact_text
from standfast.conf.syntax.document import Document, Element
from standfast.conf.syntax.parse import parse_or_report
from standfast.errors import ConfError

_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)

_Path = tuple[tuple[str, str], ...]
"""An element's path as (tag, name) pairs. Duplicate names are numbered."""


def mask_secrets(document: Document, *, stored: Document | None = None) -> str:
    """Return the file's text with **** for each secret, in its comments, too.

    With `stored`, an attribute is masked only if `restore_secrets` can take its value from that document.
    """
    return _mask_secrets_in_comments(apply_splices(document.text, _build_mask_splices(document, stored)))


def restore_secrets(text: str, old: Document) -> str:
    """Replace the masks in edited text with the old file's secrets.

    Raises ConfError if a mask has moved, because its secret is then ambiguous.
    """
    if HIDDEN not in text:
        return text
    comments = {redact_text(comment): comment for comment in _COMMENT.findall(old.text)}
    text = _COMMENT.sub(lambda found: comments.get(found[0], found[0]), text)
    document = parse_or_report(text.encode())
    if isinstance(document, Finding):
        return text  # validation reports the syntax error later
    known = dict(_iter_elements_with_paths(old.root))
    splices: list[Splice] = []
    for path, element in _iter_elements_with_paths(document.root):
        for name, value in element.attributes:
            if HIDDEN not in value:
                continue
            before = known.get(path)
            secret = before.get(name) if before else None
            if (
                before is None
                or secret is None
                or dict(redact_arguments(before.attributes, before.name))[name] != value
            ):
                raise ConfError(
                    f'line {element.locate_attribute(name).line}: {name}="{value}" does not match a stored secret; enter '
                    "the full value",
                    code="config-mask",
                )
            splices.append(set_attribute(document, element, name, secret))
    return apply_splices(document.text, splices)


def _build_mask_splices(document: Document, stored: Document | None) -> Iterator[Splice]:
    known = {} if stored is None else dict(_iter_elements_with_paths(stored.root))
    for path, element in _iter_elements_with_paths(document.root):
        shown = dict(redact_arguments(element.attributes, element.name))
        for name, value in element.attributes:
            is_restorable = stored is None or (path in known and known[path].get(name) == value)
            if shown[name] != value and is_restorable:
                yield set_attribute(document, element, name, shown[name])


def _mask_secrets_in_comments(text: str) -> str:
    return _COMMENT.sub(lambda found: redact_text(found[0]), text)


def _iter_elements_with_paths(root: Element, above: _Path = ()) -> Iterator[tuple[_Path, Element]]:
    yield above or ((root.name, ""),), root
    seen: dict[tuple[str, str], int] = {}
    for child in root.elements():
        own = (child.name, child.get("name") or child.get("ref") or "")
        seen[own] = seen.get(own, 0) + 1
        place = own if seen[own] == 1 else (own[0], f"{own[1]}\n{seen[own]}")
        yield from _iter_elements_with_paths(child, (*above, place))
