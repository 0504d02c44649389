"""One call of an agent: what it is told, how long it may take, and what its exit code means.

Pure.
"""

from collections.abc import Collection, Iterable
from enum import StrEnum

from standfast.conf.model import Arguments
from standfast.resources.agent import Action
from standfast.resources.ocf_agents import PREFIX, agent_name
from standfast.resources.resource import ResourceKey, ResourceNode, resources_below

AGENT_DIRECTORY = "/usr/share/cluster"
OWN_AGENT = (
    "/usr/lib/standfast/agent"  # the package's links in that folder lead here: they are nobody else's agents
)
AGENT_PATH = "/sbin:/usr/sbin:/bin:/usr/bin"  # rgmanager gives none; scripts of other people need one
CANNOT_EXECUTE = 1  # the exit code to report for an agent that is gone or cannot be executed
UNIMPLEMENTED = 3  # exit code: the agent does not know the action
BAD_PARAMETERS = frozenset((2, 6))  # exit codes: the agent rejects the resource's attributes
NOT_INSTALLED = 5  # exit code: the program behind the resource is not installed
NOT_RUNNING = 7  # exit code of a check: certainly nothing of the resource runs here
LEADING = 8  # exit code of an OCF agent's check: it runs, and is the one that leads
DEGRADED = frozenset((190, 191))  # the same: it runs, and may soon fail
STILL_HERE = 150  # exit code of a stop or a migration: the resource is certainly on this node
RUN_S_MAX = 600  # longest run of an agent that does not declare more
STATUS_S_MAX = 120  # the same for a status check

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
    """What an agent is asked to do; the first word of its arguments, but for `status` of a monitor-only agent."""

    START = "start"
    STOP = "stop"
    STATUS = "status"
    RECOVER = "recover"
    RECONFIG = "reconfig"
    MIGRATE = "migrate"
    CAN_SPARE = "can-spare"  # optional and read-only: may this node be shut down now?


class MigrateOutcome(StrEnum):
    """What the exit code of `migrate` means for the service."""

    MIGRATED = "migrated"
    REFUSED = "refused"  # an invalid operation; state unchanged
    NOT_RUNNING = "not running"  # a plain failure; state unchanged
    STILL_HERE = "still here"  # it runs on the source; state unchanged
    FAILED = "failed"  # the service becomes failed


def find_action(node: ResourceNode, operation: AgentOperation, depth: int = 0) -> Action | None:
    """Return the agent's declaration of the operation; None: it is not run, and counts as a success."""
    for action in node.actions:  # no generator: this is asked several times in each check
        if action.name == operation and action.depth == depth:
            return action
    return None


def time_limit_s(node: ResourceNode, operation: AgentOperation, depth: int = 0) -> int:
    """Return after how many seconds the agent is killed.

    What a person wrote into cluster.conf holds as it is. What the agent declares can only lengthen our own limit, unless
    the place enforces it.
    """
    # Differs from rgmanager, where an agent may run for ever: what hangs must end in a failure that somebody hears of.
    longest_s = STATUS_S_MAX if operation is AgentOperation.STATUS else RUN_S_MAX
    action = find_action(node, operation, depth)
    if action is None or not action.timeout_s:
        return longest_s
    is_exact = action.timeout_written or node.place.enforce_timeouts
    return action.timeout_s if is_exact else max(action.timeout_s, longest_s)


def argument_words(
    node: ResourceNode, operation: AgentOperation, target: str | None = None
) -> tuple[str, ...]:
    """Return the agent's arguments after its path. `target` is the node name that `migrate` goes to."""
    word = node.status_word if operation is AgentOperation.STATUS else operation.value
    return (word,) if target is None else (word, target)


def environment(
    node: ResourceNode,
    operation: AgentOperation,
    *,
    depth: int = 0,
    refcount: int = 0,
    agent_directory: str = AGENT_DIRECTORY,
    path: str = AGENT_PATH,
    is_ours: bool = False,
) -> Arguments:
    """Return the agent's whole environment, as (name, value).

    `refcount` is the number of other running instances of the resource on this node (`other_instances`). `is_ours`: it is
    told an enforced timeout, too; those of other people take 0 for that.
    """
    action = find_action(node, operation, depth)
    is_told = action is not None and (is_ours or not node.place.enforce_timeouts)
    advised_s = action.timeout_s if action is not None and is_told else 0
    return (
        ("PATH", path),
        ("OCF_ROOT", agent_directory),
        ("OCF_RA_VERSION_MAJOR", "1"),
        ("OCF_RA_VERSION_MINOR", "0"),
        ("OCF_RESOURCE_TYPE", agent_name(node.type)),
        ("OCF_RESOURCE_INSTANCE", node.instance or f"{node.type}:{node.name}"),
        ("OCF_CHECK_LEVEL", str(depth)),
        *((f"OCF_RESKEY_{name}", value) for name, value in node.parameters),
        ("OCF_RESKEY_RGMANAGER_meta_refcnt", str(refcount)),
        ("OCF_RESKEY_RGMANAGER_meta_timeout", str(advised_s)),
    )


def other_instances(
    node: ResourceNode, running: Iterable[tuple[ResourceNode, Collection[ResourceKey]]]
) -> int:
    """Return how many other places that use the resource's shared definition are started.

    `running` has, for each service on this cluster node, the root of its tree and the keys that are started.
    """
    if not node.shared:
        return 0
    return sum(
        other.shared
        and (other.type, other.name) == (node.type, node.name)
        and other.key in keys
        and other.key != node.key
        for root, keys in running
        for other in resources_below(root)
    )


def has_succeeded(operation: AgentOperation, exit_code: int | None, *, started: bool, kind: str = "") -> bool:
    """Tell whether the call succeeded; an `exit_code` of None is an agent that a signal ended.

    `started`: the resource was started here, or a start of it failed half-way. A stop of any other succeeds also when its
    program is not installed. `kind` is the resource's type: OCF agents have several words for "it runs".
    """
    if operation is AgentOperation.STATUS and kind.startswith(PREFIX):
        return exit_code in {0, LEADING, *DEGRADED}
    if operation is AgentOperation.STOP and exit_code == NOT_INSTALLED:
        return not started
    return exit_code == 0


def migrate_outcome(exit_code: int | None) -> MigrateOutcome:
    """Return what the exit code of `migrate` means; None is an agent that a signal ended."""
    match exit_code:
        case 0:
            return MigrateOutcome.MIGRATED
        case 6:
            return MigrateOutcome.REFUSED
        case 7:
            return MigrateOutcome.NOT_RUNNING
        case 150:
            return MigrateOutcome.STILL_HERE
        case _:
            return MigrateOutcome.FAILED


def exit_text(exit_code: int) -> str:
    """Return the words for an exit code, as they stand in the log."""
    return _TEXTS.get(exit_code, "unspecified")


def describe_exit(
    operation: AgentOperation,
    kind: str,
    name: str,
    exit_code: int | None,
    *,
    timed_out_after_s: int | None = None,
) -> str:
    """Return the log's sentence on a call of the agent `kind` for the resource `name`."""
    if timed_out_after_s is not None:
        return f"{operation} on {kind}:{name} timed out after {timed_out_after_s} seconds"
    if exit_code is None:
        return f'{operation} on {kind} "{name}" was ended by a signal'
    return f'{operation} on {kind} "{name}" returned {exit_code} ({exit_text(exit_code)})'
