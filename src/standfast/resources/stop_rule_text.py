"""Describes in advance how long a stop waits for programs to exit, and what happens after the timeout.

The behaviour itself is implemented in standfast.agents.program_stop.
"""

from collections.abc import Collection, Iterable, Iterator

from standfast.resources.agent_call import AgentOperation, find_action, get_action_timeout_s
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode
from standfast.text import format_exact_duration

_NO = frozenset(("0", "no", "false", "off"))
_YES = frozenset(("1", "yes", "true", "on"))
_FAILS = "then the stop fails, and the service cannot start on any node"
_FENCES = "then the stop fails, and the node is fenced"


def describe_stop_timeouts(
    nodes: Iterable[ResourceNode], overridden_types: Collection[str] = (), *, fences: bool = False
) -> Iterator[str]:
    """Yield a description for each resource whose stop may have to wait for a program.

    `overridden_types` lists the types for which a custom agent overrides the built-in one.
    With `fences`, a failed stop fences the node.
    """
    for node in nodes:
        if rule := _describe_stop(node, overridden_types, _FENCES if fences else _FAILS):
            yield f"{node.type}:{node.name} {rule}"


def _describe_stop(node: ResourceNode, overridden_types: Collection[str], failure: str) -> str:
    if find_action(node, AgentOperation.STOP) is None:
        return ""
    limit_s = get_action_timeout_s(node, AgentOperation.STOP)
    agent = BUILTIN_AGENTS.get(node.type)
    if agent is None or node.type.lower() in overridden_types:
        return f"is stopped by its own agent, with a timeout of {format_exact_duration(limit_s)}; {failure}"
    known = {parameter.name for parameter in agent.parameters}
    if "kill" not in known:
        return ""
    # A Redis cache is spared by default, because it has its latest writes only in memory.
    is_spared = (node.get("kill") or node.get("durable") or "").strip().lower() in _NO
    end = failure if is_spared else "then it is killed, and unwritten data is lost"
    if "force_unmount" in known:
        default = "0" if node.type == "clusterfs" else "1"
        if (node.get("force_unmount") or default).strip().lower() in _YES:
            return f"gives each process that uses it {format_exact_duration(limit_s)} to exit; {end}"
        return f"waits up to {format_exact_duration(limit_s)} for processes that use it; {failure}"
    wait = (node.get("shutdown_wait") or "").strip()
    if (
        wait.isascii()
        and wait.isdigit()
        and len(wait) < 10
        and (int(wait) or node.type in {"process", "podman", "docker"})
    ):
        limit_s = min(limit_s, int(wait))
    elif node.type == "systemd" and not is_spared:
        return f"has {format_exact_duration(limit_s)} to exit, or the unit's own TimeoutStopSec; {end}"
    return f"has {format_exact_duration(limit_s)} to exit; {end}"
