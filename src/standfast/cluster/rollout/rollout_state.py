"""The replicated state of `standfast cluster rollout`. At most one rollout exists, and it processes one node at a time.

Part of `apply`. Source: docs/dev/decisions/rollouts.md.
"""

from typing import assert_never

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire.control.rollout import (
    LINE_CHARS_MAX,
    LINES_MAX,
    Rollout,
    RolloutChange,
    RolloutLine,
    RolloutOrder,
    RolloutPhase,
    RolloutVerb,
)
from standfast.wire.health import WarningFields


class RolloutReported(Struct, frozen=True, tag="Toured", kw_only=True):
    """Reports a new rollout (`order`) or a `change` to the current one."""

    order: RolloutOrder | None = None
    change: RolloutChange | None = None


def apply_rollout_report(rollout: Rollout | None, fact: RolloutReported) -> Rollout | None:
    """Apply a report to the rollout. Return the same object if the report is outdated."""
    if rollout is None or rollout.is_over:
        if (
            fact.order is None
            or not fact.order.nodes
            or (rollout is not None and rollout.order.id == fact.order.id)
        ):
            return rollout
        return Rollout(
            order=fact.order, follows="" if rollout is None or rollout.is_cancelled else rollout.order.id
        )
    change = fact.change
    if change is None or (change.id, change.step) != (rollout.order.id, rollout.step):
        return rollout
    if change.verb is not RolloutVerb.CANCEL and bool(rollout.stopped) is not (
        change.verb is RolloutVerb.RESUME
    ):
        return rollout
    return _apply_change(_append_output(rollout, change), change)


def _apply_change(rollout: Rollout, change: RolloutChange) -> Rollout:
    text = change.text[:LINE_CHARS_MAX]
    later = replace(rollout, step=rollout.step + 1, awaits="")
    match change.verb:
        case RolloutVerb.SHOW:
            return rollout
        case RolloutVerb.AWAIT:
            return replace(rollout, awaits=text)
        case RolloutVerb.STOP:
            # Every node computes the default text, so rewording it would change the state digest.
            return replace(later, stopped=text or "it was stopped", phase=change.phase or rollout.phase)
        case RolloutVerb.RESUME:
            return replace(later, stopped="", phase=_choose_resume_phase(rollout))
        case RolloutVerb.CANCEL:
            return replace(later, is_cancelled=True)
        case RolloutVerb.ADVANCE if change.phase is RolloutPhase.DONE:
            finished = rollout.finished + 1
            is_last = finished == len(rollout.order.nodes)
            return replace(
                later, finished=finished, phase=RolloutPhase.DONE if is_last else RolloutPhase.WAITING
            )
        case RolloutVerb.ADVANCE:
            return replace(later, phase=change.phase or rollout.phase, boot=change.boot)
        case _:
            assert_never(change.verb)


def _choose_resume_phase(rollout: Rollout) -> RolloutPhase:
    """Return the phase in which a stopped rollout resumes.

    A command is repeated only after the node is confirmed empty again. A unit is not repeated, because it does not wait
    for a retry.
    """
    if rollout.phase is not RolloutPhase.RUNNING:
        return rollout.phase
    return RolloutPhase.RETURNING if rollout.order.unit else RolloutPhase.EMPTYING


def _append_output(rollout: Rollout, change: RolloutChange) -> Rollout:
    new = [RolloutLine(rollout.node, text[:LINE_CHARS_MAX], is_output=True) for text in change.output]
    if change.text:
        new.append(RolloutLine(rollout.node, change.text[:LINE_CHARS_MAX]))
    return replace(rollout, lines=(*rollout.lines, *new)[-LINES_MAX:], told=rollout.told + len(new))


def list_rollout_warnings(rollout: Rollout | None) -> tuple[WarningFields, ...]:
    """Return the status warning for a rollout that has stopped and needs an operator."""
    if rollout is None or rollout.is_over or not rollout.stopped:
        return ()
    problem = f"a rollout has stopped at {rollout.node}: {rollout.stopped}"
    return (WarningFields(problem, "see: standfast cluster rollout"),)


def format_drained_note_suffix(rollout: Rollout | None, name: str) -> str:
    """Return the suffix for a drained node's status note if a rollout is currently processing that node."""
    if rollout is None or not rollout.is_running or rollout.node != name:
        return ""
    return (
        f"; a rollout is updating it ({rollout.finished + 1} of {len(rollout.order.nodes)}, {rollout.phase})"
    )
