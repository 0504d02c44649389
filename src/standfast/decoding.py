"""Decodes external input into records, with a size limit and a single exception type.

Besides its own errors, msgspec raises RecursionError for deep nesting, even in unknown fields. The limit depends on
the version of Python. Both become UnreadableError.
"""

from msgspec import DecodeError, json, msgpack


class UnreadableError(DecodeError):
    """The input is too long, nested too deeply or not a valid record."""


def from_json[T](data: bytes | str, kind: type[T] | json.Decoder[T], *, bytes_max: int) -> T:
    """Decode one JSON record. `kind` is its class, or a decoder for a union or a frequently used type."""
    text = data.encode(errors="replace") if isinstance(data, str) else data
    if not isinstance(kind, json.Decoder):
        kind = json.Decoder(kind)
    return _decode_bounded(text, kind, bytes_max)


def from_msgpack[T](data: bytes | memoryview, decoder: msgpack.Decoder[T], *, bytes_max: int) -> T:
    """Decode one MessagePack record."""
    return _decode_bounded(data, decoder, bytes_max)


def collapse_to_line(text: str, chars_max: int) -> str:
    """Collapse text into one printable line of at most `chars_max` characters, ending in "…" if it was
    truncated.
    """
    head = text[: 8 * chars_max]  # blanks may make up most of it
    line = " ".join("".join(c if c.isprintable() else " " for c in strip_terminal_codes(head)).split())
    return line if len(line) <= chars_max and len(text) == len(head) else line[: chars_max - 1] + "…"


def strip_terminal_codes(text: str) -> str:
    """Remove colour codes and other terminal control sequences."""
    if "\x1b" not in text:
        return text
    import re  # rarely needed, and every command imports this module

    return re.sub(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|[()][0-B])", "", text)


def _decode_bounded[T](
    data: bytes | memoryview, decoder: json.Decoder[T] | msgpack.Decoder[T], bytes_max: int
) -> T:
    if len(data) > bytes_max:
        raise UnreadableError(f"it is longer than {bytes_max} bytes")
    try:
        return decoder.decode(data)
    except RecursionError as failure:
        raise UnreadableError("it is nested too deeply") from failure
    except DecodeError as failure:
        raise UnreadableError(str(failure)) from failure
