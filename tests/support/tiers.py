"""The test tiers. A test's directory gives its tier, unless a marker with the name of a tier says otherwise.

docs/dev/development.md describes what belongs in each tier.
"""

from collections.abc import Iterable
from pathlib import Path

import pytest

DIRECTORIES = {
    "default": (),  # and every directory that is not listed
    "computing": ("fuzz", "runner", "simulation"),
    "system": ("boot", "console", "contract", "corosync", "fencing", "monitoring", "processes", "torture"),
    "timing": (),
    "long": ("postgresql",),
    "machines": ("emulated", "machines"),
}
"""The directories of each tier, below tests/."""

TIERS = tuple(DIRECTORIES)
EXTENDED_TIERS = ("computing", "system", "timing")
SLOW_TIERS = ("long", "machines")


def get_directory_tier(path: Path, root: Path) -> str:
    """Return the tier of the unmarked tests in a file of the checkout `root`."""
    for tier, names in DIRECTORIES.items():
        if f"{path}/".startswith(tuple(f"{root}/tests/{name}/" for name in names)):
            return tier
    return "default"


def find_file_tiers(path: Path, root: Path) -> set[str]:
    """Return the tiers that a file's tests can have, from its text. Importing every file would take much longer."""
    text = path.read_bytes().replace(b"mark_long_after", b"mark.long")
    return {get_directory_tier(path, root), *(tier for tier in TIERS if f"mark.{tier}".encode() in text)}


def get_tier(item: pytest.Item) -> str:
    """Return the tier of a test. A parameter's marker overrides the function's, which overrides the module's."""
    marked = [marker.name for node in item.listchain() for marker in node.own_markers if marker.name in TIERS]
    return marked[-1] if marked else get_directory_tier(item.path, item.config.rootpath)


def mark_long_after(count: int, values: Iterable[object]) -> list[object]:
    """Return the parameters of a test, with all but the first `count` in the long tier."""
    return [pytest.param(one, marks=[pytest.mark.long] * (n >= count)) for n, one in enumerate(values)]
