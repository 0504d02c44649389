"""Maintains a marked block of settings in a configuration file that belongs to the administrator."""

import os
import re
import stat
from collections.abc import Sequence
from pathlib import Path

from standfast.agents.contract import Exit, OperationError
from standfast.linux.file_replacement import replace_file

FILE_BYTES_MAX = 2**20
_BEGIN, _END = "# BEGIN Standfast: generated from cluster.conf, do not edit\n", "# END Standfast\n"
_BLOCK = re.compile(r"^# BEGIN Standfast.*?^# END Standfast[^\n]*\n?", re.MULTILINE | re.DOTALL)
_DLM_DIRECTIVES = frozenset({"device", "connect", "unfence", "unfence_all", "lockspace", "master"})


def write_block(path: Path, lines: Sequence[str]) -> None:
    """Replace the block, or remove it if `lines` is empty. Other lines are preserved. Raises OSError, OperationError."""
    path = path.resolve()
    old = _read_text(path)
    new = _BLOCK.sub("", old)
    if lines:
        new += ("\n" if new and not new.endswith("\n") else "") + _BEGIN + "\n".join((*lines, _END))
    if new == old:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    mode = stat.S_IMODE(path.stat().st_mode) if path.exists() else 0o644
    replace_file(path, os.fsencode(new), mode=mode, sync=True)


def refuse_conflicting_dlm_settings(path: Path, lines: Sequence[str]) -> None:
    """Raise OperationError if dlm.conf has its own fencing, lockspaces, or a setting that `lines` also has."""
    reserved = _DLM_DIRECTIVES.union(map(_parse_key, lines)) - {""}
    for key in map(_parse_key, _BLOCK.sub("", _read_text(path)).splitlines()):
        if key in reserved:
            text = f"{path} has its own {key} line, which conflicts with cluster.conf; remove that line"
            raise OperationError(Exit.NOT_CONFIGURED, text)


def _parse_key(line: str) -> str:
    return re.split(r"\W", line, maxsplit=1)[0]


def _read_text(path: Path) -> str:
    if not path.exists():
        return ""
    if not path.is_file() or path.stat().st_size > FILE_BYTES_MAX:
        raise OperationError(
            Exit.NOT_CONFIGURED, f"{path} is not a regular file of at most 1 MiB; replace it"
        )
    return os.fsdecode(path.read_bytes())
