"""The names under which the copies of a replicated PostgreSQL database know each other. They are stored in its slots."""

import hashlib
import re

NAME_PREFIX = "standfast_"


def derive_standby_name(node: str) -> str:
    """Return the slot and application name of a node. It needs no quoting, and differs for similar node names."""
    readable = re.sub("[^a-z0-9]", "_", node.lower())[:40]
    return f"{NAME_PREFIX}{readable}_{hashlib.sha256(node.encode()).hexdigest()[:8]}"
