"""Connects all of this node's health checks to the cluster."""

import asyncio
import re
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import override

from msgspec.structs import replace

from standfast.cluster.entry import Entry
from standfast.cluster.explanation.lone_node_status import describe_pending_offer
from standfast.cluster.health_entries import Remark
from standfast.cluster.participant_events import Event, HealthChecked
from standfast.decoding import collapse_to_line
from standfast.engine.corosync.blocking import call_in_background
from standfast.ids import ServiceName
from standfast.linux.shortage import probe_shortage
from standfast.node.control.status_line import is_leaving
from standfast.node.daemon.corosync_subsystem import CorosyncSubsystem
from standfast.node.daemon.health.alert_service_watch import AlertServiceWatch
from standfast.node.daemon.health.clock_watch import ClockWatch
from standfast.node.daemon.health.disk_watch import DiskHealthMonitor
from standfast.node.daemon.health.drift_watch import ConfigDriftMonitor
from standfast.node.daemon.health.health_probes import ProbeContext, ProbeRunner, create_probes
from standfast.node.daemon.health.readiness_subsystem import ReadinessSubsystem
from standfast.node.daemon.health.shared_root_watch import SharedRootWatch, read_mount_table
from standfast.node.daemon.participant_loop import EventDispatcher
from standfast.node.daemon.startup_inputs import StartupInputs
from standfast.node.daemon.storage.storage_probes import select_storage_probes
from standfast.node.daemon.storage.storage_watch import StorageWatch, list_storage_warnings
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.event_loop_yielding import compute_aligned_delay_s
from standfast.node.files.addressbook import NodeAddressCache
from standfast.node.files.boot_server_copy import BootServerConfigSync
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.incidents import IncidentWarnings
from standfast.node.services.resource_warnings import ResourceWarnings, combine_warnings
from standfast.node.stall_detection import StallDetector, read_boottime_ms
from standfast.wire.health import ADVISORY, STALL_MS_MIN, STALLED, Check, WarningFields
from standfast.wire.ledger import DAY_MS
from standfast.wire.paths import paths_under
from standfast.wire.resource_state import ResourceState
from standfast.wire.storage import EVENT_PREFIX, Condition, StorageItem

INTERVAL_S = 2.0
SHORTAGE_PROBE_S = 10.0
_UNRECORDED = ADVISORY | {
    Check.LINK,
    Check.HEALTHCHECK,
    Check.CONFIG_DRIFT,
    Check.STORAGE,
}  # these have their own events
REFRESH_MS = 600_000  # warnings in which only measurements have changed are reported this often
WARNINGS_MAX = 32  # per node: they are part of the state that every joiner gets
CHARS_MAX = 400  # per warning

WarningSource = Callable[[], Iterable[tuple[Check, WarningFields | None]]]
"""Returns current warnings without blocking. None stands for a check that passes."""


class WarningReporter:
    """Compares the current warnings and storage items with those last reported."""

    def __init__(
        self,
        warnings: ResourceWarnings,
        dispatch: Callable[[Event], None],
        *sources: WarningSource,
        get_storage: Callable[[], tuple[StorageItem, ...]] = tuple,
        has_alert_service: Callable[[], bool] = bool,
    ) -> None:
        """`warnings` come from resource agents; `sources` are about the node itself."""
        self._warnings = warnings
        self._dispatch = dispatch
        self._sources = sources
        self._get_storage = get_storage
        self._has_alert_service = has_alert_service
        self._reported: tuple[frozenset[Remark | StorageItem | ResourceState], bool] | None = None
        self._reported_ms = 0

    def report_changes(self) -> None:
        """Report all warnings if they differ from the last report."""
        warnings, now_ms = self._collect_warnings(), read_boottime_ms()
        storage, resources = self._get_storage(), self._warnings.list_states()
        subjects = frozenset(map(_strip_numbers_from_warning, warnings)).union(storage).union(resources)
        has_alerts = self._has_alert_service()
        if (subjects, has_alerts) != self._reported or now_ms - self._reported_ms >= REFRESH_MS:
            self._reported, self._reported_ms = (subjects, has_alerts), now_ms
            self._dispatch(
                HealthChecked(
                    remarks=warnings, storage=storage, resources=resources, has_alert_service=has_alerts
                )
            )

    def _collect_warnings(self) -> tuple[Remark, ...]:
        """Return the warnings, most urgent first, so that the limit drops the least urgent."""
        found = [(check, fields) for source in self._sources for check, fields in source() if fields]
        found.sort(key=lambda pair: list(Check).index(pair[0]))
        warnings = [
            *(_build_remark(ServiceName(""), fields.text, fields, check.value) for check, fields in found),
            *(
                _build_remark(name, fields.text, fields, action.value)
                for name, action, fields in self._warnings.delays.list_overdue(time.monotonic())
            ),
            *(
                _build_remark(name, *combine_warnings(warnings))
                for name, warnings in sorted(self._warnings.get_warnings().items())
            ),
        ]
        return tuple(sorted(warnings, key=lambda warning: warning.check in ADVISORY)[:WARNINGS_MAX])


def _build_remark(service: ServiceName, text: str, fields: WarningFields, check: str = "") -> Remark:
    """Return a warning with bounded, printable texts."""
    limited = replace(
        fields,
        problem=collapse_to_line(fields.problem, CHARS_MAX),
        remedy=collapse_to_line(fields.remedy, CHARS_MAX),
    )
    return Remark(service, collapse_to_line(text, CHARS_MAX), check, limited)


def _strip_numbers_from_warning(warning: Remark) -> Remark:
    if warning.service or warning.check in (Check.DISK_SPACE, Check.CLOCK, Check.LOG_LOSS):
        return Remark(warning.service, re.sub(r"\d+", "", warning.text), warning.check)
    return warning


class HealthEventRecorder:
    """Turns repeated observations into events."""

    def __init__(self, history: NodeHistory, nodename: str) -> None:
        self._history = history
        self._nodename = nodename
        self._failing: set[Check] = set()
        self._storage_problems: dict[str, str] = {}  # conditions by title
        self._stall_ms = 0
        self._stalled_at_ms = 0

    def record_warnings(self, warnings: Iterable[tuple[Check, WarningFields | None]]) -> None:
        """Record each check that has begun or ceased to fail."""
        current = {check: fields for check, fields in warnings if fields and check not in _UNRECORDED}
        for check in sorted(current.keys() - self._failing):
            self._history.add("health.degraded", self._nodename, current[check].problem)
        for check in sorted(self._failing - current.keys()):
            self._history.add("health.restored", self._nodename, f"the {check} check passes again")
        self._failing = set(current)

    def record_storage(self, items: Iterable[StorageItem]) -> None:
        """Record each storage problem that has begun, changed its condition or ended."""
        current = {item.title: item for item in items}
        problems = {title: item.condition for title, item in current.items() if item.has_problem}
        for title in sorted({title for title, _ in problems.items() ^ self._storage_problems.items()}):
            item = current.get(title)
            condition, why = (item.condition, item.explanation) if item else (Condition.INACTIVE, "")
            self._history.add(
                EVENT_PREFIX + condition, title, f"on {self._nodename}{why and ': '}{why}", detail=why
            )
        self._storage_problems = problems

    def record_stall(self, stall_ms: int, now_ms: int) -> None:
        """Record a stall unless a longer one was recorded within the last day."""
        if stall_ms >= STALL_MS_MIN and (stall_ms > self._stall_ms or now_ms - self._stalled_at_ms > DAY_MS):
            self._stall_ms, self._stalled_at_ms = stall_ms, now_ms
            self._history.add(
                STALLED, self._nodename, f"its daemon stalled for {stall_ms / 1000:.1f} s", stall_ms
            )


class HealthSubsystem(Subsystem):
    """The health checks of one daemon."""

    def __init__(
        self,
        setup: StartupInputs,
        dispatcher: EventDispatcher,
        warnings: ResourceWarnings,
        *,
        corosync: CorosyncSubsystem | None,
        boot_copy: BootServerConfigSync,
        drift: ConfigDriftMonitor,
        incidents: IncidentWarnings,
        readiness: ReadinessSubsystem,
        alert_service: AlertServiceWatch,
        warning_sources: Sequence[WarningSource],
        addresses: NodeAddressCache,
        stall_detector: StallDetector,
        list_watcher_items: Callable[[], Iterable[StorageItem]],
        history: NodeHistory,
        send: Callable[[Entry], object],
    ) -> None:
        self._delays = warnings.delays
        self._shortage_probe_due_s = 0.0
        self._clock = ClockWatch(send)
        dispatcher.step_listeners.append(lambda _, event, after: self._clock.handle_event(event, after))
        self._addresses = addresses
        self._stall_detector = stall_detector
        self._history = HealthEventRecorder(history, setup.me.name)
        self._setup = setup
        self._dispatcher = dispatcher
        self._corosync = corosync
        self._boot_copy = boot_copy
        self._drift = drift
        self._incidents = incidents
        self._readiness = readiness
        self._alert_service = alert_service
        self._warning_sources = warning_sources
        self._root = SharedRootWatch(read_mount_table())
        self._disks = DiskHealthMonitor(paths_under(setup.paths.prefix), has_corosync=corosync is not None)
        self._probes = ProbeRunner(
            self._build_probe_context,
            {
                Check.ALERT_SERVICE: alert_service.probe_settings,
                **create_probes(has_corosync=corosync is not None),
            },
        )
        self._storage = StorageWatch(self._build_probe_context, select_storage_probes)
        self._list_watcher_items = list_watcher_items
        self._storage_items: tuple[StorageItem, ...] = ()
        self._watch = WarningReporter(
            warnings,
            dispatcher.dispatch,
            self._list_warnings,
            get_storage=lambda: self._storage_items,
            has_alert_service=alert_service.is_present,
        )
        boot_copy.on_change = drift.on_change = readiness.on_change = self._watch.report_changes
        warnings.on_state_change = self._watch.report_changes

    @override
    async def run(self) -> None:
        """Check and report until cancelled."""
        call_in_background(self._disks.run_forever)
        call_in_background(self._probes.run_forever)
        while True:
            self._storage.follow_configuration()
            self._disks.follow_configuration(self._build_probe_context().cluster)
            self._storage_items = (*self._list_watcher_items(), *self._storage.list_items(time.monotonic()))
            self._probe_shortage(time.monotonic())
            self._clock.compare_if_due(self._dispatcher.participant)
            if not is_leaving(self._dispatcher.participant):  # a shutdown stops the alert service first
                self._alert_service.count_interval(INTERVAL_S)
            self._watch.report_changes()
            self._history.record_warnings(self._list_warnings())
            self._history.record_storage(self._storage_items)
            if self._corosync is not None:
                self._history.record_stall(self._stall_detector.take_longest_stall_ms(), read_boottime_ms())
            await asyncio.sleep(compute_aligned_delay_s(INTERVAL_S))

    def _probe_shortage(self, now_s: float) -> None:
        """Detect a shortage even while no agent is due. A failed probe is repeated at every call."""
        if now_s < self._shortage_probe_due_s:
            return
        if reason := probe_shortage():
            self._delays.record_shortage(reason, now_s)
        else:
            self._shortage_probe_due_s = now_s + SHORTAGE_PROBE_S

    def _list_warnings(self) -> Iterator[tuple[Check, WarningFields | None]]:
        if self._corosync is not None:
            yield from self._corosync.list_warnings()
        yield from self._disks.list_warnings(time.monotonic())
        yield from self._probes.list_warnings()
        yield from self._readiness.list_warnings()
        for list_warnings in self._warning_sources:
            yield from list_warnings()
        yield from list_storage_warnings(self._storage_items)
        yield from self._incidents.list_warnings()
        yield Check.SHARED_ROOT, self._root.get_warning(read_boottime_ms())
        yield Check.CONFIG_STORAGE, self._boot_copy.warning
        yield Check.AGENTS, self._delays.describe_shortage(time.monotonic())
        yield Check.CLOCK, self._clock.warning
        yield Check.ALERT_SERVICE, self._alert_service.warning
        yield Check.DNS, self._addresses.warning
        yield Check.CONFIG_DRIFT, self._drift.warning
        yield Check.CONFIG_PENDING, describe_pending_offer(self._dispatcher.participant)

    def _build_probe_context(self) -> ProbeContext:
        session = self._dispatcher.participant.session
        return ProbeContext(
            cluster=session.config if session.state is None else session.state.config,
            document=self._setup.document if session.state is None else session.state.document,
            addresses=self._addresses.known,
            nodename=self._setup.me.name,
            prefix=self._setup.paths.prefix,
            path=self._setup.path,
            has_corosync=self._corosync is not None,
        )
