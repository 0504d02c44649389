"""Observes a detached standby that has replayed a lock on a catalog which every login needs.

If the primary fails during a statement such as VACUUM FULL pg_authid, the lock outlasts every restart. Only a
promotion, or the WAL of a successor, releases it. Source: pg_waldump(1); the PostgreSQL documentation, "Hot Standby".
"""

import re
import subprocess

from standfast.agents.contract import Exit, OperationError
from standfast.agents.postgresql.instance import Instance
from standfast.agents.postgresql.login import map_waiting_logins
from standfast.agents.postgresql.observation import StandbyView, observe_standby, read_newest_history
from standfast.agents.postgresql.processes import list_children
from standfast.agents.postgresql.timelines import parse_lsn
from standfast.wire.postgresql_names import derive_standby_name

_WAL_END = re.compile(rb"WAL statistics between \S+ and ([0-9A-F]+/[0-9A-F]+):")


def inspect_standby(instance: Instance) -> StandbyView:
    """Query the local standby, or read its files if it has no source and its logins are locked. Raises OperationError."""
    try:
        return observe_standby(instance)
    except OperationError:
        server = instance.find_postmaster()
        if server is None or instance.state.source or not map_waiting_logins(server):
            raise
    # Without a source, no new receiver can log in. The WAL is therefore final once the last one has exited.
    receiver = max(list_children(server.pid, "walreceiver"), default=None)
    timeline, end = _read_wal_end(instance)
    return StandbyView(
        conninfo="",
        slots=frozenset(map(derive_standby_name, instance.peers)),  # they cannot be repaired now
        receiver_pid=receiver,
        is_wal_exhausted=receiver is None,
        is_blocked=False,
        is_paused=False,
        segment_bytes=instance.read_segment_bytes(),
        sender="",
        received=None,
        pending_restart=(),
        replayed=end,
        timeline=timeline,
        position=end,
        is_locked=True,
    )


def _read_wal_end(instance: Instance) -> tuple[int, int]:
    """Return the newest timeline and the end of its last complete record. Raises OperationError if it has none."""
    branch = read_newest_history(instance)[-1]
    high, low = divmod(max(branch.start, instance.read_control_file().checkpoint), 2**32)
    options = (f"--path={instance.data}/pg_wal", f"--timeline={branch.name}", f"--start={high:X}/{low:X}")
    words = (instance.find_program("pg_waldump"), "--stats", *options)
    with instance.spawn(words, subprocess.PIPE, subprocess.DEVNULL) as process:
        found = _WAL_END.search(process.communicate()[0])  # it always fails at the end of the WAL
    if found is None:
        raise OperationError(Exit.GENERIC, "logins wait for a lock, and pg_waldump finds no end of the WAL")
    return int(branch.name), parse_lsn(found[1].decode())
