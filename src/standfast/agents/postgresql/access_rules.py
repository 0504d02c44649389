"""Keeps the agent's lines at the top of pg_hba.conf and pg_ident.conf, where they precede the administrator's.

Source: the PostgreSQL documentation, "The pg_hba.conf File" and "User Name Maps".
"""

import re
from contextlib import suppress
from pathlib import Path

from standfast.agents.postgresql.instance import Instance, is_recent, read_text, update_file
from standfast.agents.postgresql.sql import AGENT_ROLE, ROLE

HBA, IDENT = "pg_hba.conf", "pg_ident.conf"
EDIT_S_MAX = 5.0  # how long an editor may leave a file truncated

# Release 580965e1 leaves a file alone if it begins with the first two lines.
_HBA_RULES = (
    f"hostssl replication,postgres {ROLE} all scram-sha-256",
    f"host replication,all {ROLE} all reject",
    f"local all {AGENT_ROLE} peer map={AGENT_ROLE}",
    f"host replication,all {AGENT_ROLE} all reject",
)
_MANAGED_LINE = re.compile(r"^.*# managed by Standfast\r?\n", re.MULTILINE)


def locate_access_files(instance: Instance) -> dict[str, Path]:
    """Return the server's pg_hba.conf and pg_ident.conf by these names, as far as their paths are known."""
    state = instance.state
    paths = {HBA: state.hba_file or state.settings.get("hba_file"), IDENT: state.settings.get("ident_file")}
    return {name: Path(path) for name, path in paths.items() if path}


def add_managed_lines(instance: Instance, name: str, text: str) -> str:
    """Return the text of pg_hba.conf or pg_ident.conf with the agent's lines at its top."""
    rules = _HBA_RULES if name == HBA else (f'{AGENT_ROLE} "{instance.account.pw_name}" {AGENT_ROLE}',)
    head = "".join(f"{rule} # managed by Standfast\n" for rule in rules)
    return text if text.startswith(head) else head + _MANAGED_LINE.sub("", text)


def restore_managed_lines(instance: Instance) -> bool:
    """Add the agent's lines to the files that lack them and can be written. Return whether one has changed."""
    has_changed = False
    for name, path in locate_access_files(instance).items():
        with suppress(OSError):
            # With only the agent's lines, an empty pg_hba.conf would become valid and lock out every client.
            if (text := read_text(path)) or (name == IDENT and not is_recent(path, EDIT_S_MAX)):
                has_changed |= update_file(path, add_managed_lines(instance, name, text))
    return has_changed
