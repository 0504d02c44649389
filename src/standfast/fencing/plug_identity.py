"""Detects a plug that its device labels with the name of another node than the one to be fenced.

This finds swapped cables before a healthy node is switched off. The right label proves nothing; only a drill does.
"""

import re
from collections.abc import Collection

from standfast.conf.fencing.fence_option_names import PLUG_KEYS, normalize_option_name
from standfast.conf.model import Arguments

_PARTS = re.compile(r"[^\w.-]+")


def get_configured_plugs(arguments: Arguments) -> tuple[str, ...]:
    """Return the plugs in a device's arguments, or () for a device that controls only one node."""
    given = [
        (normalize_option_name(key), value)
        for key, value in arguments
        if normalize_option_name(key) in PLUG_KEYS
    ]
    # Legacy keys take precedence, as in arguments.py.
    older = [value for key, value in given if key not in {"port", "plug"}]
    plugs = (older or [value for _, value in given] or [""])[-1]
    return tuple(plug.strip() for plug in plugs.split(",") if plug.strip())


def find_other_owner(listing: str, plugs: tuple[str, ...], victim: str, others: Collection[str]) -> str:
    """Return the other node after which one of the victim's plugs is named, or "".

    `listing` is the output of an agent's `list` action, with one line `PLUG,LABEL` for each plug.
    """
    labels = dict(_parse_plug_line(line) for line in listing.splitlines() if line.strip())
    for plug in plugs:
        words = _PARTS.split(f"{labels.get(plug, '')} {plug}".casefold())
        owners = {owner for word in words for owner in _find_named_nodes(word, (victim, *others))}
        if owners and victim not in owners:
            return min(owners)
    return ""


def _parse_plug_line(line: str) -> tuple[str, str]:
    plug, _, name = line.partition(",")
    return plug.strip(), name.partition(",")[0].strip()


def _find_named_nodes(word: str, nodes: Collection[str]) -> list[str]:
    """Return the nodes that a word of a label names. Whole names are compared, and either may lack its domain.

    A host name has no underscore, so that is a separator, as in "vapp1_psu", or else stands for a hyphen.
    """
    names = {node: node.casefold() for node in nodes}
    for candidates in ({word, word.replace("_", "-")}, set(word.split("_"))):
        short = {candidate.partition(".")[0] for candidate in candidates}
        exact = [node for node, name in names.items() if name in candidates]
        if found := exact or [
            node for node, name in names.items() if name in short or name.partition(".")[0] in candidates
        ]:
            return found
    return []
