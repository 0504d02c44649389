"""The XML output of `clustat -x`. Pure."""

from collections.abc import Iterable, Mapping

from standfast.cli.rhcs.clustat_text import format_ctime, is_quorum_disk
from standfast.cli.service_state import encode_flag_bits, format_flag_names, get_state_number
from standfast.wire.control.protocol import NodeStatus, ServiceStatus, Status

Ages = Mapping[str, int]  # by node name ("" for none): how old the data about it is, in seconds

FORMAT_VERSION = "4.1.1"  # of the format, not of the program
_ESCAPES = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "\t": "&#9;", "\n": "&#10;", "\r": "&#13;"}
_BLANK_MIN = 0x20  # below it, XML 1.0 knows tab, newline and return only


def render_document(*sections: str) -> str:
    """Return the whole document around its sections."""
    body = "".join(sections)
    return f'<?xml version="1.0"?>\n<clustat version="{FORMAT_VERSION}">\n{body}</clustat>\n'


def render_cluster(status: Status) -> str:
    """Return the cluster and quorum elements. `groupmember` is whether the local service manager is active."""
    groupmember = any(member.local and member.manager for member in status.nodes)
    return (
        f'  <cluster name="{_escape_attribute(status.cluster)}" id="{status.cluster_id}" generation="{status.view_id}"/>\n'
        f'  <quorum quorate="{status.quorate:d}" groupmember="{groupmember:d}"/>\n'
    )


def render_nodes(members: Iterable[NodeStatus], ages: Ages) -> str:
    """Return the element for the nodes."""
    nodes = "".join(
        f'    <node name="{_escape_attribute(m.name)}" state="{m.online:d}" local="{m.local:d}" '
        f'estranged="{m.estranged and not is_quorum_disk(m):d}" rgmanager="{m.manager:d}" '
        f'rgmanager_master="0" qdisk="{is_quorum_disk(m):d}" '
        f'nodeid="0x{m.nodeid:08x}"{_render_age_attribute(ages[m.name])}/>\n'
        for m in members
    )
    return f"  <nodes>\n{nodes}  </nodes>\n"


def render_groups(services: Iterable[ServiceStatus], ages: Ages) -> str:
    """Return the element for the services; times are Unix time, and local time as text."""
    groups = "".join(
        f'    <group name="{_escape_attribute(s.name)}" '
        f'state="{get_state_number(s.state)}" state_str="{_escape_attribute(s.state)}" '
        f'flags="{encode_flag_bits(s)}" flags_str="{format_flag_names(s, " ")}" '
        f'owner="{_escape_attribute(s.owner or "none")}" last_owner="{_escape_attribute(s.last_owner or "none")}" '
        f'restarts="{s.restarts}" last_transition="{s.transition_s}" '
        f'last_transition_str="{format_ctime(s.transition_s)}"{_render_age_attribute(ages[s.owner or ""])}/>\n'
        for s in services
    )
    return f"  <groups>\n{groups}  </groups>\n"


def _render_age_attribute(seconds: int) -> str:
    """Return the Standfast-specific attribute that marks stale data."""
    return f' age="{seconds}"' if seconds else ""


def _escape_attribute(text: str) -> str:
    """Escape an attribute value. Characters that XML forbids become "?"."""
    return "".join(_ESCAPES.get(c) or (c if _is_xml_character(c) else "?") for c in text)


def _is_xml_character(character: str) -> bool:
    code = ord(character)
    return _BLANK_MIN <= code < 0xD800 or 0xE000 <= code < 0xFFFE or code > 0xFFFF  # XML 1.0, Char
