"""Fence agent metadata: the parameters and actions that an agent supports."""

from msgspec import Struct

from standfast.conf.fencing.fence_agent_quirks import is_fabric_fencing
from standfast.conf.fencing.fence_option_names import normalize_option_name
from standfast.conf.syntax.document import Element, Text

PARAMETERS_MAX = 500  # per agent; further parameters are ignored


class AgentParameter(Struct, frozen=True, kw_only=True):
    """A parameter of a fence agent. `obsoletes` is its former name."""

    name: str
    content: str = "string"
    default: str | None = None
    required: bool = False
    deprecated: bool = False
    obsoletes: str = ""
    shortdesc: str = ""


class AgentMetadata(Struct, frozen=True, kw_only=True):
    """The metadata of a fence agent.

    `on_target` lists the actions that affect the machine on which the agent runs. `automatic` means that a node
    fenced by this agent must be unfenced with the "on" action when it starts.
    """

    name: str
    shortdesc: str = ""
    parameters: tuple[AgentParameter, ...] = ()
    actions: frozenset[str] = frozenset()
    on_target: frozenset[str] = frozenset()
    automatic: bool = False

    def find_parameter(self, name: str) -> AgentParameter | None:
        """Return the parameter with this name, or None. Dashes and underscores are equivalent."""
        wanted = normalize_option_name(name)
        return next((p for p in self.parameters if normalize_option_name(p.name) == wanted), None)

    @property
    def default_action(self) -> str:
        """The action that the agent performs if none is specified."""
        action = self.find_parameter("action")
        return (action.default if action is not None else None) or "reboot"

    @property
    def is_fabric_fencing(self) -> bool:
        """Whether the agent does fabric fencing: it blocks storage or network access and leaves the node running."""
        return is_fabric_fencing(self.actions, is_automatic=self.automatic)


def read_agent_metadata(root: Element) -> AgentMetadata | None:
    """Parse the root element of a metadata document; return None if it does not describe a fence agent."""
    parameters = root.find_child("parameters")
    actions = root.find_child("actions")
    if root.name != "resource-agent" or parameters is None or actions is None:
        return None
    rows = actions.elements("action")
    return AgentMetadata(
        name=root.get("name") or "",
        shortdesc=root.get("shortdesc") or "",
        parameters=tuple(_parse_parameter(p) for p in parameters.elements("parameter")[:PARAMETERS_MAX]),
        actions=frozenset((row.get("name") or "").lower() for row in rows),
        on_target=frozenset((row.get("name") or "").lower() for row in rows if row.get("on_target") == "1"),
        automatic=any(
            (row.get("name") or "").lower() == "on" and row.get("automatic") == "1" for row in rows
        ),
    )


def _parse_parameter(element: Element) -> AgentParameter:
    content = element.find_child("content")
    said = element.find_child("shortdesc")
    words = "".join(child.text for child in said.children if isinstance(child, Text)) if said else ""
    return AgentParameter(
        name=element.get("name") or "",
        content=(content.get("type") if content else None) or "string",
        default=content.get("default") if content else None,
        required=element.get("required") == "1",
        deprecated=element.get("deprecated") == "1",
        obsoletes=element.get("obsoletes") or "",
        shortdesc=" ".join(words.split()),
    )
