"""The nfsexport resource: marks a file system as exported and ensures that the NFS server is running.

Its nfsclient children define the exports and their clients.
"""

from collections.abc import Mapping
from typing import TextIO

from standfast.agents import contract
from standfast.agents.nfs.ganesha import require_running_server
from standfast.agents.nfs_common import PACKAGE, build_nfs_agent, is_nfs_responding
from standfast.agents.programs import run_checked


def _start(env: Mapping[str, str], out: TextIO) -> None:
    _validate(env, out)
    if is_nfs_responding():
        return
    run_checked(("rpc.nfsd",), package=PACKAGE)
    if not is_nfs_responding():
        raise contract.OperationError(
            contract.Exit.GENERIC,
            f"the NFS server is not responding; enable it at boot, or install {PACKAGE}",
        )
    contract.log_line(out, "the NFS server was started")


def _stop(_env: Mapping[str, str], _out: TextIO) -> None:
    """Leave the server running, since other exports may use it."""


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    if not is_nfs_responding(limit_s=contract.get_probe_timeout_s(env)):
        raise contract.OperationError(contract.Exit.GENERIC, "the NFS server is not responding; see: dmesg")


def _require_ganesha_server(env: Mapping[str, str], out: TextIO) -> None:
    _validate(env, out)
    require_running_server(env)


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    contract.require_absolute_path(env, "path", "/srv/data")


_KERNEL = contract.build_operations(_start, _stop, _status, _validate, recover=_start)
_GANESHA = contract.build_operations(
    _require_ganesha_server, _stop, _require_ganesha_server, _validate, recover=_require_ganesha_server
)
main = build_nfs_agent("nfsexport", _KERNEL, _GANESHA)


if __name__ == "__main__":
    contract.run(main)
