"""Messages that tell an operator why a service is not running as requested, and which command fixes that."""

from collections.abc import Collection, Mapping

from standfast.conf.instances import get_configured_name
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import Goal, ServiceRecord, ServiceState
from standfast.wire.reasons import NO_REASON, Reason, ReasonCode

_SHELL_SAFE = frozenset("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.:-")
_AFTER_FAILED_STOP = {
    Goal.DISABLE: "it becomes disabled",
    Goal.STOP: "it becomes stopped",
    Goal.REMOVE: "it is removed",
    Goal.RECOVER: "its recovery policy applies",
}


def format_clusvcadm_command(option: str, service: ServiceName) -> str:
    """Return a clusvcadm command line for the service, quoted for the shell.

    Reasons replicate it in this form, and are displayed with the equivalent `standfast service` command.
    """
    return f"clusvcadm {option} {_quote_name(service)}"


def format_service_command(subcommand: str, service: ServiceName) -> str:
    """Return a `standfast service` command line for the service, quoted for the shell."""
    return f"standfast service {subcommand} {_quote_name(service)}"


def suggest_stop_confirmation(instance: ServiceName) -> str:
    """Return the advice for a stop that cannot succeed. It names the whole clone, since a role fails with its copy."""
    command = format_service_command("confirm-stopped", get_configured_name(instance))
    return f"if nothing is left of it, confirm that with: {command}"


def format_unfreeze_command(instance: ServiceName) -> str:
    """Return the command that unfreezes an instance. It names the whole clone, as a primary and its copy require."""
    return format_clusvcadm_command("-U", get_configured_name(instance))


def explain_failed_service(
    record: ServiceRecord, names: Mapping[NodeId, str], lost: Collection[NodeId] = ()
) -> Reason:
    """Explain a failed service: what the cluster does next, and how to start the service again.

    `lost` lists the nodes whose state is unknown; the service did not necessarily fail on them.
    """
    disable, enable = format_clusvcadm_command("-d", record.name), format_clusvcadm_command("-e", record.name)
    counts = [names.get(n, str(n)) for n in record.may_run_on if n not in lost or n == record.last_owner]
    cause, nodes = record.because, ", ".join(counts)
    if cause.code is ReasonCode.ON_FAIL_BLOCK:
        if not counts:
            return ReasonCode.BLOCKED_AND_GONE(cause=cause, disable=disable, enable=enable)
        return ReasonCode.BLOCKED_ON_NODES(cause=cause, nodes=nodes, disable=disable, enable=enable)
    if record.failed_stop is not None:
        goal = _AFTER_FAILED_STOP.get(record.failed_stop.goal, "it is recovered")
        if not counts:
            return ReasonCode.FAILED_STOP_GONE(cause=cause, goal=goal)
        return ReasonCode.FAILED_STOP_ON_NODES(
            cause=cause, goal=goal, nodes=nodes, disable=disable, enable=enable
        )
    if not counts:  # the node has since been fenced
        return ReasonCode.FAILED_AND_GONE(reason=record.because, disable=disable, enable=enable)
    return ReasonCode.FAILED_ON_NODES(
        nodes=", ".join(counts), reason=record.because, disable=disable, enable=enable
    )


def is_delayed_by_slow_agent(record: ServiceRecord) -> bool:
    """Return True if `delays` names a slow agent call. After a failed stop, it only says whether that was blocked."""
    return bool(record.delays) and record.because.code is not ReasonCode.STOP_FAILED


def explain_blocked_start(
    record: ServiceRecord, names: Mapping[NodeId, str], reachable: Collection[NodeId]
) -> Reason:
    """Explain why a service cannot start: part of it was left running, or a node has not reported yet.

    `reachable` lists the nodes that can be queried.
    """
    if is_delayed_by_slow_agent(record):
        calls = ", ".join(f"{text} on {names.get(n, n)}" for n, text in record.delays)
        return ReasonCode.AWAITS_SLOW_AGENT(text=calls)
    is_left_over = record.state is ServiceState.DISABLED and not record.is_new
    if not is_left_over or not set(record.may_run_on).issubset(reachable):
        return ReasonCode.NOT_PROBED(nodes=_format_possible_hosts(record, names))
    command = format_clusvcadm_command("-d", record.name)
    return ReasonCode.MAY_STILL_RUN(
        nodes=_format_possible_hosts(record, names), reason=record.because, command=command
    )


def suggest_relocation(record: ServiceRecord, target: NodeId | None, names: Mapping[NodeId, str]) -> Reason:
    """Return a hint to relocate the service if it runs on a node other than `target`."""
    if target is None or record.owner is None or target == record.owner:
        return NO_REASON
    move = f"{format_clusvcadm_command('-r', record.name)} -m {names.get(target, target)}"
    return ReasonCode.RUNS_ELSEWHERE(node=names.get(record.owner, record.owner), command=move)


def _quote_name(service: ServiceName) -> str:
    name = service.removeprefix("service:")
    return name if _SHELL_SAFE.issuperset(name) else "'" + name.replace("'", "'\\''") + "'"


def _format_possible_hosts(record: ServiceRecord, names: Mapping[NodeId, str]) -> str:
    return ", ".join(names.get(n, str(n)) for n in record.may_run_on)


def format_cleanup_command(name: ServiceName) -> str:
    """Return the command that makes the cluster forget the failures of an instance's service."""
    return format_service_command("cleanup", get_configured_name(name))


def describe_hold(follower: ServiceRecord) -> str:
    """Return, as a predicate, why a leader cannot leave the node of a frozen or failed follower."""
    if follower.frozen:
        advice = f"is frozen; unfreeze it first with: {format_unfreeze_command(follower.name)}"
    else:
        advice = f"has failed; stop it first with: {format_clusvcadm_command('-d', follower.name)}"
    return f"must stay with {follower.name}, which {advice}"
