"""Where a cluster.conf cannot be used: the newest of its kept versions that can, and how it comes back.

Pure: whoever asks reads the files.
"""

from collections.abc import Callable, Iterable

from standfast.conf.load import load


def way_back(path: str, kept: Iterable[str], read: Callable[[str], bytes]) -> str:
    """Return the command that puts a kept version in place of the file `path`, "" where none of them can be used.

    `kept` are the files with the versions that were in force, newest first.
    """
    for name in kept:
        try:
            cluster = load(name, read(name)).cluster
        except OSError:
            continue
        if cluster is not None:
            version = cluster.config_version
            return f"version {version} was in force here and is kept; bring it back with: cp {name} {path}"
    return ""
