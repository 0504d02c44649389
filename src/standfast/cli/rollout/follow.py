"""Prints the progress of a rollout until it completes or stops."""

import shlex
import time
from collections.abc import Callable
from typing import TextIO

from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.errors import UnreachableError
from standfast.linux.waiting import pause
from standfast.text import replace_unprintable
from standfast.wire.control.rollout import (
    RESUME_HINT,
    Rollout,
    RolloutOrder,
    RolloutPhase,
    resolve_rollout_state,
)

PAUSE_S = 0.3  # polling interval


def render_rollout_plan(order: RolloutOrder) -> str:
    """Describe what the rollout does and on which nodes."""
    actions = (shlex.join(order.command), order.unit, "a reboot" if order.reboot else "")
    by = f", requested by {order.operator}" if order.operator else ""
    return (
        replace_unprintable(f"{', then '.join(filter(None, actions))}: on {', then '.join(order.nodes)}{by}")
        + "\n"
    )


def render_outcome(rollout: Rollout) -> str:
    """Describe the rollout's outcome and the next step; "" while it is still running."""
    nodes = rollout.order.nodes
    if rollout.phase is RolloutPhase.DONE:
        return f"The rollout is done: {', '.join(nodes)}.\n"
    if rollout.is_running:
        return ""
    done, left = nodes[: rollout.finished], nodes[rollout.finished + 1 :]
    lines = [f"The rollout {'was cancelled' if rollout.is_cancelled else 'has stopped'} at {rollout.node}."]
    lines[0] += f" Done: {', '.join(done)}." if done else ""
    lines[0] += f" Not started: {', '.join(left)}." if left else ""
    if not rollout.is_cancelled:
        lines.append(RESUME_HINT)
    elif rollout.phase not in {RolloutPhase.WAITING, RolloutPhase.REFILLING}:
        lines.append(
            f"{rollout.node} stays in standby until you run: standfast node unstandby {rollout.node}"
        )
    return "".join(f"{line}\n" for line in lines)


def follow_rollout(
    cluster: ClusterClient, rollout: Rollout, out: TextIO, *, until: Callable[[Rollout], bool], told: int = 0
) -> Rollout:
    """Print progress after the first `told` lines, and return the rollout once it ends or stops. Raises StandfastError."""
    while True:
        out.writelines(
            f"{line.node}{'|' if line.is_output else ':'} {replace_unprintable(line.text)}\n"
            for line in rollout.list_lines_after(told)
        )
        out.flush()
        told = rollout.told
        if not rollout.is_running or until(rollout):
            return rollout
        pause(PAUSE_S)
        rollout = _poll_rollout(cluster, rollout, out)


def _poll_rollout(cluster: ClusterClient, last: Rollout, out: TextIO) -> Rollout:
    """Poll the rollout, allowing for the local daemon being unavailable during its own turn."""
    began_s, is_said = time.monotonic(), False
    while True:
        try:
            return resolve_rollout_state(last, cluster.send_rollout_request().rollout)
        except UnreachableError:
            away_s = time.monotonic() - began_s
            if away_s > last.order.limit_s:
                raise
            if away_s > 5 and not is_said:
                out.write(
                    'This node cannot reach the cluster now; run "standfast cluster rollout" on another node.\n'
                )
                out.flush()
                is_said = True
            pause(PAUSE_S)
