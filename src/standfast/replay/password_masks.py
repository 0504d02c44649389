"""Masks the passwords in a recording. Each password always gets the same mask, so equal values stay equal."""

import re
from base64 import b64decode, b64encode
from collections.abc import Iterable
from typing import Any

from msgspec import json

from standfast.conf.checks.findings import Finding
from standfast.conf.redact import collect_secrets, is_mask, redact_document, redact_text, replace_secrets
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.conf.syntax.write import render_canonical_xml
from standfast.decoding import from_json

PROSE_LENGTH_MIN = 4  # shortest password masked in sentences; shorter ones would garble the text
WORD_LENGTH_MIN = 8  # shortest masked inside a name, unless purely alphabetic
UNREADABLE = "<!-- this cluster.conf was left out, since it could not be read -->"

_any: json.Decoder[Any] = json.Decoder()
_MASK = re.compile(r"hidden\d+")


class PasswordMasker:
    """Tracks the passwords of every cluster.conf seen so far, and the replacements for other recorded values.

    `renamed` maps the fingerprints of original data to those of the masked data.
    """

    def __init__(self, secrets: Iterable[str] = ()) -> None:
        """`secrets` are additional secrets that appear in no cluster.conf."""
        self.renamed: dict[str, str] = {}
        self._masks: dict[str, str] = {}
        self._documents: dict[str, str] = {}
        for secret in secrets:
            self._get_or_assign_mask(secret)

    def mask_line(self, line: bytes) -> bytes:
        """Return a line of JSON without secrets."""
        tree = from_json(line, _any, bytes_max=len(line))
        self._collect_passwords(tree)
        return json.encode(self._mask_value("", tree, {}))

    def _get_or_assign_mask(self, secret: str) -> str:
        if not secret or is_mask(secret) or _MASK.fullmatch(secret):  # masking is idempotent
            return secret
        return self._masks.setdefault(secret, f"hidden{len(self._masks) + 1}")

    def _collect_passwords(self, tree: Any) -> None:
        """Collect passwords from any configuration in the line, since they may also appear elsewhere in it."""
        if isinstance(tree, list):
            for part in tree:
                self._collect_passwords(part)
        elif isinstance(tree, dict):
            for key, part in tree.items():
                if key == "document" and isinstance(part, str):
                    self._redact_config(part)
                else:
                    self._collect_passwords(part)

    def _redact_config(self, text: str) -> None:
        if text in self._documents:
            return
        found: Document | Finding = parse_or_report(text.encode(errors="replace"))
        if isinstance(found, Finding):
            self._documents[text] = UNREADABLE if "<" in text else text
            return
        for secret in sorted(collect_secrets(found)):
            self._get_or_assign_mask(secret)
        self._documents[text] = render_canonical_xml(redact_document(found))

    def _mask_value(self, key: str, part: Any, around: dict[str, Any]) -> Any:
        """Return a JSON value with secrets masked. `around` is the object that contains it under `key`."""
        match part:
            case dict():
                names = (self._mask_in_word(name) if key == "turns" else name for name in part)
                return {
                    name: self._mask_value(name, value, part)
                    for name, value in zip(names, part.values(), strict=True)
                }
            case list() if key in ("arguments", "attributes"):
                element = "device" if key == "arguments" else str(around.get("type", ""))
                pairs = tuple((str(name), str(value)) for name, value in part)
                return replace_secrets(pairs, element, self._get_or_assign_mask)
            case list() if key == "reported":  # base64-encoded log entries
                return [b64encode(self.mask_line(b64decode(text))).decode() for text in part]
            case list():
                return [self._mask_value(key, value, around) for value in part]
            case str() if key == "document":
                return self._documents[part]
            case str():
                return (
                    self._mask_in_sentence(part)
                    if " " in part or key == "agent_message"  # that is a part of a sentence
                    else self._mask_in_word(self.renamed.get(part, part))
                )
            case _:
                return part

    def _mask_in_sentence(self, text: str) -> str:
        text = self._replace_secrets(text, [s for s in self._masks if len(s) >= PROSE_LENGTH_MIN])
        return redact_text(text) if "=" in text else text

    def _mask_in_word(self, text: str) -> str:
        return self._replace_secrets(
            text, [s for s in self._masks if len(s) >= WORD_LENGTH_MIN and not s.isalpha()]
        )

    def _replace_secrets(self, text: str, secrets: list[str]) -> str:
        for secret in sorted(secrets, key=len, reverse=True):  # one may be a prefix of another
            if secret in text:
                text = text.replace(secret, self._masks[secret])
        return text
