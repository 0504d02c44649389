"""Wraps a systemd unit that updates this node in a rollout turn. Run by `standfast-ask@.service`."""

import time
from collections.abc import Mapping
from typing import TextIO

from msgspec.structs import replace

from standfast.cli.rollout import machine, pending_upgrades
from standfast.cli.rollout.cluster_client import ClusterClient
from standfast.cli.rollout.follow import follow_rollout
from standfast.cli.rollout.turn_checkpoint import get_checkpoint_path, read_checkpoint, write_checkpoint
from standfast.command_line.predicted_losses import require_force
from standfast.errors import StandfastError
from standfast.linux.systemd import query_systemd
from standfast.linux.waiting import pause
from standfast.wire.control.rollout import (
    BeginRollout,
    ChangeRollout,
    Rollout,
    RolloutChange,
    RolloutOrder,
    RolloutPhase,
    RolloutVerb,
)
from standfast.wire.paths import PREFIX_VARIABLE

PAUSE_S = 1.0  # polling interval while another node has its turn


def is_outside_cluster(environ: Mapping[str, str]) -> bool:
    """Return True if this node left the cluster cleanly or never joined it."""
    return machine.has_systemd(environ) and query_systemd("is-active", "standfastd") == "inactive"


def drain_before_systemd_unit(
    cluster: ClusterClient, order: RolloutOrder, out: TextIO, *, force: bool
) -> None:
    """Wait until this node is drained, unless the unit has no work. Raises StandfastError if the unit must not run."""
    if not pending_upgrades.has_pending_upgrades(order.unit):
        out.write(f"{order.unit} has nothing to install\n")
        return
    losses = cluster.predict_losses(order.nodes)
    require_force(losses, force=force, warn=lambda text: print(f"warning: {text}", file=out))
    rollout = follow_rollout(
        cluster,
        _start_rollout_when_free(cluster, order, out),
        out,
        until=lambda now: now.phase is RolloutPhase.RUNNING,
    )
    if rollout.is_running:
        return
    if not rollout.is_over:  # nothing was changed, so cancel it and let the next timer run retry
        if rollout.phase is not RolloutPhase.WAITING:
            cluster.drain(rollout.node, drained=False)
        cluster.send_rollout_request(
            ChangeRollout(RolloutChange(id=order.id, step=rollout.step, verb=RolloutVerb.CANCEL))
        )
    raise _make_refusal_error(order, rollout.stopped or "it was cancelled")


def record_unit_exit(environ: Mapping[str, str], unit: str) -> None:
    """Record that the unit has finished. The daemon may already have stopped for a reboot. Raises OSError."""
    path = get_checkpoint_path(environ.get(PREFIX_VARIABLE, ""))
    note = read_checkpoint(path)
    if note.unit == unit:
        write_checkpoint(path, replace(note, status=0))


def _start_rollout_when_free(cluster: ClusterClient, order: RolloutOrder, out: TextIO) -> Rollout:
    """Start the rollout, waiting for other nodes whose timers fire at the same time."""
    deadline_s, awaited = time.monotonic() + order.limit_s, ""
    while True:
        rollout = cluster.send_rollout_request().rollout
        if rollout is not None and rollout.order.id == order.id:
            return rollout
        if rollout is None or rollout.is_over:
            found = cluster.find_drain_obstacle(order.nodes[0], order)
            if (
                found and cluster.send_rollout_request().rollout == rollout
            ):  # otherwise another rollout just began
                raise _make_refusal_error(order, found)
            if not found:
                cluster.send_rollout_request(BeginRollout(order))
            continue
        if rollout.stopped or time.monotonic() > deadline_s:
            raise _make_refusal_error(
                order, f"the rollout at {rollout.node} has not finished; see: standfast cluster rollout"
            )
        if awaited != rollout.node:
            awaited = rollout.node
            out.write(f"waiting for the rollout at {awaited}\n")
            out.flush()
        pause(PAUSE_S)


def _make_refusal_error(order: RolloutOrder, why: str) -> StandfastError:
    return StandfastError(f"{order.unit} may not run now: {why}", code="rollout-refused")
