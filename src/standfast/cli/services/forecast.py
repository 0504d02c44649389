"""standfast forecast: predicts the effect of one node's failure, or of every single failure, on the current cluster."""

from collections.abc import Iterator, Sequence

from msgspec import json
from msgspec.structs import replace

from standfast.command_line.declaration import JSON, Argument, Command, Invocation
from standfast.ids import ServiceName
from standfast.messages.instance_names import label_instance
from standfast.operations.daemon_client import DaemonRequestSender, make_daemon_client
from standfast.text import join_printable_lines
from standfast.wire.control.forecast import (
    FailureForecast,
    FailureKind,
    Forecasts,
    GetForecast,
    ServiceForecast,
)
from standfast.wire.control.protocol import Failure

PROGRAM = "standfast forecast"
ANSWER_S_MAX = 60.0  # a cluster with thousands of services takes a while
NAMES_MAX = 6  # service names per line; the rest are counted


@Command(
    PROGRAM,
    Argument("[<node>]", "Show where and how soon each service would recover if this node failed now"),
    JSON,
    description="Without a node, shows the effect of every possible single failure, worst first.",
    getopt=True,
)
def main(args: Invocation, ask: DaemonRequestSender | None = None) -> int:
    """Print the forecast. Return 1 if no forecast is possible."""
    ask = ask or make_daemon_client(args.environ)
    answer = ask(GetForecast(args.node), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Forecasts):
        args.print_error(_describe_refusal(answer))
        return 1
    if args.json:
        args.out.write(json.encode(answer).decode() + "\n")
    else:
        render = render_table if args.node is None else render_service_outcomes
        args.out.write(args.format_message(render(_label_services(answer) if args.is_brief else answer)))
    return 0


def _label_services(forecasts: Forecasts) -> Forecasts:
    """Return the forecasts with the names for a terminal, whose lengths determine the columns."""
    failures = (
        replace(
            failure,
            fates=tuple(
                replace(each, service=ServiceName(label_instance(each.service))) for each in failure.fates
            ),
        )
        for failure in forecasts.failures
    )
    return replace(forecasts, failures=tuple(failures))


def render_table(forecasts: Forecasts) -> str:
    """Return a block for each failure, what fails on the left."""
    if not forecasts.failures:
        return "nothing is running that could fail\n"
    names = [_label_failure(failure) for failure in forecasts.failures]
    width = max(len("If this fails"), *(len(name) for name in names))
    lines = [f"{'If this fails':{width}}  then", f"{'-------------':{width}}  ----"]
    for name, failure in zip(names, forecasts.failures, strict=True):
        first, *more = [*_group_outcomes(failure.fates), *_describe_failure(failure)] or [
            "nothing is interrupted"
        ]
        lines += [f"{name:{width}}  {first}", *(f"{'':{width}}  {line}" for line in more)]
    return join_printable_lines([*lines, *_describe_pending_work(forecasts)])


def render_service_outcomes(forecasts: Forecasts) -> str:
    """Return a line for each service of one failure."""
    (failure,) = forecasts.failures
    width = max((len(fate.service) for fate in failure.fates), default=0)
    lines = [f"If {failure.subject} fails now:"]
    lines += [f"  {fate.service:{width}}  {_describe_outcome(fate)}" for fate in failure.fates]
    if not failure.fates:
        lines = [f"If {failure.subject} fails now, no service is interrupted"]
    return join_printable_lines([*lines, *_describe_failure(failure), *_describe_pending_work(forecasts)])


def _label_failure(failure: FailureForecast) -> str:
    match failure.kind:
        case FailureKind.NODE | FailureKind.DATA_DISK:
            return failure.subject
        case FailureKind.LINK:
            return f"link {failure.subject.replace(',', ' - ')}"
        case FailureKind.FENCE_DEVICE:
            return f"fence device {failure.subject}"
        case FailureKind.FENCE_DISK:
            return f"fence disk {failure.subject}"
        case FailureKind.QUORUM_DISK:
            return f"quorum disk {failure.subject}"
        case FailureKind.QUORUM_DEVICE:
            return f"quorum device {failure.subject}"


def _group_outcomes(fates: Sequence[ServiceForecast]) -> Iterator[str]:
    """Describe services with the same outcome together, starting with those that stay down."""
    groups: dict[str, list[ServiceForecast]] = {}
    for fate in sorted(fates, key=lambda fate: fate.target is not None):
        groups.setdefault(_describe_destination(fate), []).append(fate)
    for way, alike in groups.items():
        names = ", ".join(fate.service for fate in alike[:NAMES_MAX])
        more = f" and {len(alike) - NAMES_MAX} more" if len(alike) > NAMES_MAX else ""
        slowest = max(alike, key=lambda fate: fate.after_ms)
        yield f"{names}{more} {way}{_describe_recovery_time(slowest, is_bound=any(fate.is_bound for fate in alike))}"


def _describe_outcome(fate: ServiceForecast) -> str:
    why = f" ({fate.because})" if fate.because and fate.target is not None else ""
    return f"{_describe_destination(fate)}{_describe_recovery_time(fate, is_bound=fate.is_bound)}{why}"


def _describe_destination(fate: ServiceForecast) -> str:
    if fate.target is None:
        return f"{'stops' if fate.is_redundant else 'down'}: {fate.because}"
    return f"restarts on {fate.target}" if fate.target == fate.source else f"-> {fate.target}"


def _describe_recovery_time(fate: ServiceForecast, *, is_bound: bool) -> str:
    if fate.target is None:
        return ""
    seconds = max(1, -(-fate.after_ms // 1000))
    return f", after {seconds} s or more" if is_bound else f", after about {seconds} s"


def _describe_failure(failure: FailureForecast) -> Iterator[str]:
    """Describe the failure itself, unless the service outcomes already cover it."""
    if failure.text and all(fate.because != failure.text for fate in failure.fates):
        yield failure.text
    if failure.paused:
        yield failure.pause_text


def _describe_pending_work(forecasts: Forecasts) -> Iterator[str]:
    if forecasts.unrest:
        names = ", ".join(forecasts.unrest[:NAMES_MAX])
        yield f"This forecast applies once pending operations have finished: {names}"


def _describe_refusal(answer: object) -> str:
    return answer.text if isinstance(answer, Failure) else "unexpected response from the daemon; restart it"
