"""The text output of clustat, in the column layout of RHCS. Pure."""

from collections.abc import Iterable
from time import ctime

from standfast.cli import service_state
from standfast.ids import NodeId
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Membership, NodeState, NodeStatus, ServiceStatus, Status

WIDTH_MAX = 64  # of a column of names
STATE_WIDTH = 14
QUORUM_DISK_ID = 0


def render_status_header(status: Status, *, now_s: float) -> str:
    """Return the two lines above the tables and the blank one; `now_s` is Unix time, shown in local time."""
    quorum = "Quorate" if status.quorate else "Inquorate"
    return f"Cluster Status for {replace_unprintable(status.cluster)} @ {format_ctime(now_s)}\nMember Status: {quorum}\n\n"


def render_members(members: Iterable[NodeStatus], *, columns: int) -> str:
    """Return the member table; ids and statuses stand one column right of their headings, as they always did."""
    width = max(min(columns // 2, WIDTH_MAX), 1)
    lines = [
        f" {fit_to_width('Member Name', width)}ID   Status",
        f" {fit_to_width('------ ----', width)}---- ------",
    ]
    lines += [f" {fit_to_width(m.name, width)} {m.nodeid:4d} {format_member_status(m)}" for m in members]
    return "".join(f"{line}\n" for line in lines)


def render_services(services: Iterable[ServiceStatus], *, columns: int) -> str:
    """Return the service table; trailing blanks are part of it."""
    width = max(min((columns - 20) // 2, WIDTH_MAX), 1)
    rows = [("Service Name", "Owner (Last)", "State"), ("------- ----", "----- ------", "-----")]
    rows += [(s.name, _format_owner(s, width), _format_state(s)) for s in services]
    return "".join(
        f" {fit_to_width(name, width)} {fit_to_width(owner, width)} {fit_to_width(state, STATE_WIDTH)}\n"
        for name, owner, state in rows
    )


def render_service_blocks(services: Iterable[ServiceStatus]) -> str:
    """Return the long form, one block a service; times are local, and "never" is the epoch."""
    return "Service Information\n------- -----------\n\n" + "".join(
        f"Service Name      : {replace_unprintable(s.name)}\n"
        f"  Current State   : {replace_unprintable(s.state)} ({service_state.get_state_number(s.state)})\n"
        f"  Flags           : {service_state.format_flag_names(s, ', ') or 'none'} ({service_state.encode_flag_bits(s)})\n"
        f"  Owner           : {replace_unprintable(s.owner or 'none')}\n"
        f"  Last Owner      : {replace_unprintable(s.last_owner or 'none')}\n"
        f"  Last Transition : {format_ctime(s.transition_s)}\n"
        "\n"
        for s in services
    )


def format_member_status(member: NodeStatus) -> str:
    """Return a member's status with its flags, such as "Online, Local, rgmanager"."""
    words = ["Online" if member.online else "Offline"]
    if member.local:
        words.append("Local")
    if member.estranged and not is_quorum_disk(member):
        words.append("Estranged")
    if member.manager:
        words.append("rgmanager")
    if member.decides:
        words.append("decides")
    if is_quorum_disk(member):
        words.append("Quorum Disk")
    return ", ".join(words)


def list_quorum_disk_rows(status: Status) -> tuple[NodeStatus, ...]:
    """Return the pseudo-member for the quorum disk, if one is enabled. It is online while its votes count."""
    if status.election is None or not status.election.quorum_disk:
        return ()
    is_online = status.election.device_votes > 0
    joined_s = next((node.membership.joined_s for node in status.nodes if node.local), 0)
    row = NodeStatus(
        name=status.election.quorum_disk,
        nodeid=NodeId(QUORUM_DISK_ID),
        online=is_online,
        local=False,
        estranged=True,
        manager=False,
        membership=Membership(state=NodeState.MEMBER if is_online else NodeState.DEAD, joined_s=joined_s),
    )
    return (row,)


def is_quorum_disk(member: NodeStatus) -> bool:
    """Whether a member is the quorum disk: a pseudo-member with ID 0 that is not among the configured nodes."""
    return member.estranged and member.nodeid == QUORUM_DISK_ID


def format_ctime(unix_s: float) -> str:
    """Return a Unix time as ctime(3) writes it, without the newline; a time beyond the calendar stays a number."""
    try:
        return ctime(unix_s)
    except OverflowError, ValueError, OSError:
        return str(unix_s)


def fit_to_width(text: str, width: int) -> str:
    """Return `text` cut and filled to exactly `width` characters."""
    return f"{replace_unprintable(text):<{width}.{width}}"


def _format_owner(service: ServiceStatus, width: int) -> str:
    if service.state in service_state.PARENTHESISED_STATES:
        return f"({replace_unprintable(service.last_owner or 'none'):.{max(width - 2, 0)}})"
    return service.owner or "none"


def _format_state(service: ServiceStatus) -> str:
    letters = service_state.format_flag_letters(service)
    if not letters:
        return service.state
    return f"{fit_to_width(service.state, STATE_WIDTH - len(letters) - 2)}[{letters}]"
