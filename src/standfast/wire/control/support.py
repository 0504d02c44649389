"""Each node's part of a support bundle: redacted text files packed into a single string.

A part is sent through the replicated log in chunks, and then over the control socket.
"""

import zlib
from base64 import b64decode, b64encode
from collections.abc import Sequence

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.decoding import UnreadableError, from_json

PART_BYTES_MAX = 256 * 1024  # of one node's part, compressed
WORD_CHARS_MAX = 2 * PART_BYTES_MAX  # of a packed part; base64 adds a third
UNPACKED_BYTES_MAX = 16 * 1024 * 1024  # longest part that is read; ours are much shorter
PROGRAM = "standfast.cli.support"  # the module that gathers a part, and prints it as its last line
CUT = "(earlier lines omitted)\n"


class SupportFile(Struct, frozen=True):
    """One file of a support bundle. `name` is its path within the node's directory."""

    name: str
    text: str


class GatherSupport(Struct, frozen=True, tag="support"):
    """Request support data for the last `past_s` seconds from all other responding nodes."""

    past_s: int


class NodeSupportData(Struct, frozen=True):
    """One node's packed support data. If it is empty, `trouble` gives the reason."""

    node: str
    packed: str
    trouble: str = ""


class ClusterSupportData(Struct, frozen=True, tag="support"):
    """The answer to GatherSupport, in the order of cluster.conf."""

    parts: tuple[NodeSupportData, ...]


def pack_files(files: Sequence[SupportFile]) -> str:
    """Pack files into a single string."""
    return b64encode(zlib.compress(json.encode(files), 9)).decode()


def pack_files_within(files: Sequence[SupportFile], bytes_max: int) -> str:
    """Pack files into at most `bytes_max` bytes, dropping the beginning of the longest files as needed."""
    kept = list(files)
    while len(word := pack_files(kept)) * 3 // 4 > bytes_max and kept:
        place = max(range(len(kept)), key=lambda number: len(kept[number].text))
        longest = kept[place]
        if len(longest.text) <= 2 * len(CUT):
            kept.pop()
            continue
        rest = longest.text.removeprefix(CUT)
        kept[place] = replace(longest, text=CUT + take_last_lines(rest, len(rest) // 2))
    return word


def take_last_lines(text: str, length: int) -> str:
    """Return the last complete lines that fit into `length` characters."""
    if len(text) <= length:
        return text
    return text[len(text) - length :].partition("\n")[2]


def unpack_files(word: str) -> tuple[SupportFile, ...]:
    """Return the files of a part. Raises UnreadableError."""
    if len(word) > WORD_CHARS_MAX:
        raise UnreadableError(f"it is longer than {WORD_CHARS_MAX} characters")
    reader = zlib.decompressobj()
    try:
        data = reader.decompress(b64decode(word, validate=True), UNPACKED_BYTES_MAX)
    except (zlib.error, ValueError) as failure:
        raise UnreadableError(str(failure)) from failure
    files = from_json(data, tuple[SupportFile, ...], bytes_max=UNPACKED_BYTES_MAX)
    for file in files:
        if not is_safe_path(file.name):
            raise UnreadableError(f"{file.name!r} is not a safe relative path")
    return files


def is_safe_path(name: str) -> bool:
    """Whether a path is printable and stays within its directory."""
    return name.isprintable() and all(part not in ("", ".", "..") for part in name.split("/"))


def compute_bytes_per_node(count: int, bytes_max: int) -> int:
    """Return the size limit per node at which the parts of `count` nodes fit into a response of `bytes_max`."""
    return min(PART_BYTES_MAX, bytes_max * 3 // 4 // max(1, count))
