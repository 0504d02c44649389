"""The state that a running resource reports about itself, such as the real servers of a load balancer.

An agent prints it as one line. Each change is replicated, so it must not contain counters or measurements.
"""

from msgspec import Struct, json

from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.ids import ServiceName
from standfast.wire.guest_disks import GuestDisks

STATE_PREFIX = "state: "
WHOLE_SERVICE = ""
"""The `resource` of the daemon's own report that a started service does not run. Its `summary` is a ServiceCondition."""
PARTS_MAX = 300
TEXT_CHARS_MAX = 300
LINE_BYTES_MAX = 64 * 1024


class ResourcePart(Struct, frozen=True, omit_defaults=True):
    """One member of a resource, such as a real server or an export. `state` is one word that the agent chooses."""

    name: str
    state: str
    detail: str = ""
    has_failed: bool = False
    lag_s: int | None = None  # of a copy of a directory; only the status has it


class ResourceState(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An agent's report. A `problem` is a warning, or critical if it `is_outage`; it causes no recovery."""

    summary: str = ""  # for the service's row in the status
    parts: tuple[ResourcePart, ...] = ()
    problem: str = ""
    remedy: str = ""
    is_outage: bool = False
    is_pending: bool = False  # only the next monitor can tell whether it serves clients
    disks: GuestDisks | None = None  # of a virtual machine
    # The daemon fills in the remaining fields.
    service: ServiceName = ServiceName("")
    resource: str = ""  # TYPE:NAME


def format_resource_state(state: ResourceState) -> str:
    """Return the line with which an agent reports its state."""
    return STATE_PREFIX + json.encode(state).decode()


def find_resource_state(output: str) -> ResourceState | None:
    """Return the last state in an agent's output with bounded, printable texts, or None if there is no valid one."""
    _, found, rest = f"\n{output}".rpartition(f"\n{STATE_PREFIX}")
    if not found:
        return None
    try:
        state = from_json(rest.partition("\n")[0], ResourceState, bytes_max=LINE_BYTES_MAX)
    except UnreadableError:
        return None
    parts = {_limit_text(part.name): part for part in state.parts[:PARTS_MAX]}
    return ResourceState(
        summary=_limit_text(state.summary),
        parts=tuple(
            ResourcePart(name, _limit_text(part.state), _limit_text(part.detail), part.has_failed)
            for name, part in parts.items()
        ),
        problem=_limit_text(state.problem),
        remedy=_limit_text(state.remedy),
        is_outage=state.is_outage and bool(state.problem),
        is_pending=state.is_pending,
        disks=state.disks,
    )


def _limit_text(text: str) -> str:
    return collapse_to_line(text, TEXT_CHARS_MAX)
