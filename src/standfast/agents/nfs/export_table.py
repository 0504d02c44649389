"""The export table of the kernel's NFS server.

Each export is also recorded in a file below /run that /etc/exports.d links to. It therefore survives `exportfs -r`, but
not a reboot, after which another node may have the disk.

Source: exportfs(8), exports(5).
"""

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple, TextIO

from standfast.agents.contract import Exit, OperationError, get_run_directory, warn, write_file_atomically
from standfast.agents.nfs_common import PACKAGE
from standfast.agents.programs import run_program, summarize_failure
from standfast.wire.paths import PREFIX_VARIABLE


class Export(NamedTuple):
    """A directory, the clients that may use it, and their comma-separated options."""

    target: str
    path: str
    options: str = ""


def parse_exports(text: str) -> list[Export]:
    """Parse `exportfs -v`. After a long path, the client is on the next line."""
    return [
        Export("*" if target == "<world>" else target, path, options)
        for path, target, options in re.findall(r"(?m)^(/(?:[^\t\n]*\S)?) *\n?\t+([^\s(]+)\((.*)\)", text)
    ]


def list_exports() -> list[Export]:
    """Return this node's exports."""
    return parse_exports(_run_exportfs("-v"))


def add_export(env: Mapping[str, str], export: Export) -> None:
    """Export a directory, or replace its options without withdrawing it. Raises OperationError."""
    _run_exportfs("-i", *(("-o", export.options) if export.options else ()), _format_argument(export))
    record = _locate_record(env, export)
    with suppress(OSError):  # with a read-only /etc, only the monitor restores the export
        write_file_atomically(record, _format_line(export))
        _locate_links(env).mkdir(parents=True, exist_ok=True)
        (_locate_links(env) / record.name).symlink_to(record)


def is_export_recorded(env: Mapping[str, str], export: Export) -> bool:
    """Return whether `add_export` has last applied these options."""
    try:
        return _locate_record(env, export).read_bytes() == _format_line(export)
    except OSError:
        return False


def remove_export_record(env: Mapping[str, str], export: Export) -> None:
    """Keep `exportfs -r` from restoring an export."""
    with suppress(OSError):
        _locate_record(env, export).unlink()
    _remove_dangling_links(env)


def withdraw_export(export: Export) -> None:
    """Remove an export that is in the table. Raises OperationError."""
    _run_exportfs("-u", _format_argument(export._replace(path=os.path.realpath(export.path))))


def rebuild_table(env: Mapping[str, str], out: TextIO) -> None:
    """Replace the table with the recorded exports and those of /etc/exports. Raises OperationError.

    exportfs fails for one invalid line, but applies the others, so that is only a warning.
    """
    _remove_dangling_links(env)
    ended = run_program(("exportfs", "-r"), package=PACKAGE, leave_behind=True)
    if ended.returncode != 0:
        warn(out, f'"exportfs -r" failed: {summarize_failure(ended)}; fix /etc/exports on this node')


def _run_exportfs(*words: str) -> str:
    """Run exportfs. It is not awaited after a timeout, because flushing the kernel's caches can block on a disk."""
    ended = run_program(("exportfs", *words), package=PACKAGE, leave_behind=True)
    if ended.returncode != 0:
        raise OperationError(Exit.GENERIC, f'"exportfs {" ".join(words)}" failed: {summarize_failure(ended)}')
    return ended.stdout


def _remove_dangling_links(env: Mapping[str, str]) -> None:
    with suppress(OSError):
        for link in _locate_links(env).glob("standfast-*.exports"):
            if not link.exists():
                link.unlink(missing_ok=True)


def _locate_links(env: Mapping[str, str]) -> Path:
    return Path(env.get(PREFIX_VARIABLE) or "/", "etc/exports.d")


def _locate_record(env: Mapping[str, str], export: Export) -> Path:
    digest = sha256(os.fsencode(_format_argument(export))).hexdigest()[:16]
    return get_run_directory(env) / "exports" / f"standfast-{digest}.exports"


def _format_argument(export: Export) -> str:
    return f"[{export.target}]:{export.path}" if ":" in export.target else f"{export.target}:{export.path}"


def _format_line(export: Export) -> bytes:
    """Format a line of exports(5). exportfs warns unless the default no_subtree_check is explicit."""
    path = re.sub(rb"[^\w/.-]", lambda found: b"\\%03o" % found[0][0], os.fsencode(export.path))
    return path + f" {export.target}({f'no_subtree_check,{export.options}'.rstrip(',')})\n".encode()
