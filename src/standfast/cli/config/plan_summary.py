"""The plan of a configuration change on a terminal: what changes, and what that does to services. Pure."""

from collections.abc import Iterator, Sequence

from standfast.alerting.problem_builder import format_names
from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.conf.syntax.element_names import format_resource_type
from standfast.ids import ServiceName
from standfast.messages.instance_names import label_instance, label_instance_on_node, shorten_names
from standfast.text import format_duration, replace_unprintable
from standfast.wire.control.config_plan import ROLLING_ORDER, Plan, ServicePlan
from standfast.wire.reasons import ReasonCode

_LABEL_WIDTH = len("Warning: ")
_EVIDENT_REASONS = frozenset(
    str(code())
    for code in (ReasonCode.BEST_NODE, ReasonCode.COPY_WANTED, ReasonCode.COPY_CHANGE_DUE, ReasonCode.REMOVED)
)


def summarize_plan(plan: Plan, changes: Sequence[str]) -> Iterator[str]:
    """Yield the lines of a plan, without stop timeouts, start order and unaffected services."""
    decisions = (
        decided.describe()
        if decided.renamed_to
        else f"{decided.service} is removed, so the cluster forgets that it was {' and '.join(decided.decisions)}"
        for decided in plan.decisions
    )
    sections = {
        "Refused:": list(map(shorten_names, plan.refusals)),
        "Change:": list(map(replace_unprintable, changes)) or ["only comments, layout or the version number"],
        "Check:": plan.describe_checks(),
        "Effect:": [] if plan.refusals else list(_list_effects(plan)),
        "Warning:": list(_list_warnings(plan)),
        "Note:": list(map(shorten_names, (*plan.messaging, *decisions, *plan.needs))),
    }
    for label, texts in sections.items():
        for index, line in enumerate(line for text in texts for line in text.splitlines()):
            yield f"{'' if index else label:{_LABEL_WIDTH}}{replace_unprintable(line)}"


def _list_effects(plan: Plan) -> Iterator[str]:
    for step in plan.services:
        why = step.because if step.because not in _EVIDENT_REASONS and _needs_reason(step) else ""
        order = f", {ROLLING_ORDER}" if step.order == ROLLING_ORDER else ""
        yield f"{_describe_action(step)}{why and f' ({shorten_names(why)})'}{order}{_describe_downtime(step)}"
    if not plan.services:
        yield "no service is interrupted"


def _needs_reason(step: ServicePlan) -> bool:
    return step.what not in ("change", "tell") and not step.renamed_to


def _describe_action(step: ServicePlan) -> str:
    name = label_instance_on_node(step.service)
    match step.what:
        case "start" if not step.after:
            return f"{label_instance(step.service)} cannot start{'' if is_copy(step.service) else ' on any node'}"
        case "start" if is_primary(step.service):
            return f"{step.after} becomes {name}"
        case "start":
            return f"{name} starts on {step.after}"
        case "stop" if step.renamed_to:
            new = label_instance(get_configured_name(ServiceName(step.renamed_to)))
            return f"{name} stops on {step.before}, to start again as {new}"
        case "stop":
            return f"{name} {'is demoted' if is_primary(step.service) else 'stops'} on {step.before}"
        case "restart":
            return f"{name} restarts on {step.after}"
        case "relocate":
            return f"{name} moves from {step.before} to {step.after}"
        case "migrate":
            return f"{name} is live-migrated from {step.before} to {step.after}"
        case "release":
            return f"{name} is left running on {step.before}, unmanaged"
        case _:
            parts = ", ".join(_list_resource_actions(step))
            return f"{name} on {step.after}: {parts}" if parts else f"{name} is updated on {step.after}"


def _list_resource_actions(step: ServicePlan) -> Iterator[str]:
    own = get_configured_name(ServiceName(step.service))
    verbs = (
        {key: "is reconfigured" for key in step.tells if key != own}
        | dict.fromkeys(step.stops, "stops")
        | {key: "restarts" if key in step.stops else "starts" for key in step.starts}
    )
    return (f"{format_resource_type(key.replace(':', ' ', 1))} {verb}" for key, verb in verbs.items())


def _describe_downtime(step: ServicePlan) -> str:
    if step.what in ("start", "stop") or step.outage_ms is None:
        return ""
    if not step.outage_ms:
        return ", without interruption"
    return (
        f"; down for {'less than' if step.is_bound else 'about'} {format_duration(max(100, step.outage_ms))}"
    )


def _list_warnings(plan: Plan) -> Iterator[str]:
    yield from (shorten_names(loss.text) for loss in plan.losses)
    nodes: dict[tuple[str, bool, str], list[str]] = {}
    for obstacle in sorted(plan.obstacles, key=lambda obstacle: not obstacle.is_target):
        nodes.setdefault((label_instance(obstacle.service), obstacle.is_target, obstacle.cause), []).append(
            obstacle.node
        )
    for (name, is_target, cause), names in nodes.items():
        yield f"{name} cannot {'start on' if is_target else 'fail over to'} {format_names(names)}: {shorten_names(cause)}"
    for each in () if plan.refusals else plan.dependents:
        yield f"{label_instance(each.service)} keeps running while {label_instance(each.depends_on)} is down"
