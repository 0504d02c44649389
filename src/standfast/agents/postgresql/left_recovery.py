"""Recognizes a secondary that has left recovery outside the agent, and has written on its primary's timeline.

The cluster compares copies by timeline and position. That is valid only while each timeline has one writer: the copy
whose promotion began it. A server that starts without standby.signal is not promoted. It performs a crash recovery,
and appends its own WAL to the same timeline, so its position says nothing about the primary's writes. Neither the
server nor pg_rewind can find the point of divergence, so only a seed repairs such a copy.

The agent therefore records which timeline a copy has followed, and looks for two kinds of evidence:

- The control file is no longer that of a standby. This covers a server that runs, has crashed, or was shut down.
- standby.signal was replaced or moved, and somebody else has started the server since. This covers a copy that was
  put back into standby mode by hand, which restores the state in the control file.

Neither counts on a timeline that the copy has begun itself, so a former primary and a manual promotion are accepted.
The evidence lasts until the data are replaced, because the agent does not start such a copy.

Source: the PostgreSQL sources, InitWalRecovery in xlogrecovery.c and StartupXLOG in xlog.c.
"""

from standfast.agents.postgresql.instance import FileTimes, Following, Instance
from standfast.agents.postgresql.observation import read_newest_history
from standfast.wire.replica_agent import RESEED_COMMAND


def has_left_recovery(instance: Instance) -> bool:
    """Return whether the data may contain WAL of their own on a timeline that another copy has begun."""
    following = instance.state.following
    if following is None and not instance.state.source:  # an earlier release records only the source
        return False
    # A backup has its primary's control file until its first start, which updates that before it renames the label.
    if (instance.data / "backup_label").exists():
        return False
    control = instance.read_control_file()
    if not control.identity or (following and following.identity != control.identity):
        return False
    if control.is_in_recovery and not (following and _was_started_with_another_signal(instance, following)):
        return False
    return not _has_begun_timeline(instance)


def describe_left_recovery(instance: Instance) -> str:
    """Return the problem of a copy for which `has_left_recovery` is true, with its remedy."""
    return (
        f"{instance.data} may have diverged: it was started without standby.signal, or with a new one; "
        f"to move these data aside and copy the primary's, run: {RESEED_COMMAND}"
    )


def record_following(instance: Instance) -> None:
    """Record the timeline and the files of a standby that has not left recovery. The caller saves the state.

    The timeline advances only while the copy has a source. Otherwise the newest one may be that of a manual promotion.
    """
    state = instance.state
    # A promotion removes standby.signal before it writes its history file, so the history must be read first.
    newest = int(read_newest_history(instance)[-1].name)
    times = _read_file_times(instance)
    control = instance.read_control_file()
    if state.source and times.signal_changed and control.is_in_recovery:
        identity, timeline = control.identity, newest
    elif state.following and times.signal_changed:
        identity, timeline = state.following.identity, state.following.timeline
    else:
        return
    state.following = Following(identity, timeline, state.fingerprint, times)


def _has_begun_timeline(instance: Instance) -> bool:
    """Return whether the newest timeline comes from a promotion of this copy. Only the agent's have an origin."""
    branch, state = read_newest_history(instance)[-1], instance.state
    if branch.origin:
        return branch.origin == state.promotion_origin
    return state.following is None or int(branch.name) > state.following.timeline


def _was_started_with_another_signal(instance: Instance, following: Following) -> bool:
    """Either change alone is harmless, and so are both in files that were copied or restored."""
    before, now = following.times, _read_file_times(instance)
    is_replaced = now.signal_written != before.signal_written
    # A new owner, mode or label for the whole directory also advances the change time of standby.signal.
    was_moved = now.signal_changed != before.signal_changed and now.version_changed == before.version_changed
    if not (is_replaced or was_moved) or now.started == before.started or not before.signal_changed:
        return False
    return instance.read_fingerprint() == following.fingerprint


def _read_file_times(instance: Instance) -> FileTimes:
    def read_times(name: str) -> tuple[int, int]:
        try:
            status = (instance.data / name).stat()
        except FileNotFoundError:
            return 0, 0
        return status.st_mtime_ns, status.st_ctime_ns

    signal_written, signal_changed = read_times("standby.signal")
    _, version_changed = read_times("PG_VERSION")
    started, _ = read_times("postmaster.opts")
    return FileTimes(signal_written, signal_changed, version_changed, started)
