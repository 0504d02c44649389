"""Manages corosync for the daemon: its configuration, its timeouts and its links to other nodes."""

import asyncio
from collections.abc import Callable, Iterator
from typing import override

from standfast.cluster.participant import Participant
from standfast.engine.corosync.corosync import CorosyncEngine
from standfast.engine.votequorum_info import VoteCount
from standfast.node.corosync.blocked_port import BlockedPortMonitor
from standfast.node.corosync.corosync_conf import CorosyncConfWriter
from standfast.node.corosync.corosync_process import CONF
from standfast.node.corosync.knet_links import (
    PeerReachabilityMonitor,
    RedundantLinkMonitor,
    describe_reachability,
)
from standfast.node.corosync.live_reload import CorosyncReloader
from standfast.node.corosync.path_monitor import PathMonitor
from standfast.node.corosync.removal_monitor import RemovalMonitor
from standfast.node.daemon.exit_reason import GaveWay, Refused
from standfast.node.daemon.quorum_disk_subsystem import QuorumDiskSubsystem
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.ledger.event_log_writer import LINKS_LOST
from standfast.node.stall_detection import StallDetector, compute_stall_threshold_ms, read_boottime_ms
from standfast.wire.health import Check, WarningFields

DEVICE_GRACE_MS = 10_000  # a quorum device needs time to connect and to vote in a new membership


class CorosyncSubsystem(Subsystem):
    """Keeps corosync consistent with cluster.conf, and the daemon's timeouts consistent with corosync."""

    def __init__(
        self,
        runtime: DaemonRuntime,
        engine: CorosyncEngine,
        stall_detector: StallDetector,
        is_confused: Callable[[], bool],
    ) -> None:
        """`is_confused` returns True while the daemon cannot follow the engine's messages."""
        me, cluster_conf = runtime.setup.me, runtime.setup.paths.cluster_conf
        self._engine = engine
        self._stall_detector = stall_detector
        self._get_participant = participant = runtime.get_participant
        self._device_voted_ms = read_boottime_ms()
        self._quorum_disk = QuorumDiskSubsystem(runtime)
        self.reloader = CorosyncReloader(
            CorosyncConfWriter(CONF, cluster_conf, me.nodeid),
            nodeid=me.nodeid,
            get_participant=participant,
            refresh=self._refresh_settings,
            record_event=runtime.record_event,
        )
        self._links = RedundantLinkMonitor(
            me.nodeid, lambda: participant().session.config, runtime.record_event
        )
        self._paths = PathMonitor(me.nodeid, lambda: participant().session.config)
        self._port = BlockedPortMonitor(participant, str(cluster_conf))
        self._reachability = PeerReachabilityMonitor(
            me.nodeid,
            lambda: participant().session.config,
            config_path=str(cluster_conf),
            token_ms=lambda: engine.token_ms,
            has_trouble=lambda: self._lacks_quorum() or is_confused(),
            lacks_quorum=self._lacks_quorum,
            withdraw=lambda because: runtime.request_exit(GaveWay(because)),
            record_event=lambda text: runtime.record_event(LINKS_LOST, text),
        )
        self._removal = RemovalMonitor(
            lambda: participant().session, str(cluster_conf), lambda text: runtime.request_exit(Refused(text))
        )

    @override
    async def run(self) -> None:
        """Update corosync's configuration and monitor its links until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for part in (
                self.reloader,
                self._reachability,
                self._removal,
                self._links,
                self._paths,
                self._port,
                self._quorum_disk,
            ):
                tasks.create_task(part.run())

    @override
    def handle_state_change(self) -> None:
        """Keep corosync and qdiskd consistent with the cluster state."""
        self.reloader.handle_state_change()
        self._removal.handle_state_change()
        self._quorum_disk.handle_state_change()

    def get_qdevice_votes(self) -> VoteCount | None:
        """Return corosync's vote count if the cluster has a quorum device."""
        count = self._engine.vote_count
        return count if count is not None and count.device_votes_max else None

    def list_connectivity_warnings(self) -> tuple[WarningFields | None, ...]:
        """Return the current configuration and connectivity warnings; None stands for a check that passes."""
        text = self.reloader.warning
        return WarningFields(text) if text else None, self._reachability.warning

    def list_warnings(self) -> Iterator[tuple[Check, WarningFields]]:
        """Yield the health warnings about links and the quorum device."""
        yield from ((Check.LINK, warning) for warning in self._links.warnings)
        yield from self._paths.warnings
        if blocked := self._port.warning:
            yield Check.NETWORK_PATH, blocked
        device, count = self._get_participant().session.config.messaging.device, self.get_qdevice_votes()
        if device is None or count is None or count.device_votes:
            self._device_voted_ms = read_boottime_ms()
        elif read_boottime_ms() - self._device_voted_ms >= DEVICE_GRACE_MS:
            yield (
                Check.QUORUM_DEVICE,
                WarningFields(
                    f"quorum device {device.host} gives this node no vote",
                    "check corosync-qnetd on that host, and on "
                    "this node: systemctl status corosync-qdevice; corosync-qdevice-tool -s",
                ),
            )

    async def stop_waiting_for_absent_nodes(self) -> None:
        """Lift corosync's wait_for_all after an operator has lowered the expected votes to the nodes present."""
        if self._get_participant().session.config.messaging.wait_for_all and self._lacks_quorum():
            await self.reloader.cancel_wait_for_all()

    def _lacks_quorum(self) -> bool:
        return self._get_participant().session.quorate is False

    async def _refresh_settings(self) -> None:
        """Re-read the settings that the daemon takes from corosync, after corosync has reloaded its configuration."""
        await self._engine.reload_settings()
        self._stall_detector.set_threshold(compute_stall_threshold_ms(self._engine.token_ms))


def describe_unreachable_nodes(node: Participant) -> WarningFields | None:
    """Return a warning that names the unreachable nodes, or None if this node is not inquorate or reaches them all."""
    session = node.session
    if session.view is None or session.quorate is not False:
        return None
    others = [other for other in session.config.nodes if other.nodeid != session.me.nodeid]
    heard = [other.name for other in others if other.nodeid in session.view.hosts]
    return describe_reachability(heard, [other.name for other in others if other.name not in heard])
