"""Builds the support bundle in memory, so that its size is known in advance and no partial file is written."""

import io
import tarfile
from collections.abc import Sequence

from msgspec import Struct


class ArchiveEntry(Struct, frozen=True):
    """One file of the archive, by its path in it."""

    name: str
    data: bytes


class BundleOutput(Struct, frozen=True):
    """The JSON output of `standfast report --bundle`: a file name, and the archive, which JSON has in Base64."""

    name: str
    archive: bytes


def build_archive(directory: str, contents: Sequence[ArchiveEntry], now_s: int) -> bytes:
    """Return a compressed archive with all entries under one top-level directory."""
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w:gz") as archive:
        for content in contents:
            entry = tarfile.TarInfo(f"{directory}/{content.name}")
            entry.size, entry.mtime, entry.mode = len(content.data), now_s, 0o644
            archive.addfile(entry, io.BytesIO(content.data))
    return made.getvalue()
