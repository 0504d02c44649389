"""Resource agent metadata: parameters, actions, and the start and stop order of child types."""

import re
from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, structs

from standfast.conf.model import ResourceElement
from standfast.conf.policy_model import ACTION_ROLES, Role
from standfast.quantities import parse_whole_seconds

TIME_S_MAX = 2**31 - 1  # longest duration in metadata or an attribute; a longer one is read as 0
LEVEL_MAX = 100  # highest start or stop level of a child type
RESERVED_TYPE = "action"  # <action> inside a resource overrides an action of its agent

# The possessive ++ prevents catastrophic backtracking on long runs of digits.
_TIME = re.compile(r"(?:[0-9]++[smhdwy]?)+", re.IGNORECASE)
_NUMBER = re.compile(r"\s*([+-]?[0-9]{1,18})")


class Parameter(Struct, frozen=True):
    """A <parameter> element: an attribute that the resource may have in cluster.conf.

    `inherit` is either `attribute` (from the parent) or `type%attribute` (from the nearest ancestor of that type).
    A `default` of "" is a value, while None means no default. `content`, `choices`, `obsoletes` (the former name)
    and `shortdesc` are for documentation and editors only.
    """

    name: str
    shortdesc: str = ""
    unique: bool = False
    primary: bool = False
    required: bool = False
    inherit: str | None = None
    reconfig: bool = False
    default: str | None = None
    content: str = "string"
    choices: tuple[str, ...] = ()
    obsoletes: str = ""


class Action(Struct, frozen=True, kw_only=True, gc=False):
    """An <action> element. A timeout of 0 means none, and an interval of 0 means never.

    `timeout_written` means that the timeout comes from cluster.conf rather than from the agent. `automatic` on a
    fence agent's "on" action means that a fenced node must be unfenced when it starts.
    """

    name: str
    depth: int = 0
    timeout_s: int = 0
    interval_s: int = 0
    timeout_written: bool = False
    automatic: bool = False


class ChildTypeOrdering(Struct, frozen=True, kw_only=True):
    """A <child> element: the start and stop levels (1..100) of a child type; 0 is the default level."""

    type: str
    start: int = 0
    stop: int = 0
    forbid: bool = False


class AgentMetadata(Struct, frozen=True, kw_only=True):
    """The parsed output of `AGENT meta-data`. The first parameter names the resource.

    `status_word` is "monitor" for an agent that declares monitor but not status; its monitor actions then appear in
    `actions` as "status".
    """

    type: str
    parameters: tuple[Parameter, ...] = ()
    actions: tuple[Action, ...] = ()
    role_checks: tuple[tuple[Role, Action], ...] = ()  # the status checks declared for one role
    children: tuple[ChildTypeOrdering, ...] = ()
    maxinstances: int = 0  # 0: unlimited
    init_on_add: bool = True
    destroy_on_delete: bool = True
    status_word: str = "status"
    shortdesc: str = ""
    hints: bool = False  # the parameters' `required` and `unique` flags are advisory
    refusal: str = ""  # why no resource of the type can run outside a clone

    @property
    def primary(self) -> Parameter | None:
        """The parameter whose value names the resource, or None if the agent has no parameters."""
        return self.parameters[0] if self.parameters else None

    @property
    def is_promotable(self) -> bool:
        """Whether the agent declares both `promote` and `demote`."""
        return {"promote", "demote"} <= {action.name for action in self.actions}


Agents = Mapping[str, AgentMetadata]
"""Agent metadata keyed by lower-case type, as returned by `index_agents_by_type`."""


def index_agents_by_type(agents: Iterable[AgentMetadata]) -> dict[str, AgentMetadata]:
    """Index agents by lower-case type, in alphabetical order. The first agent of each type wins."""
    found: dict[str, AgentMetadata] = {}
    for agent in agents:
        found.setdefault(agent.type.lower(), agent)
    return dict(sorted(found.items()))


def apply_resource_defaults(agents: Agents, defaults: Sequence[ResourceElement]) -> dict[str, AgentMetadata]:
    """Return the agents with their parameter defaults overridden by <resource-defaults>.

    An overridden parameter is no longer inherited. Primary and unique parameters cannot be overridden.
    """
    changed = dict(agents)
    for element in defaults:
        agent = changed.get(element.type.lower())
        if agent is not None:
            parameters = tuple(_override_default(parameter, element) for parameter in agent.parameters)
            changed[element.type.lower()] = structs.replace(agent, parameters=parameters)
    return changed


def parse_duration_s(text: str) -> int | None:
    """Parse a duration such as "90", "30s" or "1h30m" into seconds; return None if it is invalid.

    The units are s, m, h, d, w and y, in either case. A duration that overflows a signed 32-bit integer is read as
    0.
    """
    if not _TIME.fullmatch(text.strip()):
        return None
    total = parse_whole_seconds(text) or 0
    return total if total <= TIME_S_MAX else 0


def parse_leading_integer(text: str) -> int | None:
    """Return the decimal number at the start of the text, or None if there is none."""
    match = _NUMBER.match(text)
    return int(match[1]) if match else None


def parse_role(text: str) -> Role | None:
    """Parse the `role` of an <action>, which may use Pacemaker's names; return None if it is invalid."""
    return ACTION_ROLES.get(text.strip().lower())


def is_true(text: str) -> bool:
    """Return True for a non-zero number, "true", "on" or a word that starts with "y", ignoring case."""
    number = parse_leading_integer(text)
    if number is not None:
        return number != 0
    word = text.strip().lower()
    return word.startswith("y") or word in ("true", "on")


def _override_default(parameter: Parameter, element: ResourceElement) -> Parameter:
    value = element.get(parameter.name)
    if value is None or parameter.primary or parameter.unique:
        return parameter
    return structs.replace(parameter, default=value, inherit=None)
