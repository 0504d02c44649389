"""Reads a small file from its disk, so that a failed or hung disk shows."""

import os
from pathlib import Path

from standfast.linux.file_replacement import open_descriptor

BYTES_MAX = 64 * 1024


def read_uncached(path: Path) -> bytes:
    """Return the start of a file, which must not be a link. Raises OSError."""
    with open_descriptor(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK) as descriptor:
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
        return os.read(descriptor, BYTES_MAX)
