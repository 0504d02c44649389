"""Converts the files through which other software depends on a cluster manager. Functions raise OSError."""

import re
import shutil
import stat
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from standfast.linux.file_replacement import remove_file, replace_file, replace_file_durably
from standfast.linux.files import read_file
from standfast.linux.systemd import RUNTIME_UNIT_DIR, Systemd
from standfast.node.daemon.systemd_ordering import TEXT as STANDFAST_ORDERING
from standfast.resources.drbd_config import HANDLER_SUBCOMMAND

PACEMAKER_AGENT_STATE = Path("/run/resource-agents")  # HA_RSCTMP
_DRBD_FILES = ("drbd.conf", "drbd.d/*.conf", "drbd.d/*.res")
_PACEMAKER_DROP_IN, _STANDFAST_DROP_IN = "50-pacemaker.conf", "standfast.conf"
_PACEMAKER_ORDERING = "[Unit]\nBefore=pacemaker.service\n\n[Service]\nRestart=no\n"
_SCRIPT = r"""(?:"[^"]*\b(?:crm|stonith_admin)-{0}-peer\b[^"]*"|[^\s";]*\b(?:crm|stonith_admin)-{0}-peer\b[^\s";]*)\s*;"""
_FENCE_HANDLER = re.compile(r"(?<![\w-])(fence-peer\s+)" + _SCRIPT.format("fence"))
_UNFENCE_HANDLER = re.compile(r"[\w-]+\s+" + _SCRIPT.format("unfence"))
_ORIGINAL, _REPLACEMENT = "#pacemaker# ", " # added by standfast import pacemaker --takeover"


def replace_drbd_handlers(text: str, program: str) -> str:
    """Comment out the lines that name Pacemaker's handlers, and add lines with Standfast's."""
    lines = []
    for line in text.split("\n"):
        code = line.partition("#")[0]
        new = _FENCE_HANDLER.sub(lambda match: f'{match[1]}"{program} {HANDLER_SUBCOMMAND}";', code)
        new = _UNFENCE_HANDLER.sub("", new)
        if new == code:
            lines.append(line)
        else:
            lines += [_ORIGINAL + line, *([new.rstrip() + _REPLACEMENT] if new.strip() else [])]
    return "\n".join(lines)


def restore_drbd_handlers(text: str) -> str:
    """Undo `replace_drbd_handlers`, and keep any other change since."""
    lines = (line for line in text.split("\n") if not line.endswith(_REPLACEMENT))
    return "\n".join(line.removeprefix(_ORIGINAL) for line in lines)


def list_drbd_files_to_convert(etc: Path) -> tuple[str, ...]:
    """Return the DRBD configuration files that name Pacemaker's handlers."""
    texts = _read_drbd_files(etc)
    return tuple(str(path) for path, text in texts.items() if replace_drbd_handlers(text, "") != text)


def convert_drbd_files(etc: Path, *, to_standfast: bool) -> None:
    """Switch DRBD's handlers. drbdadm reads them at each event, so DRBD needs no reload."""
    program = shutil.which("standfast") or str(Path(sys.executable).with_name("standfast"))
    convert: Callable[[str], str] = (
        (lambda text: replace_drbd_handlers(text, program)) if to_standfast else restore_drbd_handlers
    )
    for path, text in _read_drbd_files(etc).items():
        if (new := convert(text)) != text:
            data = new.encode(errors="surrogateescape")
            replace_file_durably(path, data, mode=stat.S_IMODE(path.stat().st_mode))


def move_agent_state(source: Path, target: Path) -> None:
    """Move the PID and state files by which OCF agents recognize a running resource."""
    for path in sorted(source.glob("*")):
        target.mkdir(mode=0o1755, exist_ok=True)
        if (old := target / path.name).is_dir() and not old.is_symlink():
            shutil.rmtree(old)
        path.replace(old)


def convert_drop_ins(systemd: Systemd, units: Iterable[str], *, to_standfast: bool) -> None:
    """Replace the drop-ins that one manager adds to the units that it starts with those of the other."""
    old, new = (_PACEMAKER_DROP_IN, _STANDFAST_DROP_IN)[:: 1 if to_standfast else -1]
    for unit in units:
        directory = RUNTIME_UNIT_DIR / f"{unit}.d"
        if systemd.is_busy(unit):
            directory.mkdir(exist_ok=True)
            if not (directory / new).exists():
                text = STANDFAST_ORDERING if to_standfast else _PACEMAKER_ORDERING
                replace_file(directory / new, text.encode(), mode=0o644)
        remove_file(directory / old)
    if units:
        systemd.reload_units()


def _read_drbd_files(etc: Path) -> dict[Path, str]:
    paths = (path.resolve() for pattern in _DRBD_FILES for path in sorted(etc.glob(pattern)))
    return {path: read_file(path).decode(errors="surrogateescape") for path in paths if path.is_file()}
