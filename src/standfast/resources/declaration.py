"""The declaration of a built-in resource agent, and the parameters and actions that several agents share."""

from collections.abc import Mapping

from msgspec import Struct

from standfast.conf.agent_traits import Trait, has_trait
from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.resources.agent import Action, AgentMetadata, Parameter
from standfast.resources.value_rules import Rule


class RequiredProgram(Struct, frozen=True):
    """A program with its alternative names. It is not required if the resource has the attribute `unless`."""

    package: str  # Debian's
    names: tuple[str, ...]
    unless: str = ""


class AgentDeclaration(AgentMetadata, frozen=True, kw_only=True):
    """The metadata of a built-in agent, and what else the cluster must know without importing it.

    What the agent holds is in conf/agent_traits.py.
    """

    module: str  # the implementation, relative to standfast.agents
    rules: Mapping[str, Rule] = {}  # valid values, by parameter name
    main_parameters: tuple[
        str, ...
    ] = ()  # the optional ones that forms show first; if empty, those with usual names
    program: RequiredProgram | None = None  # a node that lacks it reports a warning
    units: tuple[str, ...] = ()  # patterns of distribution units that must not start the server at boot
    is_overridable: bool = False  # a site's agent of this type may predate ours, and takes precedence

    @property
    def holds_nothing(self) -> bool:
        """Whether a stop has nothing to release."""
        return has_trait(self.type, Trait.HOLDS_NOTHING)

    @property
    def is_auxiliary(self) -> bool:
        """Whether the resource serves no client."""
        return has_trait(self.type, Trait.AUXILIARY)

    def extract_metadata(self) -> AgentMetadata:
        """Return the fields that `meta-data` reports."""
        return AgentMetadata(**{name: getattr(self, name) for name in AgentMetadata.__struct_fields__})


StatusCheck = tuple[int, int, int]
"""A status check as (depth, interval in seconds, timeout in seconds)."""

RESPONSE_INTERVAL_S = 10
RESPONSE_TIMEOUT_S = 20
RESPONSE_CHECK: StatusCheck = (10, RESPONSE_INTERVAL_S, RESPONSE_TIMEOUT_S)
"""The check that waits for a server's response. Unlike other declared timeouts, its timeout applies exactly."""

HANG_S = 2 * RESPONSE_TIMEOUT_S
"""How long a server may hang, since a check that times out is repeated. It outlasts a disk freeze of 30 s."""


def declare_actions(start_s: int, stop_s: int, *checks: StatusCheck, **others_s: int) -> tuple[Action, ...]:
    """Return the standard actions with timeouts in seconds (0: none). `others_s` adds further actions by name."""
    return (
        Action(name="start", timeout_s=start_s),
        Action(name="stop", timeout_s=stop_s),
        *(Action(name=name, timeout_s=limit_s) for name, limit_s in others_s.items()),
        *(
            Action(name=name, depth=depth, timeout_s=limit_s, interval_s=interval_s)
            for depth, interval_s, limit_s in checks
            for name in ("status", "monitor")
        ),
        Action(name="meta-data", timeout_s=5),
        Action(name="validate-all", timeout_s=5),
    )


RESTART_SERVER = "restart-server"
RELOAD_SERVER = "reload-server"
RELOAD_ACTION = Action(name=RELOAD_SERVER)
"""The action that makes a running server reread its own configuration files, if they are valid."""


def declare_name_parameter(shortdesc: str, *, unique: bool = False) -> Parameter:
    """Return the primary parameter `name`, which identifies a resource."""
    return Parameter("name", shortdesc, primary=True, unique=unique)


def declare_boolean_parameter(name: str, shortdesc: str, default: str | None = None) -> Parameter:
    """Return a boolean parameter that can change without a restart."""
    return Parameter(name, shortdesc, reconfig=True, default=default, content="boolean")


SERVICE_NAME = Parameter("service_name", "The service's name", inherit="service%name")
"""The parameter that RHCS application agents declare for use by their scripts."""


SHUTDOWN_WAIT = Parameter(
    name="shutdown_wait",
    content="integer",
    reconfig=True,  # the next stop reads it
    shortdesc="Seconds to wait before killing the program (default: the whole stop timeout)",
)
"""The shutdown timeout of agents that ask a program to terminate."""

KILL = Parameter(
    "kill",
    "no: fail the stop instead of killing processes that do not exit in time",
    content="boolean",
    reconfig=True,
)
"""The parameter of agents that may have to kill processes during a stop."""

SERVICE_PARAMETERS = {
    attribute.name: Parameter(
        attribute.name,
        attribute.description,
        reconfig=attribute.reconfig,
        default=attribute.default,
        content=attribute.content,
    )
    for attribute in SERVICE_ATTRIBUTES
}
"""The service attributes as parameters of the `service` and `vm` agents."""
