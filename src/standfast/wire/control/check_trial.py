"""The trial run of a health check that a configuration adds or changes. Its results go into the plan."""

from collections.abc import Iterable, Iterator

from msgspec import Struct

TRIAL_S_MAX = 10  # for one run; a check that allows itself longer, and needs it, has no result


class ProposedCheck(Struct, frozen=True, kw_only=True):
    """The settings of a <healthcheck> on which its result depends."""

    attribute: str
    kind: str  # ping, link or script
    target: str
    timeout_s: int


class CheckResult(Struct, frozen=True, kw_only=True):
    """The result of one trial run on one node. `value` is 0 if the check failed, and null if it could not be made."""

    attribute: str
    node: str
    value: int | None = None
    problem: str = ""


def describe_check_results(results: Iterable[CheckResult]) -> Iterator[str]:
    """Yield one line for each check and distinct outcome, with the nodes that had it."""
    nodes: dict[tuple[str, int | None, str], list[str]] = {}
    for result in results:
        nodes.setdefault((result.attribute, result.value, result.problem), []).append(result.node)
    for (attribute, value, problem), names in nodes.items():
        outcome = {None: "has no result", 0: "fails"}.get(value, "passes")
        yield f"{attribute} {outcome} on {', '.join(names)}{problem and ': '}{problem}"
