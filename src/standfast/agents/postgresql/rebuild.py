"""The background process that rewinds or seeds a copy. It may be killed at any point.

Both work on a stage (layout.py), and activate it once it is complete and on disk. The live data are therefore either
usable or missing, whatever else is lost.

Source: pg_rewind(1), pg_basebackup(1); pgBackRest's command reference, "Restore Command".
"""

import os
import re
import select
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError, log_line, parameter, write_file_atomically
from standfast.agents.postgresql import (
    archive,
    history_files,
    layout,
    processes,
    site_config,
    sql,
    staging,
    wal_spool,
)
from standfast.agents.postgresql.instance import (
    HOLDING,
    Following,
    Instance,
    LocalState,
    find_wal_volume,
    read_text,
    switch_user,
    update_file,
)
from standfast.agents.postgresql.observation import BUNDLE, fetch_updates, observe_source, read_newest_history
from standfast.agents.postgresql.shared_config import install_config, list_local_includes
from standfast.agents.postgresql.shell_commands import build_command_environment, expand_command
from standfast.agents.postgresql.standby import describe_unknown_data, holds_unused_database
from standfast.agents.postgresql.standby_files import inspect_standby
from standfast.agents.postgresql.timelines import is_on_timeline, is_segment_of
from standfast.decoding import from_json
from standfast.linux.file_replacement import sync_directory
from standfast.linux.waiting import wait_until
from standfast.wire.replica_agent import RESEED_COMMAND, ReplicaState

STALL_S_MAX = 900.0  # longest time without progress; checkpoints and the final fsync print nothing
MEASURE_S = 5.0  # interval for measuring what a silent command has restored

_PERCENT = re.compile(rb"\(([0-9]{1,3})%\)")
_TAIL_BYTES = 400
_LINKED_WAL = "rewind-wal"  # a stage with hard links to the WAL of a copy that is being rewound
_LABEL_SEGMENT = re.compile(r"^START WAL LOCATION: .*\(file [0-9A-F]{8}([0-9A-F]{16})\)", re.MULTILINE)
_TABLESPACES = """select jsonb_agg(r) from (
    select oid::text, pg_tablespace_location(oid) as location, pg_tablespace_size(oid) as size from pg_tablespace) r"""


class Tablespace(Struct, frozen=True):
    """A tablespace of the source. Those in the data directory have no absolute location."""

    oid: str
    location: str
    size: int


def rebuild(instance: Instance, kind: str) -> None:
    """Rewind or seed the copy. A failure is left in the agent's state."""
    try:
        staging.finish_move(instance)
        staging.discard_stage(instance, _LINKED_WAL)
        save_local_includes(instance)
        site_config.save_files(instance)
        if kind == ReplicaState.REWINDING:
            _rewind(instance)
        else:
            _seed(instance)
    except (OperationError, OSError) as error:
        log_line(sys.stdout, str(error))
        with suppress(OperationError, OSError):
            staging.discard_stage(instance, "seed")
        instance.state.problem = f"{kind} failed: {error}"
        instance.save_state()
        (instance.work / "progress").touch()


def fill_stage(
    instance: Instance, name: str, command: str, tablespaces: Mapping[str, Path], expected_bytes: int = 0
) -> Path:
    """Run the administrator's command that restores a backup into a new stage, and return the stage.

    In the command, %p is the data directory, and %t are pgBackRest's options for the tablespaces, whose locations
    are given by OID. Raises OperationError.
    """
    if tablespaces and "%t" not in re.findall("%.", command) and f"{HOLDING}/{name}" not in command:
        raise OperationError(
            Exit.GENERIC,
            "the command would overwrite the tablespaces in place; add %t to pgBackRest's options",
        )
    staging.discard_stage(instance, name)
    stage = staging.create_stage(instance, name)
    parts = {oid: staging.create_part(instance, location, name) for oid, location in tablespaces.items()}
    options = shlex.join(f"--tablespace-map={oid}={part}" for oid, part in parts.items())
    words = ("/bin/sh", "-c", expand_command(command, {"p": shlex.quote(str(stage)), "t": options}))
    _run_with_progress(
        instance,
        ReplicaState.SEEDING,
        words,
        variables=build_command_environment(instance),
        measure=lambda: (_measure_files(stage, *parts.values()), expected_bytes),
    )
    if not instance.relocate(stage).read_control_file().identity:
        raise OperationError(Exit.GENERIC, f"the command has not restored a data directory into {stage}")
    stage.chmod(0o700)
    (stage / "pg_wal").mkdir(mode=0o700, exist_ok=True)
    (stage / "postmaster.pid").unlink(missing_ok=True)
    staging.sync_volumes(instance, stage, *parts.values())
    return stage


def _stop_server(instance: Instance) -> None:
    processes.shut_down(instance, STALL_S_MAX)
    if instance.find_postmaster():
        raise OperationError(Exit.GENERIC, "the server does not stop")


def _rewind(instance: Instance) -> None:
    conninfo = sql.build_conninfo(instance, instance.order.source)
    program = instance.find_program("pg_rewind")
    layout.check_layout(instance)
    # pg_rewind reads both control files, and does nothing if they predate the fork.
    sql.run_sql(instance, "checkpoint", conninfo, STALL_S_MAX)
    # A server that answers no query relies on the restartpoint of its shutdown.
    if (
        (server := instance.find_postmaster())
        and server.status == "ready"
        and not inspect_standby(instance).is_from_files
    ):
        sql.run_sql(instance, "checkpoint", "", STALL_S_MAX)
    _stop_server(instance)
    _retire_unfinished_rewind(instance)
    staging.set_aside(instance, "rewind")
    staged = instance.relocate(layout.locate_stage(instance, "rewind"))
    wal_spool.unshare_segments(staged.data / "pg_wal")
    options = ("--no-ensure-shutdown", f"--target-pgdata={staged.data}", f"--source-server={conninfo}")
    with _keep_common_wal(instance, staged):
        _run_with_progress(instance, ReplicaState.REWINDING, (program, *options, "--progress"))
    configure_stage(staged)
    staging.activate(instance, "rewind", state=LocalState(is_rewound=True, following=_read_following(staged)))


@contextmanager
def _keep_common_wal(instance: Instance, staged: Instance) -> Iterator[None]:
    """Put back the WAL from before the fork that pg_rewind deletes because the source no longer has it.

    The recovery begins where the last common checkpoint began. pg_rewind keeps at most the WAL from where it ended.
    """
    wal, volume = staged.data / "pg_wal", find_wal_volume(staged.data)
    if volume:
        links = staging.create_part(instance, layout.get_volume(volume), _LINKED_WAL)
    else:
        links = staging.create_stage(instance, _LINKED_WAL)
    try:
        segment_bytes = staged.read_segment_bytes()
        with suppress(OSError):  # the source may have all that is needed
            for segment in wal.glob("[0-9A-F]" * 24):
                (links / segment.name).hardlink_to(segment)
        yield
        history, first = (
            read_newest_history(staged),
            _LABEL_SEGMENT.search(read_text(staged.data / "backup_label")),
        )
        for link in links.iterdir():
            is_needed = (
                first and link.name[8:] >= first[1] and is_segment_of(history, link.name, segment_bytes)
            )
            if is_needed and not (wal / link.name).exists():
                link.rename(wal / link.name)
        sync_directory(wal)
    finally:
        staging.discard_stage(instance, _LINKED_WAL)


def _seed(instance: Instance) -> None:
    order = instance.order
    source = observe_source(instance)
    version = str(source.version)
    if instance.has_recorded_lineage():
        archive.release_reused_timelines(instance, source.history)
    installed = instance.run((instance.find_program("postgres", version), "--version"))
    if not re.search(rf"\(PostgreSQL\) {version}(?![0-9])", installed):
        raise OperationError(
            Exit.GENERIC, f"{order.source} runs PostgreSQL {version}, but this node has {installed}"
        )
    staging.discard_stage(instance, "seed")
    _retire_unfinished_rewind(instance)
    if not instance.is_empty():
        staging.discard_stage(instance, "previous")
    listing = sql.run_sql(instance, _TABLESPACES, sql.build_conninfo(instance, order.source), STALL_S_MAX)
    tablespaces = from_json(listing, list[Tablespace], bytes_max=staging.JOURNAL_BYTES_MAX)
    own = layout.list_tablespaces(instance.data) if instance.has_recorded_lineage() else {}
    locations = {
        tablespace.oid: own.get(tablespace.oid, Path(tablespace.location))
        for tablespace in tablespaces
        if tablespace.location.startswith("/")
    }
    layout.check_layout(instance, locations.values(), version)
    _make_room(instance, tablespaces, locations)
    _stop_server(instance)
    is_restored = _try_seed_command(instance, locations, sum(tablespace.size for tablespace in tablespaces))
    if not is_restored:
        _copy_source(instance, version, tablespaces, locations)
    instance.refresh_data_id()
    previous = "previous"
    if problem := describe_unknown_data(instance):
        if order.discard != instance.state.data_id and not holds_unused_database(instance):
            raise OperationError(Exit.GENERIC, problem)
        previous = f"discarded-{instance.state.data_id}"
    staged = instance.relocate(layout.locate_stage(instance, "seed"))
    configure_stage(staged)
    state = LocalState(is_rewound=is_restored, is_restored=is_restored, following=_read_following(staged))
    staging.activate(instance, "seed", previous, state)


def _read_following(staged: Instance) -> Following:
    """Return the timeline of data that have just come from the primary."""
    return Following(staged.read_control_file().identity, int(read_newest_history(staged)[-1].name))


def _make_room(instance: Instance, tablespaces: list[Tablespace], locations: Mapping[str, Path]) -> None:
    """Delete the old data if the new ones fit only in their place. Raises OperationError if they do not fit.

    Only an operator's reseed gives up the live data, and only if they are an ordinary copy of the database.
    """
    if not _describe_shortage(instance, tablespaces, locations):
        return
    staging.discard_stage(instance, "previous")
    if not (shortage := _describe_shortage(instance, tablespaces, locations)):
        return
    old = (instance.data, *layout.list_tablespaces(instance.data).values())
    if describe_unknown_data(instance) or _describe_shortage(instance, tablespaces, locations, old):
        raise OperationError(Exit.GENERIC, f"{shortage}; free some space")
    if not instance.order.discard or instance.order.discard != instance.state.data_id:
        raise OperationError(
            Exit.GENERIC, f"{shortage}; to delete this copy's data first, run: {RESEED_COMMAND}"
        )
    _stop_server(instance)
    staging.set_aside(instance, "previous")
    staging.discard_stage(instance, "previous")


def _describe_shortage(
    instance: Instance,
    tablespaces: list[Tablespace],
    locations: Mapping[str, Path],
    deleted: Sequence[Path] = (),
) -> str:
    """Return which disk would be too small for the source's data even without the `deleted` directories, or ""."""
    base = staging.create_stage(instance, "seed")
    needed, directories = Counter[int](), {}
    for directory in filter(Path.exists, deleted):
        needed[directory.stat().st_dev] -= _measure_files(directory)
    for tablespace in tablespaces:
        directory = locations.get(tablespace.oid, base.parent)
        directories[device := directory.stat().st_dev] = directory
        needed[device] += tablespace.size
    for device, directory in directories.items():
        if (free := shutil.disk_usage(directory).free) < needed[device]:
            return f"{directory} has {free >> 20} MiB free, but the database needs {needed[device] >> 20} MiB"
    return ""


def _try_seed_command(instance: Instance, locations: Mapping[str, Path], size: int) -> bool:
    """Restore a backup that can catch up with the primary, if there is a command. Return whether that succeeded."""
    command, state = parameter(instance.env, "seed_command"), instance.state
    if not command or (state.is_restored and state.is_rewound):  # the last backup has never caught up
        return False
    try:
        staged = instance.relocate(fill_stage(instance, "seed", command, locations, size))
        source, control = observe_source(instance), staged.read_control_file()
        if control.identity != instance.order.identity:
            raise OperationError(Exit.GENERIC, f"the backup is of another database ({control.identity})")
        if not is_on_timeline(source.history, control.timeline, control.checkpoint):
            raise OperationError(Exit.GENERIC, "the backup is of a timeline that the primary has left")
        # The server would start without the files of a tablespace, and only fail when they are read.
        if layout.list_tablespaces(staged.data) != {
            oid: layout.locate_part(location, "seed") for oid, location in locations.items()
        }:
            raise OperationError(Exit.GENERIC, "the backup's tablespaces are not those that %t names")
        (staged.data / "recovery.signal").unlink(missing_ok=True)
        history_files.replace_history(staged, source.timeline, source.history_file)
        update_file(staged.data / BUNDLE, os.fsdecode(bytes.fromhex(fetch_updates(instance).bundle_hex)))
    except (OperationError, OSError) as error:
        log_line(sys.stdout, f"seed_command failed, so pg_basebackup is used: {error}")
        return False
    return True


def _copy_source(
    instance: Instance, version: str, tablespaces: list[Tablespace], locations: Mapping[str, Path]
) -> None:
    order = instance.order
    staging.discard_stage(instance, "seed")
    words = [
        instance.find_program("pg_basebackup", version),
        f"--pgdata={staging.create_stage(instance, 'seed')}",
        f"--dbname={sql.build_conninfo(instance, order.source)}",
        *([f"--slot={slot}"] if (slot := instance.get_source_slot()) else []),
        *("--checkpoint=fast", "--no-manifest", "--no-password", "--progress"),
    ]
    for tablespace in tablespaces:
        if tablespace.oid in locations:
            paths = (
                tablespace.location,
                str(staging.create_part(instance, locations[tablespace.oid], "seed")),
            )
            words.append("--tablespace-mapping=" + "=".join(path.replace("=", "\\=") for path in paths))
    if volume := layout.choose_wal_volume(instance):
        words.append(f"--waldir={staging.create_part(instance, volume, 'seed')}")
    if rate := parameter(instance.env, "seed_rate"):
        words.append(f"--max-rate={rate}")
    _run_with_progress(instance, ReplicaState.SEEDING, words)


def _retire_unfinished_rewind(instance: Instance) -> None:
    """Keep what a failed rewind has left as the previous data."""
    if layout.locate_stage(instance, "rewind").exists():
        staging.discard_stage(instance, "previous")
        staging.rename_stage(instance, "rewind", "previous")


def save_local_includes(instance: Instance) -> None:
    """Copy this node's own settings, which a rebuild replaces if they are in the data directory."""
    if instance.config.exists() and (instance.has_recorded_lineage() or not describe_unknown_data(instance)):
        names = {f"local-{path.name}": path for path in list_local_includes(instance)}
        for name, path in names.items():
            update_file(instance.work / name, read_text(path))
        for saved in instance.work.glob("local-*"):
            if saved.name not in names:
                saved.unlink()


def configure_stage(staged: Instance) -> None:
    """Make a directory start as a standby, with the primary's shared settings and this node's own."""
    update_file(staged.data / "standby.signal", "")
    wal_spool.forget_pending(staged)
    if staged.order.upstream:
        site_config.install_files(staged)
    else:
        install_config(staged)
    if staged.config.is_relative_to(staged.data):
        for path in list_local_includes(staged):
            path.unlink()
        for saved in staged.work.glob("local-*"):
            update_file(staged.config.parent / "conf.d" / saved.name.removeprefix("local-"), read_text(saved))


def _measure_files(*directories: Path) -> int:
    size = 0
    for parent, _, names in (walked for directory in directories for walked in os.walk(directory)):
        for name in names:
            with suppress(OSError):
                size += Path(parent, name).lstat().st_blocks * 512
    return size


def _run_with_progress(
    instance: Instance,
    kind: ReplicaState,
    words: Sequence[str],
    *,
    variables: Mapping[str, str] | None = None,
    measure: Callable[[], tuple[int, int]] | None = None,
) -> None:
    """Run a program for as long as its messages change, or the bytes done that `measure` returns with those expected."""
    name = "the command" if measure else Path(words[0]).name
    tail, last, done, percent = b"", b"", 0, 0
    changed_at = measured_at = time.monotonic()
    with instance.spawn(
        words, subprocess.PIPE, subprocess.STDOUT, detach=True, variables=variables
    ) as process:
        assert process.stdin
        assert process.stdout
        process.stdin.close()
        while True:
            # A command may redirect its output, or leave it to a background process, so its end means nothing.
            has_exited = process.poll() is not None
            if select.select([process.stdout], [], [], 0 if has_exited else MEASURE_S)[0]:
                if not (piece := os.read(process.stdout.fileno(), 65536)):
                    wait_until(lambda: process.poll() is not None, MEASURE_S, processes.POLL_S)
                elif piece != last:
                    tail, last, changed_at = (tail + piece)[-_TAIL_BYTES:], piece, time.monotonic()
            if has_exited:
                break
            if measure and time.monotonic() - measured_at >= MEASURE_S:
                before, (done, expected), measured_at = done, measure(), time.monotonic()
                changed_at = measured_at if done != before else changed_at
                percent = min(99, 100 * done // expected) if expected else 0
            elif not measure and (found := _PERCENT.findall(tail)):
                percent = int(found[-1])
            write_file_atomically(instance.work / "progress", f"{kind} {percent}".encode())
            if time.monotonic() - changed_at > STALL_S_MAX:
                os.killpg(process.pid, signal.SIGKILL)
                raise OperationError(Exit.GENERIC, f"{name} made no progress for {STALL_S_MAX:.0f} s")
    if process.returncode:
        raise OperationError(
            Exit.GENERIC,
            " ".join(tail.decode(errors="replace").split())
            or f"{name} ended with status {process.returncode}",
        )


def main() -> None:
    """Rebuild the copy that the environment describes."""
    instance = Instance(os.environ)
    with switch_user(instance.account):
        instance.load_state()
        rebuild(instance, sys.argv[1])


if __name__ == "__main__":
    main()
