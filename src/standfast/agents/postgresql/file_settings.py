"""Reads settings from the administrator's configuration files, without a running server.

Each `postgres -C` answers one question in about 25 ms, which adds up during a switchover. The answers are therefore
kept until a file changes. Source: the PostgreSQL documentation, "Managing Configuration File Contents".
"""

import hashlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from standfast.agents.postgresql.instance import Instance, read_text

DEPTH_MAX = 10  # PostgreSQL's limit

_DIRECTIVE = re.compile(r"^[ \t]*include.*", re.MULTILINE | re.IGNORECASE)
_SIMPLE_DIRECTIVE = re.compile(r"\s*include(_dir|_if_exists|)[\s=]+'([^'\\\0]+)'(?!')")


def read_setting(instance: Instance, name: str) -> str:
    """Return a setting as PostgreSQL reads it from the files. Raises OperationError if they are invalid."""
    program = instance.find_program("postgres")
    return instance.run((program, "-C", name, "-D", str(instance.data), f"--config_file={instance.config}"))


def read_settings(instance: Instance, names: tuple[str, ...]) -> dict[str, str]:
    """Return several settings, from the agent's state if no file has changed. Raises OperationError."""
    state, digest = instance.state, compute_digest(instance)
    if not digest or digest != state.settings_digest or state.settings.keys() != set(names):
        state.settings = {name: read_setting(instance, name) for name in names}
        state.settings_digest = digest if digest == compute_digest(instance) else ""
    return state.settings


def compute_digest(instance: Instance) -> str:
    """Return a hash of all configuration files, or "" if they cannot be listed with certainty."""
    digest, seen = hashlib.sha256(instance.read_version().encode(errors="replace")), set[Path]()
    try:
        for root in (instance.config, instance.data / "postgresql.auto.conf"):
            for path, text in _read_with_includes(root, seen, 0):
                digest.update(os.fsencode(f"\0{path}\0{path.exists()}\0{text}"))
    except (OSError, ValueError):
        return ""
    return digest.hexdigest()


def _read_with_includes(path: Path, seen: set[Path], depth: int) -> Iterator[tuple[Path, str]]:
    if path in seen or depth > DEPTH_MAX:
        raise ValueError(path)
    seen.add(path)
    yield path, (text := read_text(path))
    for line in _DIRECTIVE.findall(text):
        if (directive := _SIMPLE_DIRECTIVE.match(line)) is None:
            raise ValueError(line)
        target = Path(os.path.normpath(path.parent / directive[2]))
        files = (
            sorted(one for one in target.iterdir() if one.suffix == ".conf")
            if directive[1] == "_dir"
            else [target]
        )
        for included in files:
            yield from _read_with_includes(included, seen, depth + 1)
