"""Gives the commands in a remedy their primary names, for texts that cannot be reworded at their source.

Such a text is part of the replicated state, where every release must compute the same words, or comes from a node of an
earlier release. Rename only what is displayed. Pure.
"""

import re

_FORMER_COMMANDS = (  # the former words, the primary ones, and whether the former can be run, to the same effect
    ("clusvcadm -c ", "standfast service repair ", True),
    ("clusvcadm -d ", "standfast service disable ", False),
    ("clusvcadm -e ", "standfast service enable ", False),
    ("clusvcadm -r ", "standfast service move ", False),
    ("clusvcadm -u", "standfast service unlock", True),
    ("clusvcadm -U ", "standfast service unfreeze ", False),
    ("clusvcadm -Z ", "standfast service freeze ", False),
    ("fence_ack_manual -O ", "standfast fence confirm ", True),
    ("fence_node -v ", "standfast fence node ", True),
    ("run: fence_ack_manual ", "run: standfast fence confirm ", False),
    ("or: fence_node ", "or: standfast fence node ", False),
    ("standfast down", "standfast node stop", False),
    ("standfast drain ", "standfast node standby ", False),
    ("standfast import pacemaker", "standfast cluster import pacemaker", False),
    ("standfast maintenance off", "standfast cluster maintenance off", False),
    ("standfast undrain ", "standfast node unstandby ", False),
    ("standfast up", "standfast node start", False),
)
PRIMARY_COMMANDS = {old.strip(): new.strip() for old, new, is_equivalent in _FORMER_COMMANDS if is_equivalent}
"""The primary commands that can be run in place of former ones."""

_PRIMARY_PHRASES = {old: new for old, new, _ in _FORMER_COMMANDS}
_RELEASED_PHRASE = re.compile(
    "|".join(phrase if phrase.endswith(" ") else rf"{phrase}\b" for phrase in _PRIMARY_PHRASES)
)


def rename_commands(text: str) -> str:
    """Return `text` with the primary command in place of each released one."""
    return _RELEASED_PHRASE.sub(lambda match: _PRIMARY_PHRASES[match[0]], text)
