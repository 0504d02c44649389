"""Acknowledged problems. Like accepted file differences, they are stored as durable attributes of the cluster."""

from collections.abc import Iterable
from contextlib import suppress

from msgspec import json
from msgspec.structs import replace

from standfast.checksums import compute_checksum
from standfast.decoding import UnreadableError, from_json
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute
from standfast.wire.health import Acknowledgement, Problem, ProblemKind

ACKNOWLEDGED_PREFIX = "#acknowledged:"
ACCEPTED_FILE_PREFIX = "#accepted-file:"
BYTES_MAX = 4096
UNTIL_S_MAX = 10**11  # a later time cannot be displayed


def build_acknowledgement_write(problem: str, acknowledgement: Acknowledgement | None) -> NodeAttribute:
    """Return the attribute write that stores the acknowledgement for a problem's key, or with None deletes it."""
    value = None if acknowledgement is None else json.encode(acknowledgement).decode()
    return NodeAttribute(CLUSTER, _make_attribute_name(problem), value, AttributeKind.DURABLE)


def list_acknowledgements(attributes: Iterable[NodeAttribute]) -> list[Acknowledgement]:
    """Return the valid acknowledgements among the attributes, including expired ones that are not deleted yet."""
    found = []
    for attribute in attributes:
        if attribute.node == CLUSTER and attribute.name.startswith(ACKNOWLEDGED_PREFIX) and attribute.value:
            with suppress(UnreadableError):
                stored = from_json(attribute.value, Acknowledgement, bytes_max=BYTES_MAX)
                if (
                    attribute.name == _make_attribute_name(stored.problem)
                    and 0 < stored.until_s < UNTIL_S_MAX
                ):
                    found.append(stored)
    return found


def mark_acknowledged(
    problems: Iterable[Problem], attributes: Iterable[NodeAttribute], now_s: int
) -> list[Problem]:
    """Return the problems, each with its acknowledgement unless that has expired or the problem has become worse."""
    active = {
        stored.problem: stored for stored in list_acknowledgements(attributes) if now_s < stored.until_s
    }
    return [
        replace(problem, acknowledgement=stored)
        if (stored := active.get(problem.key))
        and problem.severity >= stored.severity
        and problem.extent <= stored.extent
        # A service's past failures have the same key as its present faults.
        and (stored.kind != ProblemKind.SERVICE_UNSTABLE or problem.kind == stored.kind)
        else problem
        for problem in problems
    ]


def _make_attribute_name(problem: str) -> str:
    return ACKNOWLEDGED_PREFIX + compute_checksum(problem.encode(), size=6)
