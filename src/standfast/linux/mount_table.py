"""Reads the kernel's mount table without accessing any file system. Source: proc_pid_mountinfo(5)."""

import re
from pathlib import Path

from msgspec import Struct

_ESCAPE = re.compile(r"\\([0-7]{3})")


class Mount(Struct, frozen=True, kw_only=True):
    """An entry of the mount table. `device` is `major:minor`; `root` is the mounted subdirectory.

    `id` is unique while the mount exists.
    """

    id: str
    device: str
    root: str
    point: str
    kind: str
    source: str
    options: frozenset[str]
    parent: str = ""  # the `id` of the mount on which it is mounted


def parse_mounts(text: str) -> tuple[Mount, ...]:
    """Read /proc/self/mountinfo."""
    found = []
    for line in text.splitlines():
        before, _, after = line.partition(" - ")
        fields, rest = before.split(" "), after.split(" ")
        if len(fields) < 6 or len(rest) < 2:
            continue
        own = rest[2].split(",") if len(rest) > 2 else []
        found.append(
            Mount(
                id=fields[0],
                parent=fields[1],
                device=fields[2],
                root=_decode_octal_escapes(fields[3]),
                point=_decode_octal_escapes(fields[4]),
                kind=rest[0],
                source=_decode_octal_escapes(rest[1]),
                options=frozenset((*fields[5].split(","), *own)),
            )
        )
    return tuple(found)


def list_mounts() -> tuple[Mount, ...]:
    """Return what is mounted in this process's view, in the order in which it was mounted."""
    return parse_mounts(Path("/proc/self/mountinfo").read_text(errors="surrogateescape"))


def _decode_octal_escapes(text: str) -> str:
    return _ESCAPE.sub(lambda match: chr(int(match[1], 8)), text)
