"""Detects OCF agents that work only in a clone, from their metadata and source code.

Such agents wait to be promoted, or expect other copies. As an ordinary service, rabbitmq-cluster deletes its data at
every failover.

Read and tested: all agents of resource-agents 4.12 (Debian) and of its August 2026 source, and drbd of drbd-utils
9.
"""

import re
from collections.abc import Mapping

_DOCUMENT = re.compile(r"<\?xml(?:(?!<\?xml).)*?</resource-agent>", re.DOTALL)
_HAS_ROLES = re.compile(r"<action\s[^>]{0,1000}name=[\"']?promote\b")
# Matches a test for whether roles are in use; a negated test ("if not, fail") does not count.
_ROLES_OPTIONAL = re.compile(
    r"(?<![!\s])\s*\bocf_is_ms\b|^\s*ocf_is_ms\b|-n \"?\$\{?OCF_RESKEY_CRM_meta_(?:clone|master|promoted)_max",
)
_NEEDS_PRIMARY = 'needs the primary role; put its service in <clone primaries="1">'
_NEED_OTHER_COPIES = frozenset({"ocf.heartbeat.rabbitmq-cluster"})


def explain_pacemaker_dependency(text: str, kind: str = "") -> str:
    """Return why the agent with this source and type cannot run outside a clone, or "" if it can."""
    if text and kind.lower() in _NEED_OTHER_COPIES:
        return "it needs other running copies; put its service in a <clone>"
    if not _HAS_ROLES.search(text):
        return ""
    code = (
        line for line in _DOCUMENT.sub("", text).splitlines() if not line.lstrip().startswith(("#", ": "))
    )
    return "" if any(map(_ROLES_OPTIONAL.search, code)) else f"it {_NEEDS_PRIMARY}"


def find_role_parameters(kind: str, values: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return each parameter that makes an otherwise usable agent need roles, and the reason. `kind` is in lower case."""
    if kind == "ocf.heartbeat.pgsql" and (mode := values.get("rep_mode")) in {"sync", "async"}:
        return [("rep_mode", f'rep_mode="{mode}" {_NEEDS_PRIMARY}')]
    return []
