"""Activates a new cluster.conf as a task, waits for the affected services, and records the author and comment."""

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from time import monotonic

from msgspec import Struct
from msgspec.structs import replace

from standfast.cli.services.wait import DEFAULT_TIMEOUT_S, SettleTracker, WaitOutcome
from standfast.console.changes import ChangeNotifier
from standfast.console.config.configurations import PreparedChange
from standfast.console.config.drafts import DraftStore, hash_text
from standfast.console.config.review import shorten_change
from standfast.console.http_errors import RequestError, TooLargeError
from standfast.console.nodes.clusters import ClusterRegistry
from standfast.console.nodes.connection import OUTPUT_CHARS_MAX
from standfast.console.store.database import Database, StoreError
from standfast.console.store.records import Records
from standfast.console.work.commands import SILENCE_S_MAX, CommandRunner, Requester, build_command_call
from standfast.console.work.task import Task, TaskState
from standfast.console.work.tasks import RunningTask, TaskManager, TaskOutcome
from standfast.decoding import UnreadableError, collapse_to_line, from_json
from standfast.operations.config.preferred_move import describe_missed_move
from standfast.wire.control.protocol import ServiceOperationResult
from standfast.wire.management.ricci import Right

COMMENT_CHARS_MAX = 200
KEPT_MAX = 200  # per cluster; nodes archive fewer versions
_RECHECK_S = 0.5  # a quiet cluster sends no notification
ATTEMPTS_MAX = 8
_ERROR_CHARS_MAX = 500

Planner = Callable[[], Awaitable[str | None]]
"""Returns the id of a new plan, or None if the user's review does not cover it."""


class Activation(Struct, frozen=True, kw_only=True):
    """An attempt to activate `version`. `services` are those that it affects; `is_active` is set on success.

    `text_hash` identifies the new file, and `draft_hash` the draft that it was made from.
    `fail_counts` has the services' failures before it.
    """

    task: str
    cluster: str
    old: int
    version: int
    account: str
    comment: str
    at_ms: int
    services: tuple[str, ...] = ()
    changes_storage: bool = False
    fail_counts: dict[str, int] = {}
    text_hash: str = ""
    draft_hash: str = ""
    is_active: bool = False


class ActivationRunner:
    """Starts activations and stores them by task id."""

    def __init__(
        self,
        database: Database,
        *,
        clusters: ClusterRegistry,
        commands: CommandRunner,
        tasks: TaskManager,
        changes: ChangeNotifier,
        drafts: DraftStore,
    ) -> None:
        """Store activations in `database`."""
        self._records = Records(database, Activation)
        self._clusters = clusters
        self._commands = commands
        self._tasks = tasks
        self._changes = changes
        self._drafts = drafts

    def get(self, task: str) -> Activation | None:
        """Return the activation that a task runs, or None."""
        return self._records.get(task)

    def list_activations(self, cluster: str) -> list[Activation]:
        """Return a cluster's activations, oldest first."""
        found = (activation for activation in self._records.all().values() if activation.cluster == cluster)
        return sorted(found, key=lambda activation: activation.at_ms)

    def find_pending(self, cluster: str, account: str) -> Activation | None:
        """Return the user's activation that the cluster has not yet accepted or refused, or None."""
        running = {task.id for task in self._tasks.all() if task.state is TaskState.RUNNING}
        own = (activation for activation in self.list_activations(cluster) if activation.account == account)
        return next(
            (activation for activation in own if activation.task in running and not activation.is_active),
            None,
        )

    def start(
        self,
        change: PreparedChange,
        plan: str,
        asker: Requester,
        *,
        comment: str = "",
        services: Collection[str] = (),
        draft_text: str = "",
        plan_again: Planner | None = None,
        moves: Collection[tuple[str, str]] = (),
        force: bool = False,
    ) -> Task:
        """Activate a change according to a plan; raises RequestError.

        The task fails if one of `services` does not run afterwards. The user's draft is deleted once the change is
        active, provided that its text is still `draft_text`. `plan_again` replaces a plan that has become outdated.
        `moves` has those of `services` that then move to a newly preferred node, each with that node.
        `force` accepts the losses of the plan.
        """
        if len(comment) > COMMENT_CHARS_MAX:
            raise TooLargeError(
                f"the comment exceeds {COMMENT_CHARS_MAX} characters; shorten it", code="too-large"
            )
        if change.is_empty:
            return self._start_task(
                change, f"cluster.conf is unchanged (version {change.old})", asker, _do_nothing
            )
        cluster, comment = change.cluster, collapse_to_line(comment, COMMENT_CHARS_MAX).strip()
        rows = self._clusters.get_status(cluster).services if services else ()
        fail_counts: dict[str, int] = {row.name: row.fail_count for row in rows if row.fail_count}

        async def work(progress: RunningTask) -> TaskOutcome:
            outcome = await self._apply_change(change, plan, asker, progress, plan_again, force=force)
            if outcome.state is not TaskState.DONE:
                text = f"the node reported an error for version {change.new}; see the task's output"
                return replace(outcome, text=outcome.text or text)
            self._record_success(activation)
            if not services:
                return outcome
            # A service that the change restarts cannot move until it runs again.
            settled = await self._wait_for_services(activation)
            warnings = [
                await self._move_service(cluster, name, node, asker, progress, force=force)
                for name, node in moves
            ]
            if moves:
                settled = await self._wait_for_services(activation)
            outcome = await _report_services(progress, change.new, settled)
            return replace(outcome, text="; ".join(filter(None, (outcome.text, *warnings))))

        summary = "; ".join(map(shorten_change, change.differences)) or "comments, layout or passwords"
        title = f"Activate cluster.conf version {change.new}{f' ({comment})' if comment else ''}: {summary}"
        task = self._start_task(change, title, asker, work)
        activation = Activation(
            task=task.id,
            cluster=cluster,
            old=change.old,
            version=change.new,
            account=asker.account,
            comment=comment,
            at_ms=task.began_ms,
            services=tuple(services),
            fail_counts=fail_counts,
            text_hash=hash_text(change.text),
            draft_hash=hash_text(draft_text),
            changes_storage=change.changes_storage,
        )
        self._records.put(task.id, activation)
        for old in self.list_activations(cluster)[:-KEPT_MAX]:
            self._records.remove(old.task)
        return task

    async def _apply_change(
        self,
        change: PreparedChange,
        plan: str,
        asker: Requester,
        progress: RunningTask,
        plan_again: Planner | None,
        *,
        force: bool,
    ) -> TaskOutcome:
        """Run the activation. Any start or stop in the cluster outdates a plan, so it may need several attempts."""
        attempts = 0
        while True:
            transitions = self._list_transitions(change.cluster)
            command = ("standfast", "config", "apply", *(["--force"] if force else ()), "--plan", plan, "-")
            call = build_command_call(command, asker, change.text)
            outcome = await self._commands.run_streaming(change.cluster, call, progress)
            attempts += 1
            later = None
            if outcome.state is TaskState.FAILED and plan_again and attempts < ATTEMPTS_MAX:
                with suppress(RequestError):
                    later = await plan_again()
            # A service that restarts in place outdates a plan only until it runs again.
            if later is None or (later == plan and transitions == self._list_transitions(change.cluster)):
                return outcome
            plan = later
            await progress.print("Trying again with a new plan, which the review covers\n")

    def _list_transitions(self, cluster: str) -> list[tuple[str, int]]:
        """Return the state of each service, and when it began."""
        return [(row.state, row.transition_s) for row in self._clusters.get_status(cluster).services]

    async def _move_service(
        self, cluster: str, service: str, node: str, asker: Requester, progress: RunningTask, *, force: bool
    ) -> str:
        """Move a service to its preferred node. Return a warning if that failed, otherwise ""."""
        await progress.print(f"Moving {service} to {node}\n")
        command = ("standfast", "service", "move", service, node, "--json", *(["--force"] if force else ()))
        try:
            out, err, _ = await self._commands.run(cluster, command, asker, within_s=SILENCE_S_MAX)
        except RequestError as failure:
            return f"the preference is saved, but the move of {service} was not confirmed: {failure}"
        result: ServiceOperationResult | str = (
            collapse_to_line(err.strip(), _ERROR_CHARS_MAX) or "no valid response"
        )
        with suppress(UnreadableError):
            result = from_json(out, ServiceOperationResult, bytes_max=OUTPUT_CHARS_MAX)
        return describe_missed_move(service, node, result)

    def _start_task(
        self,
        change: PreparedChange,
        title: str,
        asker: Requester,
        work: Callable[[RunningTask], Awaitable[TaskOutcome]],
    ) -> Task:
        return self._tasks.start(
            work,
            cluster=change.cluster,
            title=title,
            account=asker.account,
            host=asker.host,
            token_id=asker.token_id,
            permissions=[Right.CONFIG],
        )

    def list_unconfirmed(self, cluster: str) -> list[Activation]:
        """Return the activations whose task was interrupted before the cluster's answer."""
        lost = {task.id for task in self._tasks.all() if task.state is TaskState.LOST}
        return [
            activation
            for activation in self.list_activations(cluster)
            if activation.task in lost and not activation.is_active
        ]

    def confirm(self, activation: Activation, active_text: str) -> bool:
        """Record an interrupted activation as successful if its file is the active one, and return whether it is."""
        if activation.text_hash != hash_text(active_text):
            return False
        self._record_success(activation)
        return True

    def _record_success(self, activation: Activation) -> None:
        with suppress(StoreError):  # the cluster has changed, whether or not the console can record it
            self._records.put(activation.task, replace(activation, is_active=True))
            draft = self._drafts.get(activation.cluster, activation.account)
            if draft and hash_text(draft.text) == activation.draft_hash:
                self._drafts.discard(activation.cluster, activation.account)
            elif draft and draft.comment:  # it describes this version, not the later edits
                self._drafts.put(activation.cluster, activation.account, replace(draft, comment=""))
        self._changes.notify(f"task {activation.task}")

    async def _wait_for_services(self, activation: Activation) -> WaitOutcome:
        """Wait as `standfast wait` does, using the status that the nodes report to the console."""
        tracker, deadline = SettleTracker(frozenset(activation.services)), monotonic() + DEFAULT_TIMEOUT_S
        with self._changes.listen() as listener:
            while True:
                status = None
                with suppress(RequestError):
                    status = self._clusters.get_status(activation.cluster).status
                if status is None or status.config_version < activation.version:
                    tracker.note_unavailable("no node reports the new version")
                else:
                    tracker.note_status(status)
                if tracker.is_final or monotonic() >= deadline:
                    return tracker.outcome
                await listener.wait(_RECHECK_S)


async def _do_nothing(_: RunningTask) -> TaskOutcome:
    return TaskOutcome(TaskState.DONE, "", 0)


async def _report_services(progress: RunningTask, version: int, outcome: WaitOutcome) -> TaskOutcome:
    """Print the state of the services after an activation, and return the task's outcome."""
    failures = (*outcome.problems, *(f"timed out: {pending_name}" for pending_name in outcome.pending))
    if outcome.running:
        await progress.print(
            "".join(f"{name} is running on {node}\n" for name, node in outcome.running.items())
        )
    if not failures:
        return TaskOutcome(TaskState.DONE, "", 0)
    await progress.print("".join(f"{line}\n" for line in failures), is_error=True)
    more = f" (and {len(failures) - 1} more)" if len(failures) > 1 else ""
    return TaskOutcome(TaskState.FAILED, f"version {version} is active, but {failures[0]}{more}")
