"""Detects a repmgrd that would act on a server beside the cluster."""

import os
import re
from contextlib import suppress
from pathlib import Path

from standfast.errors import RefusedError
from standfast.linux.process_table import read_proc_file, scan_other_processes
from standfast.steps.postgresql.account import ServerAccount, build_refusal

_CONFIG_OPTION = re.compile(r"\0(?:-f\0?|--config-file[=\0])(/[^\0]+)")
_DATA_DIRECTORY = re.compile(r"^[ \t]*data_directory[ \t=]+'(/[^'\0\n]*)'", re.MULTILINE)


def require_no_repmgrd(data: Path, account: ServerAccount) -> None:
    """Raise RefusedError if the server's user runs a repmgrd, unless that is known to manage other data."""
    for process in scan_other_processes():
        with suppress(OSError):
            if process.name == "repmgrd" and _may_manage(process.pid, data, account):
                raise build_refusal(
                    f"repmgrd (process {process.pid}) would promote servers beside the cluster; "
                    "stop and disable it on every node"
                )


def _may_manage(pid: int, data: Path, account: ServerAccount) -> bool:
    if Path(f"/proc/{pid}").stat().st_uid != account.uid or not Path(f"/proc/{pid}/root{data}").samefile(
        data
    ):
        return False
    directories = []
    for file in _CONFIG_OPTION.findall(os.fsdecode(read_proc_file(pid, "cmdline"))):
        with suppress(RefusedError):
            directories = _DATA_DIRECTORY.findall(account.read_file(Path(file)) or "")
    return not directories or Path(directories[-1]).resolve() == data.resolve()
