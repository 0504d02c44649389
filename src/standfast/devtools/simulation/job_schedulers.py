"""Simulated schedulers of one job. Every machine has one, as if each believed that it owned the job's service."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from standfast.cluster.participant_events import Event, RequestSubmitted
from standfast.cluster.state import JobRequest, Outcome
from standfast.cluster.store.durable_store import JOB, get_record
from standfast.devtools.simulation import chronicle as steps
from standfast.devtools.simulation.machine import Machine
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.timeline import Timeline, derive_rng
from standfast.ids import Incarnation
from standfast.wire.control.jobs import make_job_key
from standfast.wire.operations import Code

KEY = make_job_key("night")
PERIOD_MS = 20_000  # long enough for a failover between two attempts at one due time
POLL_MS = 4_000
RACE_MS = 3  # the schedulers wake up within this time after a due time


class JobSchedulers:
    """Tries to record each due time on every machine, and runs the job where that succeeds."""

    def __init__(
        self,
        time: Timeline,
        chronicle: list[steps.Step],
        counts: Counter[str],
        *,
        scenario: Scenario,
        feed: Callable[[Machine, Incarnation, Event], None],
    ) -> None:
        self._time, self._chronicle, self._counts, self._feed = time, chronicle, counts, feed
        self._end_ms = scenario.faults_end_ms
        self._rng = derive_rng(scenario.seed, "jobs")
        self._due_ms: dict[str, int] = {}  # by unanswered request

    def start(self, machine: Machine) -> None:
        """Schedule a machine's attempts."""
        for at_ms in range(PERIOD_MS, self._end_ms, POLL_MS):
            self._time.call_at(at_ms + self._rng.randint(0, RACE_MS), partial(self._record_run, machine))

    def accept_outcome(self, machine: Machine, outcome: Outcome) -> bool:
        """Run the job if its run was recorded. Return False if the request was not a scheduler's."""
        if (due_ms := self._due_ms.pop(outcome.request, None)) is None:
            return False
        self._counts["jobs: refused"] += outcome.code is Code.FAIL
        if outcome.code is Code.SUCCESS and machine.daemon is not None:
            state = machine.daemon.participant.session.state
            is_durable = state is not None and not state.ballot.table.arbiter and not outcome.not_durable
            self._counts["jobs: begun"] += 1
            self._chronicle.append(steps.JobBegan(self._time.now_ms, machine.nodeid, due_ms, is_durable))
        return True

    def _record_run(self, machine: Machine) -> None:
        daemon = machine.daemon
        if daemon is None or not machine.has_true_identity or daemon.participant.session.state is None:
            return
        previous = get_record(daemon.participant.session.state.store, JOB, KEY).value
        due_ms = self._time.now_ms // PERIOD_MS * PERIOD_MS
        if int(previous.partition(" ")[0] or 0) < due_ms:
            self._counts["jobs: requested"] += 1
            name = f"job-{self._counts['jobs: requested']}"
            self._due_ms[name] = due_ms
            request = JobRequest(
                id=name, asked_by=machine.nodeid, job=KEY, previous=previous, record=f"{due_ms} {name}"
            )
            # A frozen machine submits it when it resumes, with the record that it has read before.
            self._feed(machine, daemon.incarnation, RequestSubmitted(request))
