"""Encodes a reason as a string of its code and arguments, and decodes that or one of the legacy sentences. Pure.

The sentences are in the files of the earliest releases. The previous release also sends them while a node joins.
"""

import re
from functools import cache, lru_cache

from standfast.wire.legacy.reasons import ARGUMENT_PATTERNS, LEGACY_TEXTS
from standfast.wire.reasons import NESTED_ARGUMENTS, Reason, ReasonCode

# Arguments are not quoted, so that password masking finds in them what it finds in any sentence.
_MARK, _ESCAPED_MARK, _SEPARATOR = "\x1f", "\x1f_", "\x1f "
_DEPTH_MAX = 16  # reasons that are nested more deeply are read as plain text
_CACHE_SIZE = 1024  # thousands of services share a few reasons


@lru_cache(_CACHE_SIZE)
def encode_reason(reason: Reason) -> str:
    """Encode a reason so that the previous release can read it, as files and mixed clusters require."""
    return _join_parts(reason.released)


def encode_exact_reason(reason: Reason) -> str:
    """Encode a reason with the codes of this release."""
    return encode_reason(reason) if reason.released is reason else _join_parts(reason)


@lru_cache(_CACHE_SIZE)
def decode_reason(text: str, depth: int = 0) -> Reason:
    """Decode either form of a reason. Anything unknown becomes a TEXT reason."""
    if not text.startswith(_SEPARATOR):
        return parse_legacy_text(text)
    _, name, *values = (part.replace(_ESCAPED_MARK, _MARK) for part in text.split(_SEPARATOR))
    keys = _list_argument_names(ReasonCode[name]) if name in ReasonCode.__members__ else None
    if keys is None or len(keys) != len(values) or depth > _DEPTH_MAX:
        return ReasonCode.TEXT(text=text)
    pairs = zip(keys, values, strict=True)
    return ReasonCode[name](
        **{k: decode_reason(v, depth + 1) if k in NESTED_ARGUMENTS else v for k, v in pairs}
    )


def decode_reason_hook(kind: type, value: object) -> Reason:
    """Decode a Reason field of a record; this is a `dec_hook` for msgspec."""
    if kind is not Reason or not isinstance(value, str):
        raise TypeError(f"Expected `str`, got `{type(value).__name__}`")
    return decode_reason(value)


@lru_cache(_CACHE_SIZE)
def to_legacy_text(reason: Reason) -> str:
    """Return the legacy sentence for a reason."""
    reason = reason.released
    arguments = {k: to_legacy_text(v) if isinstance(v, Reason) else v for k, v in reason.arguments.items()}
    return LEGACY_TEXTS[reason.code.name].format_map(arguments)


@lru_cache(_CACHE_SIZE)
def parse_legacy_text(text: str, depth: int = 0) -> Reason:
    """Return the reason for a legacy sentence. `to_legacy_text` restores any string exactly."""
    for name in LEGACY_TEXTS if depth <= _DEPTH_MAX else ():
        # The substring test avoids compiling patterns that cannot match.
        is_candidate = all(literal in text for literal in _split_template(name)[::2])
        if is_candidate and (found := _compile_template(name).fullmatch(text)):
            pairs = found.groupdict().items()
            return ReasonCode[name](
                **{k: parse_legacy_text(v, depth + 1) if k in NESTED_ARGUMENTS else v for k, v in pairs}
            )
    return ReasonCode.TEXT(text=text)


def _join_parts(reason: Reason) -> str:
    """Return the code's name and the arguments, sorted by name, each after a separator; "" for no reason."""
    values = (encode_exact_reason(v) if isinstance(v, Reason) else v for v in reason.arguments.values())
    parts = (reason.code.name, *values) if reason else ()
    return "".join(_SEPARATOR + part.replace(_MARK, _ESCAPED_MARK) for part in parts)


@cache
def _list_argument_names(code: ReasonCode) -> list[str]:
    return sorted(set(re.findall(r"\{(\w+)\}", code.value)))


@cache
def _split_template(name: str) -> list[str]:
    """Return the literal parts of a code's legacy string, alternating with the names of its arguments."""
    return re.split(r"\{(\w+)\}", LEGACY_TEXTS[name])


@cache
def _compile_template(name: str) -> re.Pattern[str]:
    parts = _split_template(name)
    pattern = re.escape(parts[0])
    for at in range(1, len(parts), 2):
        key, end = parts[at], r"\Z" if at == len(parts) - 2 else ""
        group = f"(?P={key})" if key in parts[1:at:2] else f"(?P<{key}>{ARGUMENT_PATTERNS.get(key, '.*?')})"
        pattern += f"(?>{group}{re.escape(parts[at + 1])}{end})"  # atomic, so matching takes linear time
    return re.compile(pattern, re.DOTALL)
