"""Redacts passwords in text from other programs: logs, command lines and agent output.

Known secrets are redacted wherever they occur and in each encoding that programs use, as is text that only resembles
a secret. Redacting too much is preferred to redacting too little.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from msgspec import json

from standfast.conf.redact import HIDDEN, is_mask, is_secret
from standfast.conf.syntax.document import Document, walk
from standfast.decoding import from_json

ANYWHERE_LENGTH_MIN = 4  # shorter secrets are redacted only as whole words

CUT_CHARS_MAX = 60  # of a secret of which only the beginning is left

_any: json.Decoder[Any] = json.Decoder()

_NAME = (
    r"(?:[\w.-]*(?:passw(?:or)?d|passphrase|_pass|secret|secret_key|access_key|api_?key|(?:api|auth|access)[_-]token)"
    r"|community|key|pass)"
)
_VALUE = r"""(?:"(?:[^"\\\n]|\\.)*"?|'[^'\n]*'?|\\"[^"\n]*"?|[^\s"'<>]+)"""
_NAMED = re.compile(rf"(?<![\w.-])({_NAME}(?:\\?[\"']?\s*[:=]|\\?[\"']\s*,)\s*)({_VALUE})", re.IGNORECASE)
# of a device; a number is a time
_TOKEN = re.compile(rf"""(?<![\w.-])(token\\?["']?\s*[:=]\s*)(?!["']?\d+(?:\W|$))({_VALUE})""", re.IGNORECASE)
_OPTION = re.compile(rf"(?<![\w.-])(--?{_NAME}\s+)({_VALUE})", re.IGNORECASE)
_HEADER = re.compile(
    r"""(authorization\\?["']?\s*[:=]\s*\\?["']?(?:(?:basic|bearer|digest|token)\s+)?)([^\s"'\\]+)""",
    re.IGNORECASE,
)
_IN_ADDRESS = re.compile(r"(://[^\s/:@]*:)([^\s/@]+)(?=@)")
_PROGRAM = re.compile(r"\b(?:fence_\w+|snmp\w+|ipmitool|sshpass|mysql\w*|ccs)\s+\S")
_SHORT_OPTION = re.compile(rf"(\s-[pPkcAX]\s*)({_VALUE})")
"""Options with which these programs take a password, a community or a key."""

_NAMES = ("pass", "secret", "key", "token", "community")
_PROGRAMS = ("fence_", "snmp", "ipmitool", "sshpass", "mysql", "ccs ")
_LIKELY = (
    (("authorization",), _HEADER),
    (_NAMES, _OPTION),
    (_NAMES, _NAMED),
    (("token",), _TOKEN),
    (("://",), _IN_ADDRESS),
)
"""Each pattern with its lower-case hints. A line without any of the hints cannot match."""

_HINTS = tuple({*_PROGRAMS, *(hint for hints, _ in _LIKELY for hint in hints)})

_KEY_BEGINS = re.compile(r"-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----")
_KEY_ENDS = re.compile(r"-----END [A-Z ]{0,30}PRIVATE KEY-----")
_KEY_CHARS_MAX = 40_000  # so much is hidden of a key that does not end

Redactor = Callable[[str], str]
"""Returns a text without secrets."""


def make_redactor(secrets: Iterable[str]) -> Redactor:
    """Return a function that redacts these secrets and any text that resembles a secret."""
    forms = {
        form
        for secret in secrets
        if secret.strip() and not is_mask(secret)
        for form in list_secret_encodings(secret)
    }
    longest_first = sorted(forms, key=lambda form: (-len(form), form))
    long = [form for form in longest_first if len(form) >= ANYWHERE_LENGTH_MIN]
    short = [re.escape(form) for form in longest_first if len(form) < ANYWHERE_LENGTH_MIN]
    cut = (
        re.compile(rf"(?:{'|'.join(map(_build_truncated_secret_regex, long))})(?=…|\.\.\.)") if long else None
    )
    alone = re.compile(rf"(?<!\w)(?:{'|'.join(short)})(?!\w)") if short else None

    def hide(text: str) -> str:
        for form in long:
            text = text.replace(form, HIDDEN)
        if cut is not None and ("…" in text or "..." in text):
            text = cut.sub(HIDDEN, text)
        if alone is not None:
            text = alone.sub(HIDDEN, text)
        if "PRIVATE KEY-----" in text:
            text = "".join(_redact_private_keys(text))
        return "".join(_redact_likely_secrets(line) for line in text.splitlines(keepends=True))

    return hide


def redact_conf_text(document: Document, hide: Redactor) -> str:
    """Return the text of a cluster.conf as it was written, line for line, without its secrets."""
    shown, done = "", 0
    for element in walk(document.root):
        for place in () if element.place is None else element.place.attributes:
            if is_secret(place.name, element.name):
                shown += document.text[done : place.value_start] + HIDDEN
                done = place.value_end
    return hide(shown + document.text[done:])


def redact_json_line(line: bytes, hide: Redactor) -> bytes:
    """Return a line of JSON with the secrets in its texts hidden. Raises msgspec.DecodeError."""
    return json.encode(_redact_json_value(from_json(line, _any, bytes_max=len(line)), hide))


def list_secret_encodings(secret: str) -> Iterator[str]:
    """Yield a secret as programs write it: as it is, in JSON, in XML, in an address and in a shell's quotes."""
    yield secret
    yield json.encode(secret).decode()[1:-1]
    yield "".join(c if c.isascii() else c.encode("unicode_escape").decode() for c in secret)
    marks = secret.replace("&", "&amp;").replace("<", "&lt;")
    yield marks
    yield marks.replace(">", "&gt;").replace('"', "&quot;")
    yield marks.replace(">", "&gt;").replace('"', "&#34;").replace("'", "&#39;")
    yield "".join(
        chr(b) if (chr(b).isalnum() and b < 128) or b in b"_.-~" else f"%{b:02X}" for b in secret.encode()
    )
    yield secret.replace("'", "'\\''")
    yield secret.replace("'", "'\"'\"'")


def _build_truncated_secret_regex(secret: str) -> str:
    """Return a pattern that matches a truncated secret."""
    first, rest = (
        secret[:ANYWHERE_LENGTH_MIN],
        secret[ANYWHERE_LENGTH_MIN : ANYWHERE_LENGTH_MIN + CUT_CHARS_MAX],
    )
    return re.escape(first) + "".join(f"(?:{re.escape(c)}" for c in rest) + ")?" * len(rest)


def may_have_secret(line: str) -> bool:
    """Whether something in a line could look like a secret."""
    return _contains_any(line.lower(), _HINTS)


def _contains_any(lowered: str, hints: Iterable[str]) -> bool:
    return any(hint in lowered for hint in hints)


def _redact_private_keys(text: str) -> Iterator[str]:
    """Yield the text around private keys."""
    at = 0
    while (begin := _KEY_BEGINS.search(text, at)) is not None:
        yield text[at : begin.start()] + HIDDEN
        end = _KEY_ENDS.search(text, begin.end(), begin.end() + _KEY_CHARS_MAX)
        at = min(len(text), begin.end() + _KEY_CHARS_MAX) if end is None else end.end()
    yield text[at:]


def _redact_likely_secrets(line: str) -> str:
    lowered = line.lower()
    if not _contains_any(lowered, _HINTS):
        return line
    program = _PROGRAM.search(line) if _contains_any(lowered, _PROGRAMS) else None
    if program is not None:
        line = line[: program.start()] + _SHORT_OPTION.sub(_mask_match, line[program.start() :])
    for hints, pattern in _LIKELY:
        if _contains_any(lowered, hints):
            line = pattern.sub(_mask_match, line)
    return line


def _mask_match(found: re.Match[str]) -> str:
    value = found[2]
    if is_mask(value.strip("\"'")):
        return found[0]
    quote = value[0] if value[0] in "\"'" else ""
    return f"{found[1]}{quote}{HIDDEN}{quote if len(value) > 1 and value.endswith(quote) else ''}"


def _redact_json_value(part: Any, hide: Redactor) -> Any:
    if isinstance(part, str):
        return hide(part)
    if isinstance(part, list):
        return [_redact_json_value(each, hide) for each in part]
    if isinstance(part, dict):
        return {name: _redact_json_value(each, hide) for name, each in part.items()}
    return part
