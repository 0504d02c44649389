"""The installed release of Standfast, such as 0.4.0."""

import sys
from os import scandir


def release() -> str:
    """Return the version of the package that this program was started from. Raises PackageNotFoundError without one."""
    for directory in sys.path:
        try:
            with scandir(directory) as entries:
                names = [entry.name for entry in entries]
        except OSError:
            continue
        for name in names:
            if name.startswith("standfast-") and name.endswith(".dist-info"):
                return name.removeprefix("standfast-").removesuffix(".dist-info")
    # A last resort, because it adds forty modules to the daemon.
    from importlib.metadata import version

    return version("standfast")
