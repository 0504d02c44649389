"""Connects the state machine to the watcher: starts it, passes on plans and leases, and reports its state."""

import asyncio
import logging
from collections.abc import Iterator

from msgspec.structs import replace

from standfast.cluster.fencing.fence_lease import LeaseNegotiator, can_avoid_reset
from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import EntryDelivered, Event, WatchdogArmed
from standfast.conf.fencing.fence_effects import needs_sbd_daemon
from standfast.conf.fencing.self_fencing import (
    HARDWARE_DRIVER,
    SelfFencingPlan,
    find_driver_setting,
    find_plan,
    is_fenced_by_watchdog,
    needs_dependable_watchdog,
)
from standfast.conf.model import Cluster
from standfast.errors import RefusedError
from standfast.fencing.keepalive_rule import (
    Enforce,
    Lease,
    WatcherState,
    is_reset_imminent,
    may_send_keepalive,
    needs_lease,
)
from standfast.fencing.sbd import SBD_REQUIRED
from standfast.fencing.watcher_report import describe_timeout_mismatch, list_watcher_items
from standfast.ids import NodeId
from standfast.linux.dlm import list_kernel_lockspaces
from standfast.linux.fence_disk_io import describe_running_sbd
from standfast.linux.file_replacement import remove_file
from standfast.linux.watchdog import (
    TIMEOUT_S,
    WATCHDOG_REQUIRED,
    DeviceWatchdog,
    Watchdog,
    open_watchdog_device,
)
from standfast.node.daemon.exit_reason import Refused, Restarting
from standfast.node.daemon.fencing.lossy_link_guard import LossyLinkGuard
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import build_helper_environment
from standfast.node.daemon.watchdog_keeper import WatchdogKeeper
from standfast.node.fencing.watcher import CHECK_S, get_provisional_marker
from standfast.node.fencing.watcher_client import WatcherClient, is_watchdog_orphaned, start_watcher
from standfast.node.stall_detection import read_boottime_ms
from standfast.this_machine.virtual_machine import is_virtual_machine
from standfast.this_machine.watchdog_choice import inspect_watchdog, read_driver
from standfast.wire.fence_mailbox import SlotOwner
from standfast.wire.health import join_remedy
from standfast.wire.storage import Condition, StorageItem
from standfast.wire.watchdog_facts import (
    NEEDS_HARDWARE,
    SOFTDOG,
    WatchdogFacts,
    describe_undependable_watchdog,
)

ARM_MS_MAX = 20_000  # below the time that a node has to stage a configuration
RETRY_WINDOW_MS = 120_000  # how long a watcher that started too slowly is kept for a repeated update

logger = logging.getLogger(__name__)


class SelfFencingSubsystem:
    """Idle until a configuration gives this node a self-fencing device, except that it grants leases."""

    def __init__(self, runtime: DaemonRuntime, keeper: WatchdogKeeper) -> None:
        self._runtime = runtime
        self._me = runtime.setup.me
        self._keeper = keeper
        self._socket = runtime.setup.paths.get_watcher_socket(self._me.boot_id)
        self._leases = LeaseNegotiator()
        self._client: WatcherClient | None = None
        self._state = WatcherState()
        self._config: Cluster | None = None
        self._plan: SelfFencingPlan | None = None
        self._started_ms = 0
        self._keep_until_ms = 0
        self._driver = ""
        self._link_guard = LossyLinkGuard(runtime, self._compute_lease_age_ms)
        runtime.dispatcher.step_listeners.append(self._handle_event)

    @property
    def watchdog_ms(self) -> int:
        """The timeout that the watcher has set on the device, or 0 without a watcher."""
        return self._state.watchdog_ms

    async def stage_config(self, cluster: Cluster) -> str:
        """Wait until a proposed configuration's plan is armed and its new disks work. Return "" or the obstacle."""
        if self._adds_sbd_device(cluster) and not describe_running_sbd():
            return SBD_REQUIRED
        plan = find_plan(cluster, self._me.nodeid)
        if plan is None:
            return ""
        if obstacle := await self._describe_unprotected_disks(cluster):
            return obstacle
        driver = find_driver_setting(cluster, self._me.nodeid)
        if driver and self._keeper.watchdog is None and self._keeper.prepare_device is not None:
            try:  # loading a module can take seconds
                await asyncio.to_thread(self._keeper.prepare_device, driver)
            except RefusedError as refusal:
                return str(refusal)
        if (obstacle := self._connect_to_watcher(driver)) or plan == self._plan:
            return obstacle
        proven = {disk.path for disk in plan.disks if self._plan is not None and disk in self._plan.disks}
        deadline_ms = read_boottime_ms() + ARM_MS_MAX
        while plan in self._leases.build_order(self._runtime.get_participant(), self._state).plans:
            if self._client is None:
                return "the process standfast-watch has exited; see the daemon's log, and repeat the command"
            is_late = read_boottime_ms() > deadline_ms
            self._keep_until_ms = read_boottime_ms() + RETRY_WINDOW_MS if is_late else 0
            if is_late and not self._state.checked_ms:
                return f"the process standfast-watch is still starting after {ARM_MS_MAX // 1000} s; repeat the command"
            items = self._list_items(plan, is_starting=not is_late)
            waiting = [item for item in items if item.condition != Condition.OK and item.name not in proven]
            if not waiting:
                break
            for item in waiting:
                if item.has_problem or is_late:
                    return join_remedy(item.summary, item.remedy)
            await asyncio.sleep(CHECK_S / 2)
        return ""

    def compute_credit_s(self, victim: NodeId, begun_ms: int) -> int | None:
        """Return the current result of `LeaseNegotiator.compute_credit_s`."""
        return self._leases.compute_credit_s(
            self._runtime.get_participant(), victim, begun_ms, read_boottime_ms()
        )

    def list_storage_items(self) -> Iterator[StorageItem]:
        """Yield the state of the watchdog and the fence disks, also while a plan stays armed after its removal."""
        armed = (known.plan for known in self._state.plans if known.armed_ms)
        if (plan := self._plan or next(armed, None)) is not None:
            maintenance = get_maintenance(self._runtime.get_participant().session)
            is_suspended = maintenance is not None and bool(maintenance.leases)
            is_starting = read_boottime_ms() < self._started_ms + ARM_MS_MAX
            yield from self._list_items(plan, is_starting=is_starting or is_suspended)

    def _compute_lease_age_ms(self) -> int:
        """Return for how long the watcher has had no new proof. That is 0 if it needs none."""
        proven_ms = self._state.proven_ms
        return 0 if proven_ms is None else read_boottime_ms() - max(proven_ms, self._started_ms)

    async def _describe_unprotected_disks(self, cluster: Cluster) -> str:
        """Return why this machine's watchdog cannot protect the first disk or guest that comes to rely on it, or ""."""
        active, nodeid = self._runtime.get_participant().session.config, self._me.nodeid
        if not needs_dependable_watchdog(cluster, nodeid) or needs_dependable_watchdog(active, nodeid):
            return ""
        environ, watchdog = dict(build_helper_environment(self._runtime.setup)), self._keeper.watchdog
        is_guest = await asyncio.to_thread(is_virtual_machine, environ)
        driver = inspect_watchdog(environ).driver if watchdog is None else read_driver(watchdog.name)
        return describe_undependable_watchdog(WatchdogFacts(driver=driver, is_virtual_machine=is_guest))

    def _adds_sbd_device(self, cluster: Cluster) -> bool:
        active, nodeid = self._runtime.get_participant().session.config, self._me.nodeid
        return needs_sbd_daemon(cluster, nodeid) and not needs_sbd_daemon(active, nodeid)

    def _list_items(self, plan: SelfFencingPlan, *, is_starting: bool) -> Iterator[StorageItem]:
        name = "" if self._client is None else self._client.name
        return list_watcher_items(self._state, plan, name, is_starting=is_starting, driver=self._driver)

    def _handle_event(self, _: Participant, event: Event, node: Participant) -> None:
        if node.session.config is not self._config:
            self._config = node.session.config
            self._plan = find_plan(self._config, self._me.nodeid)
            is_needed = self._plan is not None or isinstance(self._keeper.watchdog, WatcherClient)
            driver = find_driver_setting(self._config, self._me.nodeid)
            if is_needed and (obstacle := self._connect_to_watcher(driver)):
                self._runtime.request_exit(Refused(obstacle))
            elif not is_needed and is_fenced_by_watchdog(self._config, self._me.nodeid):
                self._watch_without_lease()
        if isinstance(event, EntryDelivered) and (
            grant := self._leases.handle_entry(node, event.sender, event.entry, read_boottime_ms())
        ):
            self._runtime.send(grant)

    def _watch_without_lease(self) -> None:
        """Start the watcher for fence_watchdog without a lease, so that the node resets even if its device does not.

        The watcher waits for a silent daemon before the timeout begins, which the other nodes allow for only with the full
        timeout. Without a watcher, the daemon keeps feeding the device itself.
        """
        device = self._keeper.watchdog
        if not isinstance(device, DeviceWatchdog) or device.timeout_ms < TIMEOUT_S * 1000:
            return
        if obstacle := self._start_watcher(device):
            logger.warning("watchdog.no-watcher", extra={"device": device.name, "reason": obstacle})

    def _connect_to_watcher(self, driver: str) -> str:
        """Open a watchdog if `driver` allows that, and start the watcher unless it is running. Return "" or the obstacle."""
        if (current := self._keeper.watchdog) is not None:
            if driver == HARDWARE_DRIVER and read_driver(current.name) == SOFTDOG:
                return NEEDS_HARDWARE
            return "" if self._client is not None else self._start_watcher(current)
        if not driver or self._keeper.prepare_device is None:
            return WATCHDOG_REQUIRED
        marker = get_provisional_marker(self._socket)
        try:
            path = self._keeper.prepare_device(driver)
            if self._plan is None:
                marker.touch(0o600)
            device = open_watchdog_device(path)
        except (OSError, RefusedError) as refusal:
            remove_file(marker)
            return str(refusal)
        if obstacle := self._start_watcher(device):
            device.disarm()
            remove_file(marker)
        return obstacle

    def _start_watcher(self, watchdog: Watchdog) -> str:
        setup, me = self._runtime.setup, self._me
        if isinstance(watchdog, DeviceWatchdog):
            if watchdog.defect:
                return f"watchdog {watchdog.name} cannot be used for fencing: {watchdog.defect}; use another device"
            if obstacle := describe_running_sbd():
                return obstacle
            owner = SlotOwner(cluster=me.cluster, name=me.name, nodeid=me.nodeid, boot_id=me.boot_id)
            try:
                watchdog = start_watcher(self._socket, watchdog, owner, dict(build_helper_environment(setup)))
            except OSError as failure:
                return f"cannot start the watcher: {failure}"
        if not isinstance(watchdog, WatcherClient):
            return WATCHDOG_REQUIRED
        self._keeper.set_watchdog(watchdog)
        self._client, self._driver = watchdog, read_driver(watchdog.name)
        self._started_ms = read_boottime_ms()
        self._runtime.tasks.create_task(self._send_orders(watchdog))
        return ""

    async def _send_orders(self, client: WatcherClient) -> None:
        loop = asyncio.get_running_loop()
        loop.add_reader(client.socket, self._receive_state, client)
        try:
            while not self._can_release(
                order := self._leases.build_order(self._runtime.get_participant(), self._state)
            ):
                # A lease from before its start could arm a watcher after this daemon has died.
                client.send(order if self._state.checked_ms else replace(order, lease=Lease()))
                self._report_arming()
                await asyncio.sleep(CHECK_S)
        finally:
            loop.remove_reader(client.socket)
        client.disarm()
        self._keeper.set_watchdog(None)
        self._client, self._state = None, WatcherState()
        self._config = None  # the next event starts another watcher if the configuration needs one by now

    def _can_release(self, order: Enforce) -> bool:
        """Return True if the watchdog was opened for a fence device on which no node can rely any more."""
        return is_watchdog_orphaned(self._socket) or (
            self._keeper.prepare_device is not None
            and self._plan is None
            and order.is_complete
            and not (order.plans or self._state.plans)
            and self._state.checked_ms > self._keep_until_ms
            and not list_kernel_lockspaces()
        )

    def _receive_state(self, client: WatcherClient) -> None:
        was_fed = may_send_keepalive(self._state, self._state.checked_ms)
        self._state = state = client.receive() or self._state
        node, now_ms = self._runtime.get_participant(), read_boottime_ms()
        if needs_lease(state, now_ms) and (request := self._leases.request_lease(node, now_ms)):
            self._runtime.send(request)
        self._link_guard.check_lease()
        self._report_arming()
        if not may_send_keepalive(state, state.checked_ms):
            if self._can_avoid_reset(node):
                if is_reset_imminent(state):
                    self._runtime.request_exit(
                        Restarting("its fencing lease has expired, and it runs nothing")
                    )
            elif was_fed and state.message is None:
                text = (
                    f"its lease has expired, so its watchdog resets it within {state.watchdog_ms // 1000} s"
                )
                self._runtime.record_event("watchdog.expiring", text)
        elif self._plan is not None and (mismatch := describe_timeout_mismatch(state, self._plan)):
            self._runtime.request_exit(Refused(f"watchdog {client.name}: {mismatch.text}"))

    def _report_arming(self) -> None:
        report, own_work = self._leases.report_arming(self._state), self._runtime.get_participant().own_work
        if report != WatchdogArmed(plans=own_work.armed_plans, is_disarmed=own_work.is_disarmed):
            self._runtime.dispatcher.dispatch(report)

    def _can_avoid_reset(self, node: Participant) -> bool:
        """Return True if a daemon restart, which discards the cluster state, is as good as a reset."""
        is_busy = self._keeper.may_run or bool(list_kernel_lockspaces())
        return self._state.message is None and can_avoid_reset(node, is_busy=is_busy)
