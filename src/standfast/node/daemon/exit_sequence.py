"""The daemon's exit sequence: stopping services, notifying the other nodes and stopping corosync."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import assert_never

from standfast.cluster.explanation.takeover_forecast import list_retained_services
from standfast.cluster.fencing.fence_lease import must_stay_armed
from standfast.cluster.leave_delay import choose_exit_order_wait_ms
from standfast.cluster.maintenance.local_mode import can_detach, get_maintenance
from standfast.cluster.participant import compute_permission
from standfast.conf.fencing.self_fencing import find_plan
from standfast.engine.contract import Engine
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.engine.corosync.corosync_settings import shut_down
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.linux.systemd import find_systemd
from standfast.node.agents.running_agents import KILL_ALL_S_MAX, kill_services
from standfast.node.control.call_handler import CallHandler
from standfast.node.corosync.live_reload import CorosyncReloader
from standfast.node.corosync.running_corosync import end_corosync_promptly, kill_corosync
from standfast.node.daemon import exit_reason as exits
from standfast.node.daemon.locks.lock_subsystem import LockSubsystem
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.sender import EngineSender
from standfast.node.daemon.watchdog_keeper import WatchdogKeeper
from standfast.node.fencing.attempts import FenceAttemptRunner
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.node_paths import build_node_paths
from standfast.node.files.store_files import remove_volatile_store
from standfast.node.services.all_services import LocalServiceManager
from standfast.services.defects import DefectBoundary
from standfast.services.dependencies import UNPLANNED_WAIT_MS
from standfast.this_machine.dlm_state import DlmFiles
from standfast.wire.control.protocol import Acknowledged, Failure

FLUSH_S_MAX = 5.0  # timeout for flushing queued messages to the engine
LEAVE_S_MAX = 10.0  # timeout for leaving the engine's membership


class ExitSequence:
    """Runs the exit sequence once, before the daemon's components are closed."""

    def __init__(
        self,
        *,
        nodename: str,
        prefix: str,
        engine: Engine,
        dispatcher: EventDispatcher,
        sender: EngineSender,
        service_manager: LocalServiceManager,
        stop_storage: Callable[[], Awaitable[str]],
        attempts: FenceAttemptRunner,
        reloader: CorosyncReloader | None,
        locks: LockSubsystem,
        watchdog_keeper: WatchdogKeeper,
        handler: CallHandler,
        history: NodeHistory,
        tasks: asyncio.TaskGroup,
    ) -> None:
        self._nodename = nodename
        self._prefix = prefix
        self._engine = engine
        self._dispatcher = dispatcher
        self._sender = sender
        self._service_manager = service_manager
        self._stop_storage = stop_storage
        self._attempts = attempts
        self._reloader = reloader
        self._locks = locks
        self._watchdog_keeper = watchdog_keeper
        self._call_handler = handler
        self._history = history
        self._tasks = tasks
        self._wait_aborted = asyncio.Event()

    def abort_service_stop_wait(self) -> None:
        """Stop waiting for services to stop, and leave them in their current state."""
        self._wait_aborted.set()

    async def run(
        self, exit_reason: exits.ExitReason, *, is_system_shutdown: bool = False
    ) -> exits.ExitReason:
        """Run the sequence and return the final exit reason, which `abort_service_stop_wait` or a failed stop can change."""
        self._locks.stop_granting()
        keeps_services = can_detach(self._dispatcher.participant.session)
        is_orderly = exit_reason in (exits.Left(), exits.Told(at_once=False))
        if keeps_services and is_orderly and not (is_system_shutdown or await self._is_system_stopping()):
            exit_reason = exits.Detached()
        release_services = self._leave_services_running if keeps_services else self._stop_for_successors
        if not isinstance(exit_reason, exits.Restarting) and exit_reason != exits.Told(at_once=True):
            self._locks.revoke_all(f"the daemon is exiting ({exits.describe_exit_reason(exit_reason)})")
        match exit_reason:
            case exits.Left():
                await _await_best_effort(FLUSH_S_MAX, self._sender.wait_until_flushed())
                await _await_best_effort(LEAVE_S_MAX, self._engine.leave())
                await self._stop_corosync_if_halted()
                self._finish_leave()
            case exits.Detached():
                await self._leave_services_running()
                await _await_best_effort(FLUSH_S_MAX, self._sender.wait_until_flushed())
                await _await_best_effort(LEAVE_S_MAX, self._engine.leave())
                await self._stop_corosync_if_halted()
                self._call_handler.membership.notify_leave_waiters(
                    Acknowledged("left the cluster; services keep running")
                )
            case exits.Refused():  # no daemon follows that could adopt a service
                await (self._leave_services_running() if keeps_services else self._stop_all_services())
                await self._engine.close()
            case exits.EngineLost():
                await release_services()
                await self._engine.close()
            case exits.GaveWay(reason=because):
                self._history.add("node.gives-way", self._nodename, because)
                # Stop corosync first, because the other nodes are waiting for that.
                end = kill_corosync if exit_reason.is_urgent else end_corosync_promptly
                await self._stop_corosync("so that the other nodes can continue", end)
                await release_services()
                await self._engine.close()
            case exits.Told(at_once=False):
                left = await self._stop_all_services(is_exiting=True)
                if self._wait_aborted.is_set():
                    await self._engine.close()
                    return exits.Told(at_once=True)
                if left:
                    return await self._exit_without_leaving(", ".join(left))
                if error := await self._stop_storage():
                    return await self._exit_without_leaving(f"shared storage ({error})")
                await _await_best_effort(LEAVE_S_MAX, self._engine.leave())
                self._finish_leave()
            case exits.Killed(reason=because):
                self._dispatcher.close()
                self._call_handler.requests.close()
                self._history.add("daemon.killed", self._nodename, because)
                try:
                    killed = await call_in_thread_with_timeout(
                        lambda: kill_services(self._prefix), 2 * KILL_ALL_S_MAX
                    )
                    self._history.add("services.killed", self._nodename, f"{killed} processes")
                except (StandfastError, TimeoutError) as failure:
                    self._history.add("services.not-killed", self._nodename, str(failure))
                await self._engine.close()
                await self._locks.wait_for_holders()
            case exits.Restarting() | exits.Told() | exits.Stuck():
                await self._engine.close()
            case _:
                assert_never(exit_reason)
        if isinstance(exit_reason, exits.EngineLost | exits.GaveWay) and not keeps_services:
            self._leave_watchdog_armed_if_locks_remain()
        if must_stay_armed(self._dispatcher.participant, is_leaving=is_orderly):
            self._watchdog_keeper.record_stop_result(everything=False)
        return exit_reason

    def _leave_watchdog_armed_if_locks_remain(self) -> None:
        """Only a reset clears the lockspaces of a node that dropped out, and the rest may lack the quorum to fence it."""
        if DlmFiles(self._prefix).list_lockspaces():
            self._watchdog_keeper.record_stop_result(everything=False)

    async def _is_system_stopping(self) -> bool:
        """Return True during a shutdown that bypassed logind. Services should then stop in order."""
        if not self._prefix and (systemd := find_systemd()) is not None:
            with suppress(TimeoutError, OSError):
                return await call_in_thread_with_timeout(systemd.is_shutting_down, LEAVE_S_MAX)
        return False

    async def _leave_services_running(self) -> None:
        self._dispatcher.close()
        self._call_handler.requests.close()
        await self._locks.wait_for_holders()
        self._watchdog_keeper.record_stop_result(everything=not self._locks.count_holders())

    def _finish_leave(self) -> None:
        remove_volatile_store(build_node_paths(self._prefix))
        self._call_handler.membership.notify_leave_waiters(Acknowledged("left the cluster"))

    async def _exit_without_leaving(self, left: str) -> exits.Stuck:
        """Exit without a graceful leave, which would let other nodes start services that may still be running here."""
        problem = f"{left} could not be stopped and may still run here"
        text = f"{problem}; see the log, and start a new daemon to recover: standfast node start"
        self._call_handler.membership.notify_leave_waiters(Failure(code="services-left", text=text))
        await self._engine.close()
        return exits.Stuck(text, problem)

    async def _stop_corosync_if_halted(self) -> None:
        """Stop corosync if the whole cluster halts for a new configuration, which corosync reads only at startup."""
        state = self._dispatcher.participant.session.state
        if state is not None and state.halt is not None:
            await self._stop_corosync(f"for version {state.halt.version}", shut_down)

    async def _stop_corosync(self, because: str, end: Callable[[], None]) -> None:
        if self._reloader is not None:
            text = await self._reloader.stop_corosync(end)
            event = "corosync.not-ended" if text else "corosync.ended"
            self._history.add(event, self._nodename, text or because)

    async def _stop_for_successors(self) -> None:
        """Stop the local services, except those with requires=quorum that no other node would take over."""
        retained: Collection[ServiceName] = ()
        node = self._dispatcher.participant
        if node.session.state is not None and not compute_permission(node).must_stop:
            with DefectBoundary("forecasting a takeover"):
                retained = list_retained_services(node.session.state, node.session.me.nodeid)
        await self._stop_all_services(retained=retained)

    async def _stop_all_services(
        self, *, is_exiting: bool = False, retained: Collection[ServiceName] = ()
    ) -> tuple[ServiceName, ...]:
        """Stop all local services but the `retained` without the cluster, and return those whose stop has failed.

        If `hurry` interrupts the stop, the result is empty and the state of the services is unknown.
        """
        dispatcher, node = self._dispatcher, self._dispatcher.participant
        if is_exiting and node.own_work.armed_plans and get_maintenance(node.session) is not None:
            # The cluster takes no leave request in this mode, but the node needs its lease until the stops have ended.
            dispatcher.restrict_to_membership()
            # Fence disks need no quorum: the watcher still obeys a message, and resets the node if it cannot read them.
            plan = find_plan(node.session.config, node.session.me.nodeid)
            has_disks = plan is not None and bool(plan.disks) and plan.digest in node.own_work.armed_plans
            self._watchdog_keeper.follow_membership(
                lambda: (
                    not dispatcher.is_closed
                    and (has_disks or compute_permission(dispatcher.participant).may_act)
                )
            )
        else:
            dispatcher.close()
        self._call_handler.requests.close()
        self._attempts.cancel_all()
        self._history.add("services.emergency-stop", self._nodename, "")
        wait_ms = (
            choose_exit_order_wait_ms(node.session, compute_permission(node))
            if is_exiting
            else UNPLANNED_WAIT_MS
        )
        stopping = self._tasks.create_task(
            self._service_manager.stop_all(is_exiting=is_exiting, retained=retained, order_wait_ms=wait_ms)
        )
        hurry = self._tasks.create_task(self._wait_aborted.wait())
        self._watchdog_keeper.notifier.send_status("stopping all services")
        await asyncio.wait((stopping, hurry), return_when=asyncio.FIRST_COMPLETED)
        dispatcher.close()
        left = stopping.result() if stopping.done() else ()
        if stopping.done():
            await self._locks.wait_for_holders()
        self._watchdog_keeper.record_stop_result(
            everything=stopping.done() and not left and not self._locks.count_holders()
        )
        return left


async def _await_best_effort(limit_s: float, work: Awaitable[None]) -> None:
    """Await `work` for at most `limit_s`, ignoring a timeout or StandfastError so that the exit continues."""
    with suppress(TimeoutError, StandfastError):
        async with asyncio.timeout(limit_s):
            await work
