"""Translates configured fence device attributes into agent arguments, and computes agent timeouts.

Current agents silently ignore some legacy keys and fall back to their defaults, which can power-cycle a machine
when only its status was requested.
"""

from msgspec import Struct

from standfast.conf.fencing.fence_option_names import (
    ACTION_KEYS,
    SILENT_KEYS,
    TIMEOUT_SUFFIXES,
    find_accepted_option_name,
    normalize_option_name,
)
from standfast.conf.model import Arguments
from standfast.fencing.metadata import AgentMetadata, AgentParameter

RUN_S_MIN = 30  # minimum agent timeout; the first connection to an idle BMC is slow
RUN_S_MAX = 600  # maximum agent timeout, regardless of the configuration

_TRUE = frozenset({"1", "yes", "on", "true"})
_FALSE = frozenset({"0", "no", "off", "false"})
# Assumed for an agent without metadata.
_DEFAULT_TIMEOUTS = {"power_timeout": 20, "login_timeout": 5, "shell_timeout": 3}


class TranslatedArguments(Struct, frozen=True, kw_only=True):
    """The arguments for a fence agent, excluding the action, and the configured keys that it does not support."""

    arguments: Arguments
    unknown: tuple[str, ...] = ()


def translate_arguments(arguments: Arguments, metadata: AgentMetadata) -> TranslatedArguments:
    """Translate arguments to the agent's parameter names. Unsupported keys are omitted and listed separately."""
    known = frozenset(normalize_option_name(parameter.name) for parameter in metadata.parameters)
    kept: list[tuple[str, str]] = []
    renamed: set[str] = set()
    unknown: list[str] = []
    for key, value in arguments:
        if normalize_option_name(key) in ACTION_KEYS:
            continue
        name = find_accepted_option_name(key, known)
        parameter = metadata.find_parameter(name) if name else None
        if parameter is None:
            if normalize_option_name(key) in SILENT_KEYS:
                kept.append((normalize_option_name(key), value))
            else:
                unknown.append(key)
            continue
        if (
            parameter.content == "boolean"
            and value.strip().lower() in _FALSE
            and not _is_on_by_default(parameter)
        ):
            continue  # many agents treat a flag as set whenever it is present, whatever its value
        if name != normalize_option_name(key):
            # As in the legacy agents, a legacy key takes precedence over the standard one.
            kept = [pair for pair in kept if pair[0] != parameter.name or pair[0] in renamed]
            renamed.add(parameter.name)
        elif parameter.name in renamed:
            continue
        kept.append((parameter.name, value))
    return TranslatedArguments(arguments=tuple(kept), unknown=tuple(unknown))


def add_guest_search(arguments: Arguments, metadata: AgentMetadata, victim: str) -> Arguments:
    """Let fence_pve search all Proxmox hosts for the guest, unless its translated arguments name a host.

    The agent would otherwise take `nodename`, which every agent receives, for that host.
    """
    given = dict(arguments)
    names_host = given.get("pve_node") or given.get("nodename", victim) != victim
    if metadata.find_parameter("pve_node_auto") is None or "pve_node_auto" in given or names_host:
        return arguments
    return (*arguments, ("pve_node_auto", "1"))


def _is_on_by_default(parameter: AgentParameter) -> bool:
    """Return True if a boolean parameter is enabled by default."""
    return (parameter.default or "").strip().lower() in _TRUE


def get_configured_action(arguments: Arguments, metadata: AgentMetadata | None) -> str:
    """Return the configured action or the agent's default; "" if none is configured and there is no metadata."""
    given = next(
        (value for key, value in reversed(arguments) if normalize_option_name(key) in ACTION_KEYS), ""
    )
    action = given.strip().lower()
    if action or metadata is None:
        return action
    return metadata.default_action.lower()


def has_native_power_cycle(arguments: Arguments, metadata: AgentMetadata) -> bool:
    """Return True if the agent's reboot differs from off followed by on, because its effective `method` is "cycle".

    For example, a node stays off after fence_sbd's off action, and fence_gce needs minutes for off and on. Source:
    fence-agents 4.12.1.
    """
    parameter = metadata.find_parameter("method")
    if parameter is None or "reboot" not in metadata.actions:
        return False
    given = next((value for key, value in reversed(arguments) if normalize_option_name(key) == "method"), "")
    return (given.strip() or parameter.default or "").lower() == "cycle"


def compute_agent_timeout_ms(arguments: Arguments, metadata: AgentMetadata | None, longest_ms: int) -> int:
    """Return the timeout for one agent run, based on the agent's own timeouts and its longest successful run."""
    times = dict(_DEFAULT_TIMEOUTS)
    for parameter in () if metadata is None else metadata.parameters:
        name = normalize_option_name(parameter.name)
        if name.endswith(TIMEOUT_SUFFIXES):
            times[name] = _parse_seconds(parameter.default, times.get(name, 0))
    for key, value in arguments:
        name = (
            normalize_option_name(key)
            if metadata is None
            else find_accepted_option_name(key, times) or normalize_option_name(key)
        )
        if name.endswith(TIMEOUT_SUFFIXES):
            times[name] = _parse_seconds(value, times.get(name, 0))
        if _disables_timeout(name, value):
            return RUN_S_MAX * 1000
    return min(RUN_S_MAX * 1000, max((RUN_S_MIN + sum(times.values())) * 1000, 3 * longest_ms))


def _disables_timeout(name: str, value: str) -> bool:
    """Return True if the fence-agents library takes this setting to mean that it may wait indefinitely."""
    value = value.strip().lower()
    return value in _TRUE if name == "disable_timeout" else name in _DEFAULT_TIMEOUTS and value == "0"


def _parse_seconds(text: str | None, usual: int) -> int:
    text = (text or "").strip()
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 6 else usual
