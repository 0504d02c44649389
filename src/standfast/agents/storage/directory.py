"""The directory resource: files that follow their service. The node's copier does the work; see node/directories."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.contract import Exit, OperationError
from standfast.conf.directories import normalize_path
from standfast.linux.copier_client import call_copier
from standfast.linux.files import read_file
from standfast.linux.uncached_read import read_uncached
from standfast.linux.waiting import retry
from standfast.wire.directories import (
    IDENTITY_FILE,
    CopierAction,
    CopierAnswer,
    CopierCall,
    locate_serving_file,
)
from standfast.wire.paths import PREFIX_VARIABLE

START_S_MAX = 120.0
STOP_S_MAX = 120.0
RESTORE_S_MAX = 10.0  # how long the copier may take to write a deleted identity again
COPIER_S_MAX = 15.0  # how long the daemon may take to start or replace the copier


def _locate(env: Mapping[str, str]) -> tuple[str, Path]:
    path = normalize_path(contract.require_parameter(env, "path", "/var/lib/shop"))
    return path, Path(locate_serving_file(env.get(PREFIX_VARIABLE, ""), path))


def _call(env: Mapping[str, str], action: CopierAction, path: str, limit_s: float) -> CopierAnswer:
    """Return the copier's answer, or one with the reason why there is none."""

    def call() -> CopierAnswer:
        left_s = min(limit_s, contract.time_left_s(env))
        request = CopierCall(action=action, path=path, limit_s=0.8 * left_s)
        return call_copier(env.get(PREFIX_VARIABLE, ""), request, max(0.1, left_s))

    try:
        wait_s = min(COPIER_S_MAX, contract.time_left_s(env) / 2)
        return retry(call, lambda error: isinstance(error, ConnectionError | FileNotFoundError), wait_s, 0.05)
    except OSError:
        return CopierAnswer(
            error="the copier does not answer; it needs a running daemon; see: standfast doctor"
        )


def _start(env: Mapping[str, str], _out: TextIO) -> None:
    path, _ = _locate(env)
    if error := _call(env, CopierAction.START, path, START_S_MAX).error:
        raise OperationError(Exit.GENERIC, error)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    """Never fails: without the last pass, the cluster starts the service on no other node."""
    path, serving_file = _locate(env)
    if not serving_file.exists():
        return
    serving_file.unlink()
    answer = _call(env, CopierAction.STOP, path, STOP_S_MAX)
    if text := answer.error or answer.warning:
        contract.warn(out, f"{contract.get_instance_name(env)}: {text}")


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    path, serving_file = _locate(env)
    if not serving_file.exists():
        raise OperationError(Exit.NOT_RUNNING, "it is not started on this node")
    if problem := read_file(serving_file).decode(errors="replace"):  # nothing is sent, so the copies grow old
        raise OperationError(Exit.GENERIC, problem)
    try:
        wait_s = min(RESTORE_S_MAX, contract.time_left_s(env) / 2)
        read = partial(read_uncached, Path(path, IDENTITY_FILE))
        retry(read, lambda error: isinstance(error, FileNotFoundError), wait_s, 0.2)
    except OSError as error:
        raise OperationError(
            Exit.GENERIC,
            f"{path}/{IDENTITY_FILE} cannot be read: {error.strerror}; check that its disk is mounted",
        ) from error


main = contract.build_agent_entry_point("directory", _start, _stop, _status)


if __name__ == "__main__":
    contract.run(main)
