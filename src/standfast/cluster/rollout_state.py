"""The tour of `standfast rollout` in the replicated state: there is one at most, and one node has its turn.

Pure; part of `apply`. Source: docs/decisions/0035-a-rollout-is-part-of-the-state.md.
"""

from typing import assert_never

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire.rollout import (
    LINE_CHARS_MAX,
    LINES_MAX,
    Tour,
    TourChange,
    TourLine,
    TourOrder,
    TourPhase,
    TourVerb,
)

TOUR_SINCE = 2  # the version of the protocol in which there are tours


class Toured(Struct, frozen=True, tag=True, kw_only=True):
    """Report: an operator here wants a tour, or it is to change."""

    order: TourOrder | None = None
    change: TourChange | None = None


def toured(tour: Tour | None, fact: Toured) -> Tour | None:
    """Return the tour after a report; the very same one where that came too late."""
    if tour is None or tour.is_over:
        if (
            fact.order is None
            or not fact.order.nodes
            or (tour is not None and tour.order.id == fact.order.id)
        ):
            return tour
        return Tour(order=fact.order, follows="" if tour is None or tour.is_cancelled else tour.order.id)
    change = fact.change
    if change is None or (change.id, change.step) != (tour.order.id, tour.step):
        return tour
    if change.verb is not TourVerb.CANCEL and bool(tour.stopped) is not (change.verb is TourVerb.RESUME):
        return tour
    return _changed(_told(tour, change), change)


def _changed(tour: Tour, change: TourChange) -> Tour:
    text = change.text[:LINE_CHARS_MAX]
    later = replace(tour, step=tour.step + 1, awaits="")
    match change.verb:
        case TourVerb.SHOW:
            return tour
        case TourVerb.AWAIT:
            return replace(tour, awaits=text)
        case TourVerb.STOP:
            return replace(later, stopped=text or "it was stopped", phase=change.phase or tour.phase)
        case TourVerb.RESUME:
            return replace(later, stopped="", phase=_resumed(tour))
        case TourVerb.CANCEL:
            return replace(later, is_cancelled=True)
        case TourVerb.ADVANCE if change.phase is TourPhase.DONE:
            finished = tour.finished + 1
            is_last = finished == len(tour.order.nodes)
            return replace(later, finished=finished, phase=TourPhase.DONE if is_last else TourPhase.WAITING)
        case TourVerb.ADVANCE:
            return replace(later, phase=change.phase or tour.phase, boot=change.boot)
        case _:
            assert_never(change.verb)


def _resumed(tour: Tour) -> TourPhase:
    """A command is run again only on a node that was found empty again; a unit does not wait for a second chance."""
    if tour.phase is not TourPhase.RUNNING:
        return tour.phase
    return TourPhase.RETURNING if tour.order.unit else TourPhase.EMPTYING


def _told(tour: Tour, change: TourChange) -> Tour:
    new = [TourLine(tour.node, text[:LINE_CHARS_MAX], is_output=True) for text in change.output]
    if change.text:
        new.append(TourLine(tour.node, change.text[:LINE_CHARS_MAX]))
    return replace(tour, lines=(*tour.lines, *new)[-LINES_MAX:], told=tour.told + len(new))


def tour_warning(tour: Tour | None) -> tuple[str, ...]:
    """Return what every user is told of a tour that waits for a person."""
    if tour is None or tour.is_over or not tour.stopped:
        return ()
    return (f"a rollout has stopped at {tour.node}: {tour.stopped}; see: standfast rollout",)


def tour_note(tour: Tour | None, name: str) -> str:
    """Return what is added to the note of a drained node whose turn it is."""
    if tour is None or not tour.goes_on or tour.node != name:
        return ""
    return f"; it has its turn in a rollout ({tour.finished + 1} of {len(tour.order.nodes)}, {tour.phase})"
