"""The resource agent calling convention: arguments, environment, timeouts and exit codes."""

from collections.abc import Collection, Iterable
from enum import StrEnum

from standfast.conf.agent_traits import Trait, select_builtin_types
from standfast.conf.model import Arguments
from standfast.conf.policy_model import Role
from standfast.resources.agent import Action
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.declaration import RESPONSE_CHECK
from standfast.resources.ocf_agents import PREFIX, strip_provider
from standfast.resources.resource import ResourceKey, ResourceNode, iter_subtree
from standfast.wire.agent_calls import START_DEPTH_VARIABLE

AGENT_DIRECTORY = "/usr/share/cluster"
# The target of the package's symlinks in AGENT_DIRECTORY, which distinguishes them from third-party agents.
BUILTIN_AGENT_PROGRAM = "/usr/lib/standfast/agent"
AGENT_PATH = "/sbin:/usr/sbin:/bin:/usr/bin"  # rgmanager sets no PATH, but third-party scripts need one
CANNOT_EXECUTE = 1  # exit code reported for an agent that is missing or not executable
UNIMPLEMENTED = 3  # exit code: the agent does not implement the action
BAD_PARAMETERS = frozenset((2, 6))  # exit codes: the agent rejects the resource's attributes
NOT_INSTALLED = 5  # exit code: the program behind the resource is not installed
NOT_RUNNING = 7  # exit code of a check: the resource is cleanly stopped on this node
RUNNING_PROMOTED = 8  # exit code of an OCF monitor: running in the promoted role
FAILED_PROMOTED = 9  # exit code of an OCF monitor: failed, and possibly still promoted
PROMOTED = frozenset((RUNNING_PROMOTED, 191))  # exit codes of an OCF monitor on a primary
_PROMOTABLE_BUILTINS = frozenset(
    kind
    for kind, agent in BUILTIN_AGENTS.items()
    if any(action.name == "promote" for action in agent.actions)
)
UNPROMOTED = frozenset((0, 190))  # exit codes of an OCF monitor on a secondary
DEGRADED = frozenset((190, 191))  # exit codes of an OCF monitor: running, but may fail soon
STILL_HERE = 150  # exit code of a stop or a migration: the resource is certainly on this node
RUN_S_MAX = 600  # action timeout, unless the agent declares a longer one
STATUS_S_MAX = 120  # status check timeout, unless the agent declares a longer one

_RESPONSE_CHECKS = frozenset(
    (kind, action.depth, action.timeout_s)
    for kind, agent in BUILTIN_AGENTS.items()
    for action in agent.actions
    if (action.depth, action.interval_s, action.timeout_s) == RESPONSE_CHECK
)
_DISK_AGENTS = select_builtin_types(Trait.NEEDS_DISK)
_TEXTS = {
    0: "success",
    1: "generic error",
    2: "invalid argument(s)",
    UNIMPLEMENTED: "function not implemented",
    4: "insufficient privileges",
    NOT_INSTALLED: "program not installed",
    6: "program not configured",
    NOT_RUNNING: "not running",
    STILL_HERE: "still here",
}


class AgentOperation(StrEnum):
    """An agent action, passed as the first argument. A monitor-only agent receives `monitor` for `status`."""

    START = "start"
    STOP = "stop"
    STATUS = "status"
    RECOVER = "recover"
    RECONFIG = "reconfig"
    RELOAD_SERVER = "reload-server"  # optional: make the server reread its own files
    RESTART_SERVER = "restart-server"  # optional: restart a replicated primary without a demotion
    MIGRATE = "migrate"
    PROMOTE = "promote"
    DEMOTE = "demote"
    NOTIFY = "notify"
    REPLICATE = "replicate"  # see wire/replica_agent.py
    CAN_SPARE = "can-spare"  # optional and read-only: may this node be shut down now?


def find_action(node: ResourceNode, operation: AgentOperation, depth: int = 0) -> Action | None:
    """Return the agent's declaration of an operation, or None. An undeclared operation succeeds without running."""
    for action in node.actions:  # faster than a generator; called several times per check
        if action.name == operation and action.depth == depth:
            return action
    return None


def get_action_timeout_s(node: ResourceNode, operation: AgentOperation, depth: int = 0) -> int:
    """Return the number of seconds after which the agent is killed.

    A timeout from cluster.conf applies exactly. A timeout declared by the agent can only extend the default limit,
    unless `__enforce_timeouts` is set, or the action is a built-in agent's RESPONSE_CHECK, or it is `notify` or
    `replicate` or an OCF agent's `demote`, for which other copies wait.
    """
    # Differs from rgmanager, where an agent may run forever: a hung agent must result in a reported failure.
    longest_s = STATUS_S_MAX if operation is AgentOperation.STATUS else RUN_S_MAX
    action = find_action(node, operation, depth)
    if action is None or not action.timeout_s:
        return longest_s
    is_exact = (
        action.timeout_written
        or node.place.enforce_timeouts
        or (node.type.lower(), depth, action.timeout_s) in _RESPONSE_CHECKS
        or operation in (AgentOperation.NOTIFY, AgentOperation.REPLICATE)
        or (operation is AgentOperation.DEMOTE and node.type.startswith(PREFIX))
    )
    return action.timeout_s if is_exact else max(action.timeout_s, longest_s)


def build_agent_arguments(
    node: ResourceNode, operation: AgentOperation, target: str | None = None
) -> tuple[str, ...]:
    """Return the agent's command-line arguments. `target` is the destination node of `migrate`."""
    word = node.status_word if operation is AgentOperation.STATUS else operation.value
    return (word,) if target is None else (word, target)


def build_agent_environment(
    node: ResourceNode,
    operation: AgentOperation,
    *,
    depth: int = 0,
    refcount: int = 0,
    agent_directory: str = AGENT_DIRECTORY,
    path: str = AGENT_PATH,
    is_builtin: bool = False,
) -> Arguments:
    """Return the agent's complete environment as (name, value) pairs.

    `refcount` is the number of other running instances of the resource on this node (see `count_other_instances`). A
    built-in agent (`is_builtin`) also receives an enforced timeout; third-party agents expect 0 in that case.
    """
    action = find_action(node, operation, depth)
    passes_timeout = action is not None and (is_builtin or not node.place.enforce_timeouts)
    advised_s = action.timeout_s if action is not None and passes_timeout else 0
    return (
        ("PATH", path),
        ("OCF_ROOT", agent_directory),
        ("OCF_RA_VERSION_MAJOR", "1"),
        ("OCF_RA_VERSION_MINOR", "1" if node.type.startswith(PREFIX) else "0"),
        ("OCF_RESOURCE_TYPE", strip_provider(node.type)),
        ("OCF_RESOURCE_INSTANCE", node.instance or f"{node.type}:{node.name}"),
        ("OCF_CHECK_LEVEL", str(depth)),
        *((f"OCF_RESKEY_{name}", value) for name, value in node.parameters),
        ("OCF_RESKEY_RGMANAGER_meta_refcnt", str(refcount)),
        ("OCF_RESKEY_RGMANAGER_meta_timeout", str(advised_s)),
        *(_limit_start_depth(node) if is_builtin and operation is AgentOperation.START else ()),
    )


def _limit_start_depth(node: ResourceNode) -> Arguments:
    """Return the variable that keeps a start from waiting for a disabled monitor, if the resource has one."""
    checks = [action for action in node.actions if action.name == AgentOperation.STATUS]
    enabled = [action.depth for action in checks if action.interval_s]
    return () if len(enabled) == len(checks) else ((START_DEPTH_VARIABLE, str(max(enabled, default=-1))),)


def count_other_instances(
    node: ResourceNode, running: Iterable[tuple[ResourceNode, Collection[ResourceKey]]]
) -> int:
    """Return the number of other started references to the resource's shared definition.

    `running` holds the tree root and the started resource keys of each service on this cluster node.
    """
    if not node.shared:
        return 0
    return sum(
        other.shared
        and (other.type, other.name) == (node.type, node.name)
        and other.key in keys
        and other.key != node.key
        for root, keys in running
        for other in iter_subtree(root)
    )


def has_succeeded(operation: AgentOperation, exit_code: int | None, *, started: bool, kind: str = "") -> bool:
    """Return True if an agent call succeeded. An `exit_code` of None means that a signal terminated the agent.

    `started` means that the resource was started on this node, at least partly. If it was not, a stop also succeeds
    when the program is not installed. `kind` is the resource type; OCF agents and promotable ones have several exit
    codes for "running".
    """
    if operation is AgentOperation.STATUS and (kind.startswith(PREFIX) or kind in _PROMOTABLE_BUILTINS):
        return exit_code in {0, RUNNING_PROMOTED, *DEGRADED}
    if operation is AgentOperation.STOP and exit_code == NOT_INSTALLED:
        return not started
    return exit_code == 0


def is_wrong_role(expected: Role, exit_code: int | None) -> bool:
    """Return True if a status check reports the opposite of the expected role."""
    if expected is Role.SECONDARY:
        return exit_code in PROMOTED or exit_code == FAILED_PROMOTED
    return expected is Role.PRIMARY and exit_code in UNPROMOTED


def describe_exit_code(exit_code: int) -> str:
    """Return the description of an exit code for the log."""
    return _TEXTS.get(exit_code, "unspecified")


def describe_exit(
    operation: AgentOperation,
    kind: str,
    name: str,
    exit_code: int | None,
    *,
    timed_out_after_s: int | None = None,
) -> str:
    """Return the log message for the result of calling agent `kind` on resource `name`."""
    resource = f'{kind} "{name}"' if timed_out_after_s is None else f"{kind}:{name}"
    return f"{operation} on {resource} {describe_result(kind, exit_code, timed_out_after_s)}"


def describe_result(kind: str, exit_code: int | None, timed_out_after_s: int | None) -> str:
    """Return how a call of agent `kind` ended, such as "returned 7 (not running)"."""
    if timed_out_after_s is not None:
        return f"timed out after {timed_out_after_s} seconds"
    if exit_code is None:
        return "was ended by a signal"
    if exit_code == FAILED_PROMOTED and kind.startswith(PREFIX):
        meaning = "failed as primary"
    elif exit_code == NOT_INSTALLED and kind in _DISK_AGENTS:
        meaning = "device or program not available"
    else:
        meaning = describe_exit_code(exit_code)
    return f"returned {exit_code} ({meaning})"
