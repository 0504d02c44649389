"""The XML documents of the Conga protocol, their common response header and their serialization.

Pure. The declaration, tabs and attribute order match the original ricci, because port scanners identify it by them.
"""

import re

from msgspec import Struct

DECLARATION = '<?xml version="1.0"?>\n'

_ESCAPES = {
    "&": "&amp;",
    "<": "&lt;",
    ">": "&gt;",
    '"': "&quot;",
    "'": "&apos;",
    "\t": "&#9;",
    "\n": "&#10;",
    "\r": "&#13;",
}
_ESCAPED = str.maketrans(_ESCAPES)
_NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")  # XML 1.0, production 2
_CLIENT_READS = 1024  # bytes that luci takes at once

VERSION = "1.0"


class Tag(Struct, frozen=True):
    """One element. `text` is that of an element without children."""

    name: str
    attributes: dict[str, str] = {}
    children: tuple[Tag, ...] = ()
    text: str = ""

    def get(self, name: str) -> str:
        """The attribute's value, "" where it is not there."""
        return self.attributes.get(name, "")

    def all(self, *names: str) -> tuple[Tag, ...]:
        """The children of these names, in order."""
        return tuple(child for child in self.children if child.name in names)

    def first(self, name: str) -> Tag | None:
        """The first child of this name."""
        return next(iter(self.all(name)), None)


def serialize_document(root: Tag) -> bytes:
    """Serialize a document. Characters that XML cannot represent, such as control characters, become U+FFFD."""
    data = (DECLARATION + _render_element(root, "")).encode()
    if len(data) % _CLIENT_READS == 1:
        # luci would take the document without its last newline, and then find that newline before the next one, where
        # its parser allows none.
        data = (DECLARATION + "\n" + _render_element(root, "")).encode()
    return data


def _render_element(tag: Tag, indent: str) -> str:
    head = " ".join(
        (tag.name, *(f'{name}="{_escape_text(value)}"' for name, value in sorted(tag.attributes.items())))
    )
    if not tag.children:
        return (
            f"{indent}<{head}>{_escape_text(tag.text)}</{tag.name}>\n" if tag.text else f"{indent}<{head}/>\n"
        )
    rows = "".join(_render_element(child, indent + "\t") for child in tag.children)
    return f"{indent}<{head}>\n{rows}{indent}</{tag.name}>\n"


def _escape_text(text: str) -> str:
    return _NOT_XML.sub("\ufffd", text).translate(_ESCAPED)


class HostInfo(Struct, frozen=True, kw_only=True):
    """The node; `cluster` and `alias` are "" where it belongs to none."""

    name: str
    cluster: str = ""
    alias: str = ""
    system: str = ""  # the distribution; shown only to authenticated clients
    has_guests: bool = False  # can run virtual machines; shown only to authenticated clients
    tells_cluster: bool = True  # whether unauthenticated clients see the cluster's names


def build_response(
    host: HostInfo, *, is_authenticated: bool, success: int | None = None, payload: tuple[Tag, ...] = ()
) -> Tag:
    """Return the greeting, or with `success` the answer to a request."""
    tells_cluster = is_authenticated or host.tells_cluster
    attributes = {
        "version": VERSION,
        "authenticated": format_boolean(is_authenticated),
        "hostname": host.name,
        "clustername": host.cluster if tells_cluster else "",
        "clusteralias": (host.alias or host.cluster) if tells_cluster else "",
    }
    if is_authenticated:
        attributes |= {"os": host.system, "xen_host": format_boolean(host.has_guests)}
    if success is not None:
        attributes["success"] = str(success)
    return Tag("ricci", attributes, payload)


def format_boolean(value: bool) -> str:
    """Return a boolean as the protocol spells it."""
    return "true" if value else "false"
