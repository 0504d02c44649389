"""Names the elements and attributes of cluster.conf as the commands do, for people who have not seen the XML."""

from typing import Protocol

_NOUNS = {
    "altname": "link address",
    "clusternode": "node",
    "device": "fence device",
    "failoverdomain": "failover domain",
    "failoverdomainnode": "node",
    "fencedevice": "fence device",
    "healthcheck": "health check",
    "import": "iSCSI import",
    "interface": "link",
    "method": "fence method",
    "unfence": "the unfencing",
}
_KEYS = ("name", "address", "ref", "addr", "linknumber", "subsys", "domain", "service", "attribute", "path")
_MAIN_SECTIONS = frozenset({"cluster", "cman", "fence_daemon", "rm", "totem"})
SETTING_GROUPS = _MAIN_SECTIONS | {"action", "attribute", "capacity", "demand", "dlm", "logging"}
"""The elements that commands present as settings of their parent."""


class NamedElement(Protocol):
    """An element, with or without its position."""

    @property
    def name(self) -> str:
        """The tag."""

    def get(self, name: str) -> str | None:
        """Return the value of an attribute, or None."""


def find_element_key(element: NamedElement) -> str | None:
    """Return the value that tells an element from its siblings of the same kind."""
    return next((value for name in _KEYS if (value := element.get(name)) is not None), None)


def format_resource_type(name: str) -> str:
    """Return an element's name, or TYPE:NAME, with an OCF agent spelled as in commands: ocf:heartbeat:Dummy."""
    return name.replace(".", ":", 2) if name.startswith("ocf.") else name


def describe_element(element: NamedElement) -> str:
    """Return a name such as "fence device pdu" or "ip 10.1.4.150"."""
    if element.name == "quorumd":
        return "the quorum device" if element.get("model") == "net" else "the quorum disk"
    kind = format_resource_type(element.name)
    return f"{_NOUNS.get(kind, kind)} {find_element_key(element) or ''}".rstrip()


def format_setting_key(element: NamedElement, attribute: str) -> str:
    """Return the key with which a command sets an attribute, such as "token" or "monitor.interval"."""
    if element.name == "attribute":
        return f"attribute.{element.get('name') or ''}"
    if element.name == "action":
        action, depth = element.get("name"), element.get("depth")
        parts = ("monitor" if action == "status" else action, depth not in ("0", "*") and depth, attribute)
        return ".".join(part for part in parts if part)
    return f"{element.name}.{attribute}" if element.name in SETTING_GROUPS - _MAIN_SECTIONS else attribute


def describe_setting(element: NamedElement, attribute: str) -> str:
    """Return a name such as "token" or "recovery of service web"."""
    key = format_setting_key(element, attribute)
    return key if element.name in SETTING_GROUPS else f"{key} of {describe_element(element)}"
