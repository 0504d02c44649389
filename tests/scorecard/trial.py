"""Runs the scorecard's events, and judges the outcome for each workload."""

import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

from msgspec import Struct
from tests.scorecard.events import Event
from tests.scorecard.lab import Lab, Manager, open_lab
from tests.scorecard.outside import Alert
from tests.scorecard.workloads import Workload

OUTAGE_S_MAX = 120
ALL_CLEAR_S_MAX = 90
QUIET_S = 15  # an alert is sent 10 s after its cause, at the next poll
RESET_S_MAX = 90
STABLE_S = 35  # an earlier failure would count as part of the last start or incident
POLL_S = 1.0


class Cell(Struct, frozen=True, kw_only=True):
    """The outcome of one event for one workload."""

    workload: str
    outage_s: float
    reported_s: float | None
    faults: tuple[str, ...]


class Trial(ExitStack):
    """Runs events on one cluster, which is replaced if it does not become healthy again."""

    def __init__(self, manager: Manager, nodes: int, workloads: Sequence[Workload]) -> None:
        super().__init__()
        self._arguments = (manager, nodes, workloads)
        self._lab: Lab | None = None

    def run_event(self, event: Event, log: Path) -> list[Cell]:
        """Return a cell for each workload, and save the cluster's logs."""
        lab = self._reuse_lab()
        try:
            if lab is None:
                self.close()
                lab = self.enter_context(open_lab(*self._arguments))
                lab.manager.create_services(lab)
                lab.wait_until_healthy()
                lab.gather_services()
            cells = _measure_event(lab, event)
            self._lab = lab
            return cells
        finally:
            if lab is not None:
                log.write_text("\n".join((*lab.failed_commands.values(), lab.read_logs())))

    def _reuse_lab(self) -> Lab | None:
        lab, self._lab = self._lab, None
        if lab is None or lab.fenced:
            return None
        try:
            if lab.alerts or not lab.manager.is_healthy(lab):
                lab.manager.forget_failures(lab)
            lab.wait_until_healthy(RESET_S_MAX)
            lab.gather_services()
        except AssertionError as error:
            print(f"replacing the cluster: {error}", file=sys.stderr)
            return None
        return lab


def judge_alerts(alerts: Sequence[Alert], *, is_harmful: bool) -> Iterator[str]:
    """Yield what is wrong with the alerts about one service.

    An incident is a problem with its all-clear, an event that reports a past outage, or both.
    """
    problems = [one for one in alerts if not one.is_event]
    if bool(alerts) != is_harmful:
        yield "alert" if alerts else "no alert"
    elif problems and not problems[-1].is_over:
        yield "no all-clear"
    elif sum(one.is_over for one in problems) > 1 or len(alerts) - len(problems) > 1:
        yield "several incidents"


def _measure_event(lab: Lab, event: Event) -> list[Cell]:
    if event.is_harmful and lab.manager.sends_alerts:
        failed_s = max(client.failed_s for client in lab.clients.values())
        time.sleep(max(0, failed_s + STABLE_S - time.monotonic()))
    starts = {one: lab.count_starts(one) for one in lab.workloads}
    reported_s: dict[Workload, float] = {}
    lab.begin_event(event.name)
    began_s = time.monotonic()
    event.inject(lab)
    injected_s = time.monotonic()

    def is_recovered() -> bool:
        failed = lab.manager.list_failed(lab.spare)
        for one in lab.workloads:
            if _names_service(failed, one):
                reported_s.setdefault(one, time.monotonic() - began_s)
        return all(client.is_served(injected_s) for client in lab.clients.values())

    poll(is_recovered, OUTAGE_S_MAX)
    served = [one for one, client in lab.clients.items() if client.is_served(injected_s)]
    event.repair(lab)
    _wait_for_consequences(lab, event)
    return [
        Cell(
            workload=one.name,
            outage_s=client.measure_outage_s(began_s),
            reported_s=reported_s.get(one),
            faults=tuple(_judge_outcome(lab, event, one, starts[one]))
            if one in served and client.is_served(injected_s)
            else ("down",),
        )
        for one, client in lab.clients.items()
    ]


def _wait_for_consequences(lab: Lab, event: Event) -> None:
    """Wait for the alerts that are due, and then for actions and alerts that must not follow."""

    def is_all_clear() -> bool:
        faults = {fault for one in lab.workloads for fault in _judge_service_alerts(lab, event, one)}
        return not faults & {"no alert", "no all-clear"}

    if lab.manager.sends_alerts:
        poll(lambda: lab.manager.is_healthy(lab), ALL_CLEAR_S_MAX)
    time.sleep(QUIET_S)
    poll(is_all_clear, ALL_CLEAR_S_MAX)


def _judge_outcome(lab: Lab, event: Event, workload: Workload, starts_before: list[int]) -> Iterator[str]:
    nodes = lab.locate_services()[workload]
    if len(nodes) > 1 or (not workload.is_replicated and lab.count_running_nodes(workload) > 1):
        yield "runs twice"
    if lab.clients[workload].lost_writes:
        yield "lost writes"
    if workload in lab.failed_commands:
        yield "command failed"
    yield from _judge_service_alerts(lab, event, workload)
    if event.is_harmful:
        return
    starts = max(now - before for now, before in zip(lab.count_starts(workload), starts_before, strict=True))
    # The restart of a replicated database includes a switchover, which restarts the old primary once more.
    is_switchover = workload.is_replicated and event.planned_starts > 0
    allowed = event.planned_starts + is_switchover + workload.is_replicated * event.copy_starts
    allowed += event.is_upgrade * workload.upgrade_starts
    if lab.fenced:
        yield "fenced"
    elif nodes != [lab.owner] and not (event.is_move or is_switchover):
        yield "moved"
    elif starts > allowed:
        yield "restarted"
    elif event.planned_starts and not starts:
        yield "no effect"


def _judge_service_alerts(lab: Lab, event: Event, workload: Workload) -> Iterator[str]:
    """An alert that names no service counts against all of them if it is needless, or if it stays open."""
    may_alert = event.is_harmful or event.may_alert or (event.is_upgrade and workload.is_down_for_upgrade)
    alerts: list[Alert] = []
    is_over: dict[int, bool] = {}
    for alert in (one for one in lab.alerts if one.since_ms >= lab.began_ms or not one.is_event):
        named = [one for one in lab.workloads if _names_service(" ".join((alert.text, *alert.subjects)), one)]
        # The all-clear for a lost node does not name its services again.
        is_update = (
            alert.since_ms not in is_over
            and (alert.is_over or event.is_harmful)
            and any(one.since_ms == alert.since_ms and not one.is_event for one in alerts)
        )
        if workload in named or (not named and (is_update or not may_alert)):
            alerts.append(alert)
        elif not named:
            is_over[alert.since_ms] = alert.is_over
    if not all(is_over.values()):
        yield "no all-clear"
    elif lab.manager.sends_alerts and (alerts or event.is_harmful):
        yield from judge_alerts(alerts, is_harmful=may_alert)


def _names_service(text: str, workload: Workload) -> bool:
    return bool(re.search(rf"\b{workload.service}\b", text))


def poll(condition: Callable[[], bool], within_s: float) -> None:
    deadline_s = time.monotonic() + within_s
    while not condition() and time.monotonic() < deadline_s:
        time.sleep(POLL_S)
