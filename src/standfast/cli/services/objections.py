"""Asks the daemon whether a node can be spared."""

from standfast.operations.daemon_client import DaemonRequestSender
from standfast.text import replace_unprintable
from standfast.wire.objections import CALL_S_MAX, GetObjections, Objection, Objections


def fetch_shutdown_blockers(ask: DaemonRequestSender, node: str | None = None) -> tuple[Objection, ...]:
    """Return why a node must stay up; nothing if the daemon is too old to tell. Raises UnreachableError."""
    answer = ask(GetObjections(node), timeout_s=CALL_S_MAX)
    return answer.objections if isinstance(answer, Objections) else ()


def render_warnings(objections: tuple[Objection, ...], node: str) -> str:
    """Return one warning line for each objection."""
    return "".join(f"warning: {replace_unprintable(objection.describe(node))}\n" for objection in objections)
