"""The committed samples, and the stores that each release had."""

import tarfile
from pathlib import Path

HERE = Path(__file__).parent
SUFFIX = ".tar.xz"


def parse_version(version: str) -> tuple[int, ...]:
    """Return a key by which versions sort in the order of their release."""
    return tuple(map(int, version.split(".")))


RELEASES = sorted((path.name.removesuffix(SUFFIX) for path in HERE.glob(f"*{SUFFIX}")), key=parse_version)
PREVIOUS = RELEASES[-1]
WITH_EVENT_LOG = [version for version in RELEASES if parse_version(version) >= (0, 1, 20261227)]
"""These also have a recording, a console and a boot server."""
WITH_STORE = [version for version in RELEASES if parse_version(version) >= (0, 1, 20261229)]
"""These also have `cluster stop`, backups and replicated databases."""


def extract_sample(version: str, directory: Path) -> Path:
    """Unpack the sample of a release, and return its directory."""
    with tarfile.open(HERE / f"{version}{SUFFIX}") as archive:
        archive.extractall(directory / version, filter="data")
    return directory / version


def is_preserved(now: object, before: object) -> bool:
    """Return True if a JSON value has all that an earlier one had. Objects may have gained members."""
    if isinstance(before, dict):
        return isinstance(now, dict) and all(
            name in now and is_preserved(now[name], value) for name, value in before.items()
        )
    if isinstance(before, list):
        return (
            isinstance(now, list)
            and len(now) == len(before)
            and all(map(is_preserved, now, before, strict=True))
        )
    return type(now) is type(before) and now == before
