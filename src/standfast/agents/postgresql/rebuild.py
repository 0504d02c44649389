"""The background process that rewinds or seeds a copy. It may be killed at any point.

Source: pg_rewind(1), pg_basebackup(1).
"""

import os
import re
import select
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import Exit, OperationError, log_line, write_file_atomically
from standfast.agents.postgresql import processes, sql
from standfast.agents.postgresql.instance import (
    Condition,
    Instance,
    LocalState,
    switch_user,
    sync_directory,
    update_file,
)
from standfast.agents.postgresql.observation import observe_source
from standfast.agents.postgresql.shared_config import install_config
from standfast.agents.postgresql.standby import describe_unknown_data
from standfast.wire.replica_agent import ReplicaState

STALL_S_MAX = 900.0  # longest time without progress; checkpoints and the final fsync print nothing

_PERCENT = re.compile(rb"\(([0-9]{1,3})%\)")
_TAIL_BYTES = 400


def rebuild(instance: Instance, kind: str) -> None:
    """Rewind or seed the copy. A failure is left in the agent's state."""
    try:
        if kind == ReplicaState.REWINDING:
            _rewind(instance)
        else:
            _seed(instance)
    except (OperationError, OSError) as error:
        log_line(sys.stdout, str(error))
        shutil.rmtree(instance.work / "seed", ignore_errors=True)
        instance.state.problem = f"{kind} failed: {error}"
        instance.save_state()
        (instance.work / "progress").touch()


def _stop_server(instance: Instance) -> None:
    processes.shut_down(instance, STALL_S_MAX)
    if instance.find_postmaster():
        raise OperationError(Exit.GENERIC, "the server does not stop")


def _rewind(instance: Instance) -> None:
    conninfo = sql.build_conninfo(instance, instance.order.source)
    # pg_rewind reads both control files, and does nothing if they predate the fork.
    for server in (conninfo, ""):
        sql.run_sql(instance, "checkpoint", server, STALL_S_MAX)
    _stop_server(instance)
    instance.state = LocalState(condition=Condition.DAMAGED)
    instance.save_state()
    options = ("--no-ensure-shutdown", f"--target-pgdata={instance.data}", f"--source-server={conninfo}")
    _run_with_progress(instance, ReplicaState.REWINDING, (instance.find_program("pg_rewind"), *options))
    update_file(instance.data / "standby.signal", "")
    _finish(instance, Condition.REWOUND)


def _seed(instance: Instance) -> None:
    order, new = instance.order, instance.work / "seed"
    conninfo = sql.build_conninfo(instance, order.source)
    version = str(observe_source(instance).version)
    installed = instance.run((instance.find_program("postgres", version), "--version"))
    if not re.search(rf"\(PostgreSQL\) {version}(?![0-9])", installed):
        raise OperationError(
            Exit.GENERIC, f"{order.source} runs PostgreSQL {version}, but this node has {installed}"
        )
    shutil.rmtree(new, ignore_errors=True)
    previous = instance.work / "previous"
    if instance.state.condition is Condition.DAMAGED and previous.exists():
        previous = instance.work / "damaged"  # after an unfinished seed, "previous" holds the only old data
    if not instance.is_empty():
        shutil.rmtree(previous, ignore_errors=True)
    size = int(
        sql.run_sql(instance, "select sum(pg_database_size(oid)) from pg_database", conninfo, STALL_S_MAX)
    )
    if (free := shutil.disk_usage(instance.work).free) < size:
        raise OperationError(
            Exit.GENERIC,
            f"{instance.work} has {free >> 20} MiB free, but the database needs {size >> 20} MiB; free some space",
        )
    _stop_server(instance)
    options = (f"--pgdata={new}", f"--dbname={conninfo}", f"--slot={sql.derive_standby_name(order.node)}")
    program = instance.find_program("pg_basebackup", version)
    _run_with_progress(
        instance,
        ReplicaState.SEEDING,
        (program, *options, "--checkpoint=fast", "--no-manifest", "--no-password"),
    )
    update_file(new / "standby.signal", "")
    instance.refresh_data_id()
    if problem := describe_unknown_data(instance):
        if order.discard != instance.state.data_id:
            raise OperationError(Exit.GENERIC, problem)
        previous = instance.work / f"discarded-{order.discard}"
    if not instance.is_empty():
        instance.data.rename(previous)
    instance.state = LocalState(condition=Condition.DAMAGED)  # until it has its configuration
    instance.save_state()
    new.rename(instance.data)
    sync_directory(instance.data.parent)
    _finish(instance, Condition.INTACT)


def _finish(instance: Instance, condition: Condition) -> None:
    install_config(instance)
    instance.state = LocalState(condition=condition, timeline_writer=instance.order.source)
    with suppress(OperationError):
        instance.state.timeline = observe_source(instance).timeline
    instance.refresh_data_id()


def _run_with_progress(instance: Instance, kind: ReplicaState, words: Sequence[str]) -> None:
    """Run a program for as long as its progress messages change."""
    name, tail, last, give_up = Path(words[0]).name, b"", b"", time.monotonic() + STALL_S_MAX
    with instance.spawn((*words, "--progress"), subprocess.PIPE, subprocess.STDOUT) as process:
        assert process.stdout
        while select.select([process.stdout], [], [], max(0, give_up - time.monotonic()))[0]:
            if not (piece := os.read(process.stdout.fileno(), 65536)):
                break
            if piece != last:
                tail, last, give_up = (tail + piece)[-_TAIL_BYTES:], piece, time.monotonic() + STALL_S_MAX
            if found := _PERCENT.findall(tail):
                write_file_atomically(instance.work / "progress", f"{kind} {int(found[-1])}".encode())
        else:
            process.kill()
            raise OperationError(Exit.GENERIC, f"{name} made no progress for {STALL_S_MAX:.0f} s")
    if process.returncode:
        raise OperationError(
            Exit.GENERIC, " ".join(tail.decode(errors="replace").split()) or f"{name} was killed"
        )


def main() -> None:
    """Rebuild the copy that the environment describes."""
    instance = Instance(os.environ)
    with switch_user(instance.account):
        instance.load_state()
        rebuild(instance, sys.argv[1])


if __name__ == "__main__":
    main()
