"""Decides whether the differences that a probe has found allow maintenance mode to end. Pure."""

from standfast.wire.control.maintenance import Difference, DifferenceKind
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode


def describe_exit_obstacle(differences: tuple[Difference, ...], *, force: bool) -> Reason:
    """Return why these differences keep the cluster in maintenance mode, or NO_REASON."""
    for difference in differences:
        if difference.kind is DifferenceKind.CONFLICT:
            return ReasonCode.SURVEY_CONFLICT(name=difference.subject, text=difference.text)
    for difference in () if force else differences:
        if difference.kind is DifferenceKind.ABSENT:
            return ReasonCode.SURVEY_INCOMPLETE(node=difference.subject)
        if difference.kind is DifferenceKind.DUPLICATE:
            return ReasonCode.SURVEY_DUPLICATE(service=difference.subject)
    return NO_REASON
