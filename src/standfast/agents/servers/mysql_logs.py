"""Keeps the names of the binary log and the relay log of MySQL and MariaDB the same on every node.

Unless they are configured, MySQL derives these names from the host name, and MariaDB from the PID file, which the agent
sets. Under another name the server begins a new log: crash recovery rolls back committed transactions, and replication
loses its position.
"""

import re
from collections.abc import Mapping
from pathlib import Path

_BINARY_INDEX = re.compile(r"(?!.*-relay-bin)(.+-bin)\.index")
_RELAY_INDEX = re.compile(r"(.+-relay-bin)(-.+)?\.index")  # a replication channel appends its name


def pin_log_names(data: Path, settings: Mapping[str, str]) -> list[str]:
    """Return the options that make the server continue the logs in its data directory. Raises OSError.

    `settings` are the server's options, in the order in which they take effect.
    """
    if settings.get("log-basename"):
        return []
    switches = [name for name in settings if name in {"log-bin", "skip-log-bin", "disable-log-bin"}]
    logs = {"relay-log": _RELAY_INDEX} | ({"log-bin": _BINARY_INDEX} if switches[-1:] == ["log-bin"] else {})
    options = []
    for option, pattern in logs.items():
        if not settings.get(option):
            index = settings.get(f"{option}-index")
            if name := _read_last_name(data / index) if index else _find_newest_name(data, pattern):
                options.append(f"--{option}={name}")
    return options


def _find_newest_name(data: Path, pattern: re.Pattern[str]) -> str:
    """Return the base name of the log that was used last: the server updates its index at every start."""
    found = (
        (index.stat().st_mtime_ns, match[1])
        for index in data.glob("*.index")
        if (match := pattern.fullmatch(index.name)) and index.stat().st_size
    )
    return max(found, default=(0, ""))[1]


def _read_last_name(index: Path) -> str:
    try:
        files = (index if index.suffix else Path(f"{index}.index")).read_text(errors="replace").splitlines()
    except FileNotFoundError:
        return ""
    return Path(files[-1]).stem if files else ""
