"""Edits the list of guests that were running at shutdown, which libvirt-guests starts at the next boot.

A URI and UUIDs a line. Source: libvirt-guests.sh of libvirt 9.0.
"""

import os
from collections.abc import Collection
from pathlib import Path

from standfast.linux.file_replacement import replace_file

RESUMED = "var/lib/libvirt/libvirt-guests"  # below the machine's root


def remove_from_resume_list(uuids: Collection[str], file: Path) -> frozenset[str]:
    """Remove guests from the list and return those that were on it. Raises OSError, also without a list."""
    text = file.read_text(errors="surrogateescape")
    lines = [line.split() for line in text.splitlines()]
    found = frozenset(uuids) & {word for line in lines for word in line[1:]}
    if found:
        left = [[word for word in line if word not in found] for line in lines]
        text = "".join(f"{' '.join(line)}\n" for line in left if len(line) > 1)
        replace_file(file, os.fsencode(text), mode=0o644)
    return found
