"""One thing that reads what others write, and the inputs that it is made for."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from hypothesis import strategies as st
from msgspec import Struct, json
from msgspec.structs import replace
from tests.fuzz.reading import Read
from tests.support.strategies import values_of

GOLDEN = Path(__file__).resolve().parents[1] / "golden"
JSON_DEPTH = "1000"


class Reader(Struct, frozen=True, kw_only=True):
    """One thing that is read.

    `name`, `writer`, `bytes_max`, `depth` and `time` are its row in docs/dev/input-limits.md.
    `sound` draws what it is made for.
    `read` returns what comes of some bytes, or raises one of `refuses`.
    `covers`: the functions below src/standfast that decode on its way. `is_cut_before`: who takes the bytes in keeps to the
    limit, and `read` gets no more.
    """

    name: str
    writer: str
    bytes_max: int
    depth: str = JSON_DEPTH
    time: str = "–"
    sound: st.SearchStrategy[bytes]
    read: Read
    refuses: tuple[type[Exception], ...] = ()
    covers: tuple[str, ...] = ()
    is_cut_before: bool = False


def outcome(reader: Reader, data: bytes, folder: Path) -> object:
    """Return what comes of these bytes, the kind of the refusal where they are refused."""
    try:
        return reader.read(data, folder)
    except reader.refuses as refusal:
        return type(refusal)


def made(
    kind: Any, encode: Callable[[Any], bytes] = json.encode, **known: object
) -> st.SearchStrategy[bytes]:
    """Records of this type, as they are written; `known` are the values of some fields."""
    return values_of(kind).map(lambda record: encode(replace(record, **known) if known else record))


def lines_of(kind: Any) -> st.SearchStrategy[bytes]:
    """A file with such records."""
    return st.lists(made(kind), max_size=3).map(lambda lines: b"".join(line + b"\n" for line in lines))


def files_in(folder: str, pattern: str) -> st.SearchStrategy[bytes]:
    """Whole files that people wrote."""
    return st.sampled_from([path.read_bytes() for path in sorted((GOLDEN / folder).rglob(pattern))])
