"""The state that the kernel's NFS server reports: its threads, grace period and clients.

Source: nfsd(7).
"""

import re
from collections.abc import Mapping
from pathlib import Path

from msgspec.structs import replace

from standfast.agents.contract import build_helper_environment, parameter
from standfast.agents.nfs.state_directory import are_records_local, has_legacy_layout
from standfast.agents.nfs_common import CONTROL, LOCK_GRACE, STATE
from standfast.agents.servers.server_process import find_main_pid
from standfast.wire.resource_state import ResourcePart, ResourceState

_LISTED_CLIENTS_MAX = 50
_RESTART = "restart the service with: standfast service restart SERVICE"


def read_server_state(env: Mapping[str, str]) -> ResourceState:
    """Return the state of the running server."""
    clients = _list_clients()
    is_in_grace = "N" in {_read_text(CONTROL / "v4_end_grace"), _read_text(LOCK_GRACE)}
    state = ResourceState(
        summary=f"{len(clients)} NFS client{'s' * (len(clients) != 1)}{', grace period' * is_in_grace}",
        parts=(
            ResourcePart(
                "server", "grace" if is_in_grace else "serving", f"{_read_text(CONTROL / 'threads')} threads"
            ),
            *clients[:_LISTED_CLIENTS_MAX],
        ),
    )
    if are_records_local(env):
        problem = f"{parameter(env, 'path')} was full at the start, so new clients would lose their locks in a failover"
        return replace(state, problem=problem, remedy=f"free space, then {_RESTART}")
    needs_statd = "+3" in _read_text(CONTROL / "versions").split() and not has_legacy_layout(env)
    if needs_statd and find_main_pid(build_helper_environment(env, "rpc.statd")) is None:
        problem = "rpc.statd is not running, so NFSv3 clients cannot take or reclaim locks"
        return replace(state, problem=problem, remedy=f"make sure that rpcbind runs, then {_RESTART}")
    return state


def _list_clients() -> list[ResourcePart]:
    """Return the clients that the server knows. NFSv3 is stateless, so those appear only once they take a lock."""
    records = (_read_text(path).split() for path in Path(STATE).glob("sm/*"))
    versions = {
        words[-2]: {"NFSv3"} for words in records if len(words) > 1
    }  # each ends with the client and the server
    for text in map(_read_text, CONTROL.glob("clients/*/info")):
        found = re.search(r'(?ms)^address: "\[?([^"\]]+)\]?:\d+"$.*^minor version: (\d+)$', text)
        if found and not re.search(r"(?m)^status: (?!confirmed)", text):
            versions.setdefault(found[1], set()).add(f"NFSv4.{found[2]}")
    return [ResourcePart(name, "client", ", ".join(sorted(versions[name]))) for name in sorted(versions)]


def _read_text(path: Path) -> str:
    try:
        return path.read_text(errors="replace").rstrip("\0").strip()  # nlm_end_grace ends with a NUL
    except OSError:
        return ""
