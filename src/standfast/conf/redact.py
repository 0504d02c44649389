"""Keeping passwords out of displays, logs, diffs and answers: what is secret in a cluster.conf, shown as ****."""

import re
from collections.abc import Callable, Iterable

from msgspec import structs

from standfast.conf.document import Comment, Document, Element, Instruction, Node, Text, walk
from standfast.conf.findings import Finding
from standfast.conf.model import Arguments
from standfast.rare_pattern import rare

HIDDEN = "****"
QUOTES_MAX = 100  # of one finding; in one with more, everything between them is hidden

_SECRET = frozenset({"community", "key", "secret", "identity_file_contents"})
_SECRET_OF_DEVICES = "token"  # of a service in the network; <totem> has one, too, which is a time
_DEVICES = frozenset({"fencedevice", "device"})
_SECRET_ENDS = ("passwd", "password", "_pass", "secret_key", "access_key", "apikey", "api_key", "api_token")
_SECRET_NAME = (
    rf"(?:[\w.-]*(?:{'|'.join(_SECRET_ENDS)})|community|key|secret|pass)"  # pass: in options of mounts
)
_QUOTED = rare(rf"""(?<![\w.-])({_SECRET_NAME}\s*=\s*)("[^"]*"?|'[^']*'?|[^\s"'<>]+)""", re.IGNORECASE)

_TOKEN = r"token\s*=(?!\s*[\"']?\d+(?:[\"'\s/>]|$))"  # not the time, in text that is no element
_QUOTED_TOKEN = rare(rf"""(?<![\w.-])({_TOKEN}\s*)("[^"]*"?|'[^']*'?|[^\s"'<>]+)""", re.IGNORECASE)
_INSIDE = re.compile(rf"(?<![\w.-])({_SECRET_NAME}=)([^\s,;]+)", re.IGNORECASE)

SECRET_NEARBY = re.compile(rf"(?<![\w.-])(?:{_SECRET_NAME}\s*=|{_TOKEN})", re.IGNORECASE)
"""Found in any text that writes a secret attribute."""


def is_secret(name: str, element: str) -> bool:
    """Whether an attribute of this name holds a secret, in an element of that name."""
    lowered = name.lower()
    return (
        lowered in _SECRET
        or lowered.endswith(_SECRET_ENDS)
        or (lowered == _SECRET_OF_DEVICES and element in _DEVICES)
    )


def is_mask(value: str) -> bool:
    """Whether a value stands in place of a secret: asterisks alone, as commands and support reports write them."""
    return bool(value.strip()) and not value.strip().strip("*")


def redact_arguments(arguments: Arguments, element: str) -> Arguments:
    """Return the attributes of an element with the secret values hidden."""
    return tuple(
        (name, HIDDEN if is_secret(name, element) else redact_value(value)) for name, value in arguments
    )


def redact_value(value: str) -> str:
    """Return an attribute's value with a secret inside it hidden, such as a password in the options of a mount."""
    return _INSIDE.sub(lambda match: f"{match[1]}{HIDDEN}", value) if "=" in value else value


def replace_secrets(arguments: Arguments, element: str, mask: Callable[[str], str]) -> Arguments:
    """Return the attributes of an element with `mask` of each secret in its place."""
    return tuple(
        (
            name,
            mask(value)
            if is_secret(name, element)
            else _INSIDE.sub(lambda match: f"{match[1]}{mask(match[2])}", value),
        )
        for name, value in arguments
    )


def redact_text(text: str) -> str:
    """Return free text, such as a comment, with what looks like a secret attribute hidden."""
    hidden = _QUOTED().sub(lambda match: f'{match[1]}"{HIDDEN}"', text)
    return _QUOTED_TOKEN().sub(lambda match: f'{match[1]}"{HIDDEN}"', hidden)


def redact_element(element: Element) -> Element:
    """Return the element and all below it with the secrets hidden, in its comments too."""
    return structs.replace(
        element,
        attributes=redact_arguments(element.attributes, element.name),
        children=tuple(_redact_node(child) for child in element.children),
    )


def redact_document(document: Document) -> Document:
    """Return the document with the secrets hidden; it no longer carries the text it was read from."""
    return Document(
        root=redact_element(document.root),
        before=tuple(_redact_aside(node) for node in document.before),
        after=tuple(_redact_aside(node) for node in document.after),
    )


def secrets_of(document: Document) -> frozenset[str]:
    """Return every secret value of the document."""
    found: set[str] = set()
    for element in walk(document.root):
        for name, value in element.attributes:
            if is_secret(name, element.name):
                found.add(value)
            elif "=" in value:
                found.update(match[2] for match in _INSIDE.finditer(value))
    return frozenset(found - {""})


def secrets_in_text(text: str) -> frozenset[str]:
    """Return what `redact_text` would hide, for a cluster.conf that is no XML, and for what stands in its comments."""
    found = {
        match[2].strip("\"'") for pattern in (_QUOTED, _QUOTED_TOKEN) for match in pattern().finditer(text)
    }
    return frozenset(found - {""})


def hide_secrets(text: str, arguments: Arguments, element: str) -> str:
    """Return what an agent said without the secrets that it was told; `arguments` are those of an `element`."""
    if not text:  # as with nearly every check
        return text
    found = {value for name, value in arguments if is_secret(name, element)}
    found.update(match[2] for _, value in arguments for match in _INSIDE.finditer(value))
    for secret in sorted(found - {""}, key=len, reverse=True):  # one may be the beginning of another
        text = text.replace(secret, HIDDEN)
    return text


def redact_findings(findings: Iterable[Finding], document: Document) -> tuple[Finding, ...]:
    """Return the findings with every secret of the document hidden where their words quote it."""
    findings = tuple(findings)
    quotes = any('"' in finding.text or "'" in finding.text for finding in findings)
    hidden = secrets_of(document) if quotes else frozenset[str]()
    return tuple(structs.replace(finding, text=_hide(finding.text, hidden)) for finding in findings)


def _hide(text: str, hidden: frozenset[str]) -> str:
    """Hide what stands between two quotes and is a secret, which may have quotes in it."""
    quotes = [at for at, character in enumerate(text) if character in "\"'"]
    if len(quotes) > QUOTES_MAX:
        return redact_value(f"{text[: quotes[0] + 1]}{HIDDEN}{text[quotes[-1] :]}")
    shown, done = "", 0
    for at in quotes:
        ends = (end for end in reversed(quotes) if end > at >= done and text[at] == text[end])
        end = next((end for end in ends if text[at + 1 : end] in hidden), None)
        if end is not None:
            shown += text[done : at + 1] + HIDDEN
            done = end
    return redact_value(shown + text[done:])


def _redact_node(node: Node) -> Node:
    match node:
        case Element():
            return redact_element(node)
        case Text(text, line):
            return Text(redact_text(text), line)
        case Comment() | Instruction():
            return _redact_aside(node)


def _redact_aside(node: Comment | Instruction) -> Comment | Instruction:
    return structs.replace(node, text=redact_text(node.text))
