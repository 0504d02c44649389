"""The names under which the copies of a replicated PostgreSQL database know each other. They are stored in its slots."""

import hashlib
import re

NAME_PREFIX = "standfast_"
SITE_PREFIX = (
    "standby_"  # an upstream keeps slots with this prefix through its failovers, like those of any other tool
)

_FIRST_USER_OID = 16384  # initdb assigns only lower object identifiers
_LARGE_OBJECTS_OID = 2613  # pg_largeobject


def derive_standby_name(node: str) -> str:
    """Return the slot and application name of a node. It needs no quoting, and differs for similar node names."""
    readable = re.sub("[^a-z0-9]", "_", node.lower())[:40]
    return f"{NAME_PREFIX}{readable}_{hashlib.sha256(node.encode()).hexdigest()[:8]}"


def derive_site_name(cluster: str, node: str) -> str:
    """Return the slot and application name that a node of a standby cluster has on its upstream."""
    return SITE_PREFIX + derive_standby_name(f"{cluster} {node}").removeprefix(NAME_PREFIX)


def is_user_data_file(name: str, size: int) -> bool:
    """Return whether a file in base, global or pg_tblspc is of a database, table or large object that a user has made."""
    if not name.isdecimal():
        return False
    return int(name) >= _FIRST_USER_OID or (int(name) == _LARGE_OBJECTS_OID and size > 0)
