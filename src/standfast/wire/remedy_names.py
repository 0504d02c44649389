"""Gives the commands in a remedy their primary names, for texts that cannot be reworded at their source.

Such a text is part of the replicated state, where every release must compute the same words, or comes from a node of an
earlier release. Rename only what is displayed. Pure.
"""

import re

PRIMARY_NAMES_SINCE = 4  # the protocol version of the first release that knows the primary names

PRIMARY_COMMANDS = {  # for commands that were superseded, not renamed; the remaining arguments are the same
    "clusvcadm -c": "standfast service repair",
    "clusvcadm -u": "standfast service unlock",
    "fence_ack_manual -O": "standfast fence confirm",
    "fence_node -v": "standfast fence node",
    "standfast drain": "standfast node standby",
    "standfast undrain": "standfast node unstandby",
}

_PRIMARY_PHRASES = {
    "clusvcadm -c ": "standfast service repair ",
    "clusvcadm -d ": "standfast service disable ",
    "clusvcadm -e ": "standfast service enable ",
    "clusvcadm -r ": "standfast service move ",
    "clusvcadm -u": "standfast service unlock",
    "clusvcadm -U ": "standfast service unfreeze ",
    "clusvcadm -Z ": "standfast service freeze ",
    "run: fence_ack_manual ": "run: standfast fence confirm ",
    "or: fence_node ": "or: standfast fence node ",
    "standfast down": "standfast node stop",
    "standfast maintenance off": "standfast cluster maintenance off",
    "standfast undrain ": "standfast node unstandby ",
    "standfast up": "standfast node start",
}
_RELEASED_PHRASE = re.compile("|".join(one if one.endswith(" ") else rf"{one}\b" for one in _PRIMARY_PHRASES))


def rename_commands(text: str) -> str:
    """Return `text` with the primary command in place of each released one."""
    return _RELEASED_PHRASE.sub(lambda match: _PRIMARY_PHRASES[match[0]], text)
