"""The background process that rewinds or seeds a copy. It may be killed at any point.

Both work on a directory in the agent's own, and rename it once it is complete and on disk. The data directory is
therefore either usable or missing, whatever else is lost.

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
from pathlib import Path

from standfast.agents.contract import Exit, OperationError, log_line, write_file_atomically
from standfast.agents.postgresql import processes, sql
from standfast.agents.postgresql.instance import (
    Instance,
    LocalState,
    read_text,
    switch_user,
    update_file,
)
from standfast.agents.postgresql.observation import observe_source
from standfast.agents.postgresql.shared_config import install_config, list_local_includes
from standfast.agents.postgresql.standby import describe_unknown_data
from standfast.linux.file_replacement import sync_directory
from standfast.wire.replica_agent import ReplicaState

STALL_S_MAX = 900.0  # longest time without progress; checkpoints and the final fsync print nothing

_PERCENT = re.compile(rb"\(([0-9]{1,3})%\)")
_TAIL_BYTES = 400


def rebuild(instance: Instance, kind: str) -> None:
    """Rewind or seed the copy. A failure is left in the agent's state."""
    try:
        _save_local_includes(instance)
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
    program = instance.find_program("pg_rewind")
    # pg_rewind reads both control files, and does nothing if they predate the fork.
    for server in (conninfo, ""):
        sql.run_sql(instance, "checkpoint", server, STALL_S_MAX)
    _stop_server(instance)
    target = instance.work / "rewind"
    _retire_unfinished_rewind(instance)
    _rename_durably(instance.data, target)
    options = ("--no-ensure-shutdown", f"--target-pgdata={target}", f"--source-server={conninfo}")
    _run_with_progress(instance, ReplicaState.REWINDING, (program, *options))
    _configure(instance.relocate(target))
    _activate(instance, target, is_rewound=True)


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
    _retire_unfinished_rewind(instance)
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
    instance.refresh_data_id()
    if problem := describe_unknown_data(instance):
        if order.discard != instance.state.data_id:
            raise OperationError(Exit.GENERIC, problem)
        previous = instance.work / f"discarded-{order.discard}"
    _configure(instance.relocate(new))
    if not instance.is_empty():
        _rename_durably(instance.data, previous)
    _activate(instance, new, is_rewound=False)


def _retire_unfinished_rewind(instance: Instance) -> None:
    """Keep what a failed rewind has left as the previous data."""
    if (target := instance.work / "rewind").exists():
        shutil.rmtree(instance.work / "previous", ignore_errors=True)
        _rename_durably(target, instance.work / "previous")


def _save_local_includes(instance: Instance) -> None:
    """Copy this node's own settings, which a rebuild replaces if they are in the data directory."""
    if instance.config.exists() and not describe_unknown_data(instance):
        names = {f"local-{path.name}": path for path in list_local_includes(instance)}
        for name, path in names.items():
            update_file(instance.work / name, read_text(path))
        for saved in instance.work.glob("local-*"):
            if saved.name not in names:
                saved.unlink()


def _configure(staged: Instance) -> None:
    """Make a directory start as a standby, with the primary's shared settings and this node's own."""
    update_file(staged.data / "standby.signal", "")
    install_config(staged)
    if staged.config.is_relative_to(staged.data):
        for path in list_local_includes(staged):
            path.unlink()
        for saved in staged.work.glob("local-*"):
            update_file(staged.config.parent / "conf.d" / saved.name.removeprefix("local-"), read_text(saved))


def _activate(instance: Instance, directory: Path, *, is_rewound: bool) -> None:
    """Make a complete directory the data directory. The old `data_id` is discarded first."""
    instance.state = LocalState(is_rewound=is_rewound)
    instance.save_state()
    _rename_durably(directory, instance.data)
    instance.refresh_data_id()


def _rename_durably(source: Path, target: Path) -> None:
    source.rename(target)
    for directory in (target.parent, source.parent):
        sync_directory(directory)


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
