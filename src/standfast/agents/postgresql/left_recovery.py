"""Recognizes a secondary that has left recovery outside the agent, and has written on its primary's timeline.

The cluster compares copies by timeline and position. That is valid only while each timeline has one writer: the copy
whose promotion began it. A server that starts without standby.signal is not promoted. It performs a crash recovery,
and appends its own WAL to the same timeline, so its position says nothing about the primary's writes. Neither the
server nor pg_rewind can find the point of divergence, so only a seed repairs such a copy.

The agent therefore records which timeline a copy has followed, and looks for two kinds of evidence:

- The control file is no longer that of a standby. This covers a server that runs, has crashed, or was shut down.
- standby.signal has changed, somebody else has started the server, and the copy has a new checkpoint. This covers a
  copy that was put back into standby mode by hand, which restores the state in the control file.

Neither counts on a timeline that the copy has begun itself, so a former primary and a manual promotion are accepted.
The agent does not start such a copy, so the evidence lasts.

The second kind is only a suspicion: chown -R changes the times of standby.signal as a rename does, and no other file
time shows that there was no rename as well. Only the data can clear it. A crash recovery ends with a checkpoint,
before the first write, whereas a standby only adopts the checkpoints of its primary. So the copy is intact if the
checkpoint in its control file is in the primary's WAL. Its own WAL files prove nothing, and neither does streaming:
a diverged standby can connect, overwrites its last segment with the primary's, and confirms what it receives.

Source: the PostgreSQL sources, InitWalRecovery in xlogrecovery.c, and StartupXLOG, PerformRecoveryXLogAction and
CreateRestartPoint in xlog.c.
"""

from msgspec import structs

from standfast.agents.contract import OperationError
from standfast.agents.postgresql.instance import ControlFile, FileTimes, Following, Instance
from standfast.agents.postgresql.observation import has_source_wal, observe_source, read_newest_history
from standfast.agents.postgresql.stopped_wal import locate_record_data
from standfast.agents.postgresql.wal_records import WalLayout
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
    if control.is_in_recovery and not (following and _is_suspect(instance, following, control)):
        return False
    return not _has_begun_timeline(instance)


def describe_left_recovery(instance: Instance) -> str:
    """Return the problem of a copy for which `has_left_recovery` is true, with its remedy."""
    cause = "it was started without standby.signal"
    if instance.read_control_file().is_in_recovery:
        cause = (
            "it was started by hand after a change to standby.signal, and no primary has confirmed its data"
        )
    return (
        f"{instance.data} may have diverged: {cause}; "
        f"to move these data aside and copy the primary's, run: {RESEED_COMMAND}"
    )


def compare_with_primary(instance: Instance) -> None:
    """Accept a suspect standby if the order's source is a primary whose WAL contains the standby's last checkpoint."""
    # The times are read first, so that they do not cover a start that comes after the checkpoint.
    state, times, control = instance.state, _read_file_times(instance), instance.read_control_file()
    if not (state.following and control.is_in_recovery and has_left_recovery(instance)):
        return
    try:
        observe_source(instance)
        is_intact = _has_source_checkpoint(instance, control)
    except OperationError:  # the copy stays suspect, and the next call tries again
        return
    if is_intact:
        state.following = structs.replace(state.following, times=times, checkpoint=control.checkpoint)
        instance.save_state()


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
    state.following = Following(identity, timeline, times, control.checkpoint)


def _has_begun_timeline(instance: Instance) -> bool:
    """Return whether the newest timeline comes from a promotion of this copy. Only the agent's have an origin."""
    branch, state = read_newest_history(instance)[-1], instance.state
    if branch.origin:
        return branch.origin == state.promotion_origin
    return state.following is None or int(branch.name) > state.following.timeline


def _is_suspect(instance: Instance, following: Following, control: ControlFile) -> bool:
    """Return whether a standby has all the traces of a run without standby.signal.

    Copied or restored files are no exception: the cluster relies on them as soon as they seem to have caught up.
    """
    before, now = following.times, _read_file_times(instance)
    return (
        before.signal_changed not in {0, now.signal_changed}
        and before.started != now.started
        and following.checkpoint != control.checkpoint
    )


def _has_source_checkpoint(instance: Instance, control: ControlFile) -> bool:
    remaining, layout = control.checkpoint_data, WalLayout(*instance.read_wal_sizes())
    for position, length in locate_record_data(control.checkpoint, len(remaining), layout):
        if not has_source_wal(instance, position, remaining[:length]):
            return False
        remaining = remaining[length:]
    return True


def _read_file_times(instance: Instance) -> FileTimes:
    def read_times(name: str) -> tuple[int, int]:
        try:
            status = (instance.data / name).stat()
        except FileNotFoundError:
            return 0, 0
        return status.st_mtime_ns, status.st_ctime_ns

    _, signal_changed = read_times("standby.signal")
    started, _ = read_times("postmaster.opts")
    return FileTimes(signal_changed, started)
