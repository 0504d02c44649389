"""Judges whether a server that has work to do makes progress. It writes no WAL.

A primary stalls while its flush position stands still, and either a process waits for the WAL or a test write to its
disks does not return. It also stalls, whatever its WAL does, while neither the test write nor one I/O of a process returns.
A standby stalls while its replay process is held up and does not run at all.
Stalls are counted in rounds, so that a pause of the observer or of the whole machine does not count.

Source: the PostgreSQL documentation, "Wait Events"; proc_pid_stat(5), proc_pid_status(5), proc_pid_io(5).
"""

import re
import subprocess
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.agents.contract import PROGRAM_PATH, OperationError, read_integer_parameter
from standfast.agents.postgresql import sql
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.observer_socket import Findings
from standfast.decoding import UnreadableError
from standfast.linux.process_table import read_proc_file

ROUND_S = 1
DEFAULT_TIMEOUT_S = 35  # a SCSI command times out after 30 s, and may then succeed on another path
PROBE_AFTER_S = 3  # of waits for I/O, or of unanswered queries, without a flush

_SAMPLE = """
    select not pg_is_in_recovery() as is_primary,
        case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_flush_lsn() end as position,
        bool_or(wait_event_type in ('IO', 'LWLock') and case when pg_is_in_recovery() then backend_type = 'startup'
            else wait_event ~* '^wal(write|sync|init|insert|bufmapping)' end) is true as is_waiting,
        bool_or(wait_event_type = 'IO') is true as has_pending_io,
        coalesce(array_agg(pid) filter (where coalesce(wait_event_type, 'IO') = 'IO'), '{}') as io_pids,
        max(pid) filter (where backend_type = 'startup') as replay_pid
    from pg_stat_get_activity(null)
"""
_PROBE_SCRIPT = """
    test -e "$1/PG_VERSION" || exit
    for volume in "$1" "$1/pg_wal" "$1"/pg_tblspc/*; do
        dd if=/dev/zero of="$volume/$2" count=1 conv=fsync; rm -f "$volume/$2"
    done
"""
_PROBE_FILE = "pgsql_tmp.probe"  # the prefix keeps it out of backups


class Activity(Struct, frozen=True):
    """The state of a process, and counters that change when it computes, reads, writes or completes a disk wait."""

    state: str = ""
    counters: tuple[bytes, ...] = ()

    @property
    def is_held_up(self) -> bool:
        """Whether a signal, a debugger or a disk keeps the process from running."""
        return self.state in {"T", "t", "D"}


class Sample(Struct, frozen=True):
    """A server at one moment. The default stands for one that is stopped, starting or shutting down."""

    is_primary: bool = False
    position: str = ""  # flushed by a primary, or replayed by a standby
    is_waiting: bool = False  # any process for the WAL of a primary, or a standby's replay for I/O or a lock
    has_pending_io: bool = False
    replay_pid: int | None = None
    replay: Activity = Activity()
    io_pids: tuple[int, ...] = ()  # including those without a wait event, which opening a file does not have
    io_waits: frozenset[tuple[int, Activity]] = frozenset()  # those of a primary that wait for a disk


class BlockedIo(Struct, frozen=True):
    """The processes that have waited for one I/O for `waiting_s`, and how long a test write has waited with them."""

    waits: frozenset[tuple[int, Activity]] = frozenset()
    waiting_s: int = 0
    probing_s: int = 0


class Progress(Struct, frozen=True):
    """The last sample, and how long each symptom has lasted since the server last made progress."""

    last: Sample = Sample()
    waiting_s: int = 0
    doubtful_s: int = 0
    probing_s: int = 0
    blocked: BlockedIo = BlockedIo()

    @property
    def needs_probe(self) -> bool:
        """Whether only a test write can tell if the primary's disks work."""
        is_blocked = self.blocked.waiting_s > 0 and self.blocked.waiting_s % PROBE_AFTER_S == 0
        return self.last.is_primary and (self.doubtful_s >= PROBE_AFTER_S or is_blocked)


def read_stall_timeout_s(instance: Instance) -> int:
    """Return how long a server may make no progress before it fails."""
    return read_integer_parameter(instance.env, "stall_timeout") or DEFAULT_TIMEOUT_S


def track_progress(
    before: Progress, sample: Sample | None, *, is_probing: bool, is_primary: bool
) -> Progress:
    """Return the state after a round. `sample` is None if the server has not answered, which alone is no stall.

    `is_primary` is the role in the cluster's order. It applies to a server that has not answered in that role yet.
    """
    progress = _track_position(before, sample, is_probing=is_probing, is_primary=is_primary)
    if sample is None:
        return replace(
            progress, blocked=before.blocked if is_probing else replace(before.blocked, probing_s=0)
        )
    if not (waits := before.blocked.waits & sample.io_waits):
        return replace(progress, blocked=BlockedIo(sample.io_waits))
    probing_s = before.blocked.probing_s + ROUND_S if is_probing else 0
    return replace(progress, blocked=BlockedIo(waits, before.blocked.waiting_s + ROUND_S, probing_s))


def _track_position(
    before: Progress, sample: Sample | None, *, is_probing: bool, is_primary: bool
) -> Progress:
    if sample is None and is_primary and not before.last.is_primary:
        return Progress(Sample(is_primary=True))
    if sample is None:
        waiting_s = max(0, before.waiting_s - ROUND_S)
    elif not sample.position or (sample.position, sample.replay) != (
        before.last.position,
        before.last.replay,
    ):
        return Progress(sample)
    else:
        waiting_s = before.waiting_s + ROUND_S if sample.is_waiting or sample.replay.is_held_up else 0
    is_doubtful = (sample is None or sample.has_pending_io) and not before.needs_probe
    return Progress(
        sample or before.last,
        waiting_s,
        before.doubtful_s + ROUND_S if is_doubtful else 0,
        before.probing_s + ROUND_S if is_probing else 0,
    )


def summarize_progress(progress: Progress) -> Findings:
    """Return the stall of a primary or a standby."""
    if progress.last.is_primary:
        return Findings(write_stall_s=max(progress.waiting_s, progress.probing_s, progress.blocked.probing_s))
    return Findings(replay_stall_s=progress.waiting_s, is_replay_suspended=progress.last.replay.state == "T")


def take_sample(instance: Instance) -> Sample | None:
    """Query the local server, and return None if it does not answer. This can hang with the disk."""
    server = instance.find_postmaster()
    if server is None or server.status != "ready":
        return Sample()
    with suppress(OperationError, OSError, UnreadableError):
        sample = sql.query_row(instance, _SAMPLE, Sample)
        if sample.is_primary:
            activities = ((pid, read_activity(pid)) for pid in sample.io_pids)
            return replace(sample, io_waits=frozenset(wait for wait in activities if wait[1].state == "D"))
        return replace(sample, replay=read_activity(sample.replay_pid)) if sample.replay_pid else sample
    return None


def read_activity(pid: int) -> Activity:
    """Return the activity of a process, as far as the kernel shows it."""
    state, counters = "", list[bytes]()
    with suppress(OSError, IndexError):
        fields = read_proc_file(pid, "stat").rpartition(b")")[2].split()
        state, counters = fields[0].decode(), fields[11:13]
        if state == "D":  # a long fsync changes no other counter
            counters += re.findall(rb"ctxt_switches:\s*([0-9]+)", read_proc_file(pid, "status"))
        counters.append(read_proc_file(pid, "io"))
    return Activity(state, tuple(counters))


def start_disk_probe(instance: Instance) -> subprocess.Popen[bytes]:
    """Start a process that exits once every volume of the copy has completed or refused a write."""
    words = ("/bin/sh", "-c", _PROBE_SCRIPT, "sh", str(instance.data), _PROBE_FILE)
    # Without the resource's variables, a stop does not wait for it.
    return instance.spawn(
        words, subprocess.DEVNULL, subprocess.DEVNULL, detach=True, variables={"PATH": PROGRAM_PATH}
    )
