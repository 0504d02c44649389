"""Nodes of two releases in one cluster: what the log's records have gained since the first version of the protocol.

All members fold the same entries and compare fingerprints of their states. A node of an earlier release drops fields that it
does not know. So while one is a member the fingerprints leave them out, and `apply` computes as that release did
(ClusterState.protocol is the lowest version among the members).
Pure. How a field is added: docs/development.md.
"""

from collections.abc import Collection
from typing import Any

from msgspec import Struct, json, to_builtins

TOKEN_SINCE = 2  # the version of nodes that have today's defaults for corosync's token (conf/corosync/release_defaults.py)

FIELDS_SINCE: dict[int, frozenset[str]] = {
    2: frozenset(
        {
            *("serves", "brought", "newer_config", "unheard", "operator"),
            *("release", "remarks", "relapses", "device_failures", "unseen_ms"),
            "surroundings",
            "packed",
            "tour",
            "checked_by",
        }
    ),
}
"""The fields of replicated records that came with each version, by name: no earlier record has a field of that name."""

KINDS_SINCE: dict[int, frozenset[str]] = {
    2: frozenset(
        {
            "DeviceFailure",
            "LedgerAsked",
            "LedgerPage",
            "Relapse",
            "Remark",
            "Remarked",
            "SupportAsked",
            "SupportPage",
            "Surrounded",
            *("Rollout", "RolloutChange", "RolloutLine", "RolloutOrder", "RolloutPhase", "RolloutVerb"),
            "Toured",
        }
    ),
}
"""The records, and words of vocabularies ("ServiceState.paused"), that came with each version.

A node of an earlier one cannot read an entry that has them: none is sent, and none stands in the state, before
`ClusterState.protocol` is that high; nor is one sent while such a node is in the view and not yet a member.
"""

_LATER_KINDS = frozenset[str]().union(*KINDS_SINCE.values())


def is_unknown_to_first(record: Struct) -> bool:
    """Whether a node of the first release cannot read this entry or fact: it passes over it, and does not count it."""
    return record.__struct_config__.tag in _LATER_KINDS


def encoded(part: object, protocol: int) -> bytes:
    """Return the JSON of a part of the state, as a node that speaks this version of the protocol writes it."""
    if protocol >= max(FIELDS_SINCE):
        return json.encode(part, order="deterministic")
    later = frozenset(name for version, names in FIELDS_SINCE.items() if version > protocol for name in names)
    return json.encode(_without(to_builtins(part, order="deterministic"), later))


def _without(value: Any, names: Collection[str]) -> Any:
    if isinstance(value, dict):
        return {key: _without(part, names) for key, part in value.items() if key not in names}
    if isinstance(value, list | tuple):
        return [_without(part, names) for part in value]
    return value
