"""The fencing subsystem: fence attempts, device checks, operator requests and unfencing of this node."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import override

from standfast.cluster.fencing.distrusted_devices import list_distrusted_devices
from standfast.cluster.state import CancelHaltRequest, ClusterState
from standfast.conf.model import ClusterNode
from standfast.fencing.two_node_race import PEER_IS_OFF, RaceDecision
from standfast.ids import NodeId
from standfast.node.agents.executor import AgentExecutor
from standfast.node.agents.installed_fence_agents import FenceAgentCatalog, build_agent_search_path
from standfast.node.control.fence_handler import FenceHandler
from standfast.node.control.status_line import is_active_member
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.fencing.peer_liveness import is_member_running
from standfast.node.daemon.fencing.takeover_probe import TakeoverProbe
from standfast.node.daemon.log_barrier import await_log_round_trip
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.fencing.attempts import FenceAttemptRunner
from standfast.node.fencing.device_checks import FenceDeviceChecker
from standfast.node.fencing.devices import FenceDeviceController, FenceOperationResult
from standfast.node.fencing.fencelog import FenceLog
from standfast.node.fencing.planned_devices import PlannedDeviceChecker
from standfast.node.fencing.power_on import OutletRecovery, PowerOnRecovery, open_outlet_journal
from standfast.node.fencing.power_probe import PowerProbe
from standfast.node.fencing.race import FenceRaceArbiter, veto_fencing_on_key_mismatch
from standfast.node.fencing.startup_grace import wait_for_booting_node
from standfast.node.files.addressbook import NodeAddressCache
from standfast.node.services.gate import AgentCallGate
from standfast.this_machine.dlm_state import DlmFiles
from standfast.wire.paths import PREFIX_VARIABLE


class FenceSubsystem(Subsystem):
    """Creates and connects the daemon's fencing components."""

    def __init__(
        self,
        runtime: DaemonRuntime,
        executor: AgentExecutor,
        gate: AgentCallGate,
        addresses: NodeAddressCache,
        wait_for_disks: Callable[[], Awaitable[None]],
        *,
        compute_credit_s: Callable[[NodeId, int], int | None],
    ) -> None:
        me, paths, path = runtime.setup.me, runtime.setup.paths, runtime.setup.path
        history, tasks, dispatch = runtime.history, runtime.tasks, runtime.dispatcher.dispatch
        self._get_participant = participant = runtime.get_participant
        self._devices = FenceDeviceController(
            executor,
            gate,
            FenceAgentCatalog(executor, build_agent_search_path(path), paths.prefix),
            lambda nodeid: list_distrusted_devices(participant().session.state, nodeid),
            open_outlet_journal(paths.switched_outlets),
        )
        self._paths = paths
        self._wait_for_disks = wait_for_disks
        self._log = FenceLog(paths.fencings)
        self._power_on = PowerOnRecovery(me.nodeid, self._devices, self._log, history, tasks)
        self._outlets = OutletRecovery(self._devices, self._log, history)
        self.handler = FenceHandler(
            me=me.nodeid,
            get_participant=participant,
            read_current_state=lambda: await_log_round_trip(runtime),
            devices=self._devices,
            is_running=partial(is_member_running, runtime),
            log=self._log,
            history=history,
            tasks=tasks,
        )
        self._device_checker = FenceDeviceChecker(
            me=me.nodeid,
            devices=self._devices,
            get_active_state=self._get_active_state,
            dispatch=dispatch,
            environ={PREFIX_VARIABLE: paths.prefix},
            is_running=partial(is_member_running, runtime),
        )
        self.planned_devices = PlannedDeviceChecker(me.nodeid, self._devices, self._get_active_state)
        self._has_corosync = runtime.setup.engine == "corosync"
        self._probe = PowerProbe(
            me.nodeid, self._devices, history, lambda: (self._get_active_state(), participant().session.view)
        )
        self._race = FenceRaceArbiter(
            me.nodeid,
            executor,
            self._devices,
            path=path,
            paths=paths,
            state=lambda: participant().session.state,
            addresses=lambda: addresses.known,
        )
        self._takeover = TakeoverProbe(runtime, self._race)
        self.attempts = FenceAttemptRunner(
            me=me.nodeid,
            devices=self._devices,
            tasks=tasks,
            dispatch=dispatch,
            synced=self._get_state_and_synced_nodes,
            let_start=lambda nodeid, cancel: wait_for_booting_node(
                self._get_participant().session.state, nodeid, str(paths.cluster_conf), history.add, cancel
            ),
            decide_race=self._decide_fence_race,
            compute_credit_s=compute_credit_s,
        )

    @override
    async def run(self) -> None:
        """Check the fence devices and the router, and run the power probe, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._device_checker.run())
            tasks.create_task(self._outlets.run())
            tasks.create_task(self._race.run())
            tasks.create_task(self._takeover.run())
            if self._has_corosync:
                tasks.create_task(self._probe.run())

    async def unfence(self, node: ClusterNode, cancel: asyncio.Future[None]) -> FenceOperationResult:
        """Restore this node's access to its storage, unless a stale GFS2 mount or volume could then write to it."""
        state = self._get_participant().session.state
        member = None if state is None else state.member(node.nodeid)
        if not (member and member.has_been_online) and DlmFiles(self._paths.prefix).list_lockspaces():
            return FenceOperationResult(ok=False, text="it still has DLM lockspaces; reboot the node")
        await self._wait_for_disks()
        return await self._devices.unfence(node, cancel)

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """Cancel the attempts in progress."""
        self.attempts.cancel_all()

    @override
    def handle_state_change(self) -> None:
        """Notify the fencing components of a possible state change."""
        state = self._get_participant().session.state
        self._log.record_new_fencings(state)
        self._power_on.handle_state_change(self._get_active_state())
        self._outlets.handle_state_change(self._get_active_state())
        self.handler.handle_state_change()
        self._device_checker.handle_state_change(state)
        if any(isinstance(asked, CancelHaltRequest) for asked in self._get_participant().own_work.asked):
            self._race.forget_full_stop()  # the next call records a stop that is still under way
        self._race.handle_state_change(state)
        self._takeover.handle_state_change()
        self._probe.handle_state_change()

    async def _decide_fence_race(
        self, victim: ClusterNode, number: int, cancel: asyncio.Future[None]
    ) -> RaceDecision | None:
        """Decide whether one of two nodes may fence the other."""
        state, where = self._get_participant().session.state, str(self._paths.cluster_conf)
        if self._probe.take_evidence(victim.nodeid):
            return PEER_IS_OFF
        mismatch = (
            None if self._paths.prefix else await veto_fencing_on_key_mismatch(state, victim.nodeid, where)
        )
        return mismatch or await self._race.decide_race(victim, number, cancel)

    def _get_active_state(self) -> ClusterState | None:
        """Return the cluster state if this node is an active member of a quorate cluster, otherwise None."""
        node = self._get_participant()
        return node.session.state if is_active_member(node) else None

    def _get_state_and_synced_nodes(self) -> tuple[ClusterState | None, tuple[NodeId, ...]]:
        session = self._get_participant().session
        return session.state, session.synced
