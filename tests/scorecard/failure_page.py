"""Generates the manual's page "What happens when something fails" from the results of `./run bench failures`.

Usage: python -m tests.scorecard.failure_page RESULTS.json...

With several files, a later measurement of a cell replaces an earlier one, and the page says that it combines runs.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from msgspec import DecodeError, json
from tests.manual.pages import DOCS
from tests.scorecard.failure_events import FAILURES, Failure
from tests.scorecard.failure_results import (
    PEERS,
    STANDFAST,
    Outcome,
    Recovery,
    Run,
    judge_outcome,
    list_cell_keys,
)
from tests.scorecard.failure_setups import SETUPS, Setup

PAGE = DOCS / "operate/failures.md"
DISKLESS_HEADING = "## Diskless nodes\n"  # of the last section, which diskless_page.py writes
UNNOTICED_S = 1.0  # a shorter wait cannot be told from the client's own pauses
MARGIN_S = 1.0  # by which a peer must be faster to win

_Outcomes = Mapping[tuple[str, str, str], Outcome]

_INTRODUCTION = """\
Each table shows one setup with the settings of its recipe: what a client sees of a failure, for how long, and what \
you must do besides repairing the cause.
The *active node* is the one that serves the client, and a *standby* is any other. A time is the client's longest \
wait for an answer.
"No interruption" means less than a second.
Anything wrong, such as the loss of an acknowledged write, is in bold. [Guarantees](../reference/guarantees.md) has \
the rules behind these results.
"""
_METHOD = """\
## How this was measured

`./run bench failures` in a source checkout measures all setups at the same time, and each failure once. This page \
is generated from the results of {runs}.

- The nodes run systemd in namespaces of one machine, and boot in seconds. Each has one link for the cluster and \
one for the clients. A node that is fenced or reset stays down until the repair.
- The BMCs are `ipmi_sim`. The watchdogs and the disks are simulated.
- The client is outside the cluster. It connects five times a second, and gives up after 0.5 s without a connection \
or 1 s without an answer, so times are accurate to about a second.
- A failure lasts until another node serves the client. If the same node keeps serving, it lasts 15 to 75 s, so a \
later reaction is not shown. If none serves, the remedy in `standfast status` is run after 60 to 80 s, \
or 2 minutes later if the data disk hangs.
- After the repair, a remedy is run if the status shows it for 20 s, even if the cluster would retry later by itself.
- A power loss discards unwritten data on the data disk, but not on the system disk. A hung system disk blocks only \
writes. A pause stops a node's processes and network, but not its clock.
- keepalived has its default timers, runs VRRP on the clients' network, and preempts. It has no cluster link to lose.
- Patroni and etcd use the cluster link.
  Patroni has its default timers, `synchronous_mode`, etcd on each node, and no watchdog. keepalived gives its \
primary the virtual IP, which adds about a second.
"""


def render_page(runs: Sequence[Run]) -> str:
    """Return the page. It has every cell of the table, measured or not."""
    outcomes = {cell.key: cell.outcome for run in runs for cell in run.cells if cell.outcome}
    sources = dict.fromkeys(f"commit {run.commit} on {run.date}, with {run.machine}" for run in runs)
    parts = [
        "# What happens when something fails\n",
        *_list_warnings(runs, outcomes),
        _INTRODUCTION,
        *(_render_setup(setup, outcomes) for setup in SETUPS),
        _render_wins(outcomes),
        _METHOD.format(runs="; ".join(sources)),
    ]
    return "\n".join(parts)


def _list_warnings(runs: Sequence[Run], outcomes: _Outcomes) -> Iterator[str]:
    keys = list_cell_keys()
    if (count := sum(key in outcomes for key in keys)) < len(keys):
        yield f"**These results are partial:** {count} of {len(keys)} cells were measured.\n"
    if len(runs) > 1:
        yield f"**These results combine {len(runs)} runs**, with the last measurement of each cell.\n"
    if not all(run.was_idle for run in runs):
        yield "**The machine may have been busy**, so the times are only upper bounds.\n"


def _render_setup(setup: Setup, outcomes: _Outcomes) -> str:
    peer = PEERS.get(setup.name)
    rows = [["Failure", "The client sees", "After the repair", "You must", *filter(None, [peer])]]
    for failure in FAILURES:
        if not failure.applies_to(setup):
            continue
        row = [failure.title, "not measured", "", ""]
        if ours := outcomes.get((setup.name, STANDFAST, failure.name)):
            row[1:] = _describe_failure(setup, failure, ours), describe_repair(ours), _describe_work(ours)
        if peer:
            theirs = outcomes.get((setup.name, peer, failure.name))
            row.append(_summarize(setup, failure, theirs) if theirs else "not measured")
        rows.append(row)
    return f"## {setup.title}\n\n{setup.description}\n\n{render_table(rows)}"


def _render_wins(outcomes: _Outcomes) -> str:
    rows = [["Setup", "Failure", "Standfast", "The other"]]
    for setup in SETUPS:
        peer = PEERS.get(setup.name, "")
        for failure in FAILURES:
            ours, theirs = (outcomes.get((setup.name, name, failure.name)) for name in (STANDFAST, peer))
            if ours and theirs and is_better(setup, failure, theirs, ours):
                texts = (_summarize(setup, failure, ours), f"{peer}: {_summarize(setup, failure, theirs)}")
                rows.append([setup.title, failure.title, *texts])
    rule = f"right where Standfast is wrong, or its client waits at least {MARGIN_S:g} s less"
    body = f"In these rows, the other program is {rule}.\n\n{render_table(rows)}"
    if not rows[1:]:
        body = f"In no measured row is the other program {rule}.\n"
    return f"## Where keepalived or Patroni is better\n\n{body}"


def is_better(setup: Setup, failure: Failure, outcome: Outcome, other: Outcome) -> bool:
    """Whether an outcome is right, and the other one is wrong or has a longer outage."""
    if any(judge_outcome(setup, failure, outcome)):
        return False
    return any(judge_outcome(setup, failure, other)) or _sum_waits(outcome) + MARGIN_S <= _sum_waits(other)


def _sum_waits(outcome: Outcome) -> float:
    return sum(wait_s for wait_s in (outcome.outage_s, outcome.later_outage_s) if wait_s >= UNNOTICED_S)


def _describe_failure(setup: Setup, failure: Failure, outcome: Outcome) -> str:
    if outcome.recovery is Recovery.UNAIDED:
        text = describe_wait(outcome.outage_s)
    elif outcome.recovery is Recovery.REMEDY:
        text = "no answer until you act"
    else:
        text = "no answer until the repair"
    events = [f"the {role} is fenced" for role in dict.fromkeys(outcome.fenced)]
    if outcome.has_moved:
        events.append("the service moves")
    faults = [f"**{fault}**" for fault in judge_outcome(setup, failure, outcome)]
    return "; ".join(filter(None, (text, " and ".join(events), *faults)))


def describe_repair(outcome: Outcome) -> str:
    """Return what the client sees after the repair."""
    return "no answer" if outcome.recovery is Recovery.NEVER else describe_wait(outcome.later_outage_s)


def describe_wait(wait_s: float) -> str:
    """Return the text for the client's longest wait."""
    if wait_s < UNNOTICED_S:
        return "no interruption"
    return f"no answer for {wait_s:.{int(wait_s < 9.95)}f} s"


def _describe_work(outcome: Outcome) -> str:
    steps = [
        _describe_command(command) for command in outcome.remedies if outcome.recovery is Recovery.REMEDY
    ]
    if outcome.recovery in (Recovery.REPAIR, Recovery.NEVER):
        steps.append("repair the cause at once")
    if not outcome.is_restored:
        steps.append("investigate, because the status has no remedy that works")
    elif outcome.later_remedies:
        steps.append(f"after the repair, {' and '.join(map(_describe_command, outcome.later_remedies))}")
    return "; ".join(steps) or "do nothing"


def _describe_command(command: str) -> str:
    return f"{'power the node off and ' * (' fence confirm ' in command)}run `{command}`"


def _summarize(setup: Setup, failure: Failure, outcome: Outcome) -> str:
    text = _describe_failure(setup, failure, outcome)
    if outcome.later_outage_s >= UNNOTICED_S:
        text += f"; after the repair, {describe_repair(outcome)}"
    return text


def render_table(rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table whose first row is its header."""
    header, *lines = (f"| {' | '.join(row)} |\n" for row in rows)
    return "".join((header, "|---" * len(rows[0]) + "|\n", *lines))


def main(paths: Sequence[str]) -> None:
    """Write the page."""
    if not paths:
        raise SystemExit("usage: python -m tests.scorecard.failure_page build/failures/RUN/results.json...")
    runs = []
    for path in paths:
        try:
            runs.append(json.decode(Path(path).read_bytes(), type=Run))
        except (OSError, DecodeError) as error:
            raise SystemExit(f"{path}: {error}; name the results.json of ./run bench failures") from error
    PAGE.write_text(render_page(runs) + "".join(PAGE.read_text().partition(f"\n{DISKLESS_HEADING}")[1:]))
    print(f"wrote {PAGE}")


if __name__ == "__main__":
    main(sys.argv[1:])
