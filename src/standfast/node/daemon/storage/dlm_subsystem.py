"""Runs the lock manager, shared LVM and GFS2 mounts while this node is a member.

The daemon only writes a plan. A worker process (agents/dlm/worker.py) carries it out, because any step can block in
the kernel. Everything that the worker starts outlives the daemon.
"""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec import json

from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import DlmPhase, DlmPhaseChanged
from standfast.cluster.state import MemberStatus
from standfast.cluster.storage.dlm_use import is_rejoining_after_fencing, list_unfinished_withdrawals
from standfast.cluster.storage.export_order import may_stop_shared_storage
from standfast.conf.model import Cluster
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import RefusedError
from standfast.ids import NodeId
from standfast.linux import dlm
from standfast.linux.file_replacement import replace_file
from standfast.node.control.status_line import is_active_member, is_leaving
from standfast.node.daemon.exit_reason import GaveWay
from standfast.node.daemon.health.health_probes import ProbeContext
from standfast.node.daemon.log_barrier import await_log_round_trip
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import build_helper_environment
from standfast.this_machine.dlm_state import DlmFiles, DlmPlan, build_dlm_plan
from standfast.wire.health import decode_agent_message
from standfast.wire.reasons import Reason, ReasonCode
from standfast.wire.storage import Condition, StorageItem, StorageKind

POLL_S = 1.0
WORKER_POLL_S = 0.1
RETRY_S_MIN, RETRY_S_MAX = 2.0, 30.0
SERVICE_DELAY_S_MAX = 120.0  # how long service starts wait for new mounts
STOP_S_MAX = 180.0  # then a stop is reported as failed, although the worker continues
MERGE_POLL_S = 15.0  # also the time that dlm_controld and eviction get to resolve a merge
WITHDRAWAL_S_MAX = 60.0  # the kernel waits up to 10 s for another node to replay the journal
FENCE_RETRY_S = 600.0  # a fenced node remains a member until corosync has formed a new membership


class DlmSubsystem:
    """Follows the cluster state. It has no task until the lock manager is first enabled."""

    def __init__(
        self,
        runtime: DaemonRuntime,
        *,
        fence: Callable[[str, Reason], None],
        report_blocked_leave: Callable[[str], None],
    ) -> None:
        self._runtime = runtime
        self._fence = fence
        self._report_blocked_leave = report_blocked_leave
        self._files = DlmFiles(runtime.setup.paths.prefix)
        self._was_started = self._files.directory.exists()  # by an earlier daemon
        self._tasks: list[asyncio.Task[None]] = []
        self._inputs: tuple[Cluster, bool] | None = None
        self._plan: DlmPlan | None = None
        self._plan_changed = asyncio.Event()
        self._error = ""
        runtime.dispatcher.step_listeners.append(self._handle_step)

    async def stop(self) -> str:
        """Stop everything without the cluster's coordination, and return an error message or ""."""
        if not self._files.directory.exists():
            return ""
        return await self._apply(
            build_dlm_plan(self._runtime.get_participant().session.config, is_leaving=True)
        )

    def stop_following(self) -> None:
        """Stop following the cluster state, and leave everything running."""
        for task in self._tasks:
            task.cancel()

    def _handle_step(self, _before: object, _event: object, node: Participant) -> None:
        state, me = node.session.state, node.session.me
        if not (self._tasks or self._was_started or (state and state.config.dlm)):
            return
        member = None if state is None else state.member(me.nodeid)
        is_stale = node.session.evicted or (state and member and is_rejoining_after_fencing(state, member))
        if is_stale and self._files.list_lockspaces():
            text = "the cluster has continued without this node, whose DLM locks are stale; it must be fenced or reset"
            self._runtime.request_exit(GaveWay(text))
            return
        if (
            not state
            or not member
            or member.incarnation != me.incarnation
            or member.status is not MemberStatus.ONLINE
        ):
            return
        is_vacant = is_leaving(node) and may_stop_shared_storage(state.config, node.own_work)
        if self._inputs and self._inputs[0] is state.config and self._inputs[1] == is_vacant:
            return
        if state.config.dlm and not is_vacant:
            is_first = not self._files.directory.exists()
            if is_first and (state.fence.victims or not is_active_member(node)):
                return  # no lockspace could be joined yet
            if is_first or (self._plan and self._plan.dlm != state.config.dlm):
                self._set_phase(DlmPhase.STARTING)
                asyncio.get_running_loop().call_later(SERVICE_DELAY_S_MAX, self._allow_service_starts)
        self._inputs = state.config, is_vacant
        self._plan = build_dlm_plan(state.config, is_leaving=is_vacant)
        self._plan_changed.set()
        if not self._tasks:
            work = (
                self._follow_plan(),
                self._watch_dlm_controld(),
                self._resolve_merges(),
                self._resolve_withdrawals(),
            )
            self._tasks = [self._runtime.tasks.create_task(coroutine) for coroutine in work]

    def _set_phase(self, phase: DlmPhase) -> None:
        if self._runtime.get_participant().own_work.dlm is not phase:
            self._runtime.dispatcher.dispatch(DlmPhaseChanged(phase))

    def _allow_service_starts(self) -> None:
        if self._runtime.get_participant().own_work.dlm is DlmPhase.STARTING:
            self._set_phase(DlmPhase.RUNNING)

    async def _follow_plan(self) -> None:
        """Apply each new plan, and apply it again after a failure or when one of its daemons has exited."""
        applied, retry_s, retry_at_s = None, RETRY_S_MIN, 0.0
        while (plan := self._plan) is not None:
            self._plan_changed.clear()
            is_due = plan != applied or (time.monotonic() >= retry_at_s and self._needs_repair(plan))
            if is_due and (not plan.is_active or await self._announce_use()):
                error = await self._apply(plan)
                is_running = (error or plan.is_active) and (
                    dlm.find_lock_daemon(dlm.DLM_CONTROLD) or self._files.list_lockspaces()
                )
                if plan == self._plan:
                    self._set_phase(DlmPhase.RUNNING if is_running else DlmPhase.STOPPED)
                if is_running and plan.is_leaving:
                    self._report_blocked_leave(f"{error}; the node leaves as soon as that is resolved")
                retry_s = min(RETRY_S_MAX, retry_s * 2) if error and plan == applied else RETRY_S_MIN
                applied, retry_at_s = plan, time.monotonic() + retry_s
            with suppress(TimeoutError):
                async with asyncio.timeout(POLL_S):
                    await self._plan_changed.wait()

    def _needs_repair(self, plan: DlmPlan) -> bool:
        daemons = self._files.list_expected_daemons(plan.dlm) if plan.dlm and plan.is_active else ()
        return bool(self._error or self._files.read_error()) or not all(map(dlm.find_lock_daemon, daemons))

    async def _announce_use(self) -> bool:
        """Return True once the cluster knows that this node may take locks."""
        await self._runtime.dispatcher.wait_until_idle()  # the change to STARTING may still be queued
        if self._runtime.get_participant().own_work.dlm is not DlmPhase.STARTING:
            self._set_phase(DlmPhase.RUNNING)
        state = await await_log_round_trip(self._runtime)
        member = None if state is None else state.member(self._runtime.setup.me.nodeid)
        return member is not None and bool(member.uses_dlm)

    async def _apply(self, plan: DlmPlan) -> str:
        """Carry out a plan, record the outcome in the history, and return an error message or ""."""
        is_first = not self._files.directory.exists()
        try:
            self._files.directory.mkdir(exist_ok=True)
            replace_file(self._files.plan, json.encode(plan), mode=0o644)
            error = await self._run_worker(plan)
            replace_file(self._files.error, error.encode())
        except OSError as failure:
            error = f"{failure.filename or 'the storage worker'}: {failure.strerror}"
        if error and error != self._error:
            self._runtime.record_event("dlm.failed", error)
        elif not error and not plan.is_active:
            shutil.rmtree(self._files.directory, ignore_errors=True)
            self._runtime.record_event("dlm.stopped", "shared storage is stopped")
        elif not error and (is_first or self._error):
            self._runtime.record_event("dlm.started", "shared storage is started")
        self._error = error
        return error

    async def _run_worker(self, plan: DlmPlan) -> str:
        setup = self._runtime.setup
        if setup.engine != "corosync" or setup.paths.prefix:
            return (
                "the lock manager needs corosync; start the node with: standfast node start --engine corosync"
                if plan.is_active
                else ""
            )
        worker = subprocess.Popen(  # asyncio would kill it when the daemon restarts
            (sys.executable, "-m", "standfast.agents.dlm.worker"),
            env=dict(build_helper_environment(setup)),
            stdin=subprocess.DEVNULL,
            cwd="/",
            start_new_session=True,
        )
        deadline_s = time.monotonic() + STOP_S_MAX
        while worker.poll() is None:
            if plan.is_active and plan == self._plan:  # journal recovery may take any time
                deadline_s = time.monotonic() + STOP_S_MAX
            elif time.monotonic() > deadline_s:
                return "shared storage does not respond; see what it waits for: standfast storage status"
            await asyncio.sleep(WORKER_POLL_S)
        if worker.returncode == 0:
            return ""
        return self._files.read_error() or f"the storage worker exited with status {worker.returncode}"

    async def _watch_dlm_controld(self) -> None:
        """Drop out of the cluster, which then fences this node, if its locks can no longer be controlled."""
        try:
            while True:
                with suppress(OSError):
                    self._files.refuse_abandoned_lockspaces()
                await asyncio.sleep(POLL_S)
        except RefusedError as failure:
            self._runtime.request_exit(GaveWay(str(failure)))

    async def _resolve_merges(self) -> None:
        """End the deadlock of partitions that have merged before either could fence the other."""
        previous: frozenset[int] = frozenset()
        while True:
            await asyncio.sleep(MERGE_POLL_S)
            with suppress(OSError):
                if (
                    pid := dlm.find_lock_daemon(dlm.DLM_CONTROLD)
                ) is None or not self._files.directory.exists():
                    continue
                merged = (
                    await call_in_thread_with_timeout(dlm.read_control_status, 2 * dlm.QUERY_S_MAX)
                ).merged
                if merged and not self._files.list_lockspaces():
                    os.kill(pid, signal.SIGTERM)  # its replacement joins with a clean state
                elif merged & previous and (me := self._runtime.get_participant().session.me).nodeid < min(
                    merged
                ):
                    self._fence_lock_holder(NodeId(min(merged)), ReasonCode.STALE_DLM_LOCKS(node=me.name))
                previous = merged - previous

    async def _resolve_withdrawals(self) -> None:
        """Fence a node whose GFS2 withdrawal hangs in the kernel, because its locks block this node."""
        due_s: dict[NodeId, float] = {}
        while True:
            await asyncio.sleep(POLL_S)
            session, now_s = self._runtime.get_participant().session, time.monotonic()
            points = dict(
                list_unfinished_withdrawals(session.state, session.me.nodeid) if session.state else ()
            )
            due_s = {nodeid: due_s.get(nodeid, now_s + WITHDRAWAL_S_MAX) for nodeid in points}
            for nodeid, point in points.items():
                because = ReasonCode.LOCKS_NOT_RELEASED(path=point)
                if now_s >= due_s[nodeid] and self._fence_lock_holder(nodeid, because):
                    due_s = {other: max(due, now_s + WITHDRAWAL_S_MAX) for other, due in due_s.items()}
                    due_s[nodeid] = now_s + FENCE_RETRY_S

    def _fence_lock_holder(self, nodeid: NodeId, because: Reason) -> bool:
        """Begin to fence a member if this node may do so now, and return whether it has begun."""
        node = self._runtime.get_participant()
        state = node.session.state
        if (
            state is None
            or state.maintenance is not None
            or state.fence.victims
            or not is_active_member(node)
        ):
            return False
        self._fence(state.name_of(nodeid), because)
        return True


def probe_lock_daemons(context: ProbeContext) -> Iterator[StorageItem]:
    """Report the lock daemons. The worker's error belongs to the first one that is not running, if any."""
    files = DlmFiles(context.prefix)
    error = files.read_error()
    names = files.list_expected_daemons(context.cluster.dlm) if context.cluster.dlm else (dlm.DLM_CONTROLD,)
    stopped = [name for name in names if not dlm.is_managed(name)]
    for name in names:
        if error and name == (stopped or names)[0]:
            message = decode_agent_message(error)
            condition = Condition.FAILED if stopped else Condition.DEGRADED
            yield StorageItem(
                kind=StorageKind.DAEMON,
                name=name,
                condition=condition,
                detail=message.problem,
                remedy=message.remedy,
            )
        elif context.cluster.dlm or files.directory.exists():
            condition = Condition.INACTIVE if name in stopped else Condition.OK
            yield StorageItem(kind=StorageKind.DAEMON, name=name, condition=condition)
