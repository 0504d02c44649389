"""Replaces the watchdog timers of an earlier release once an upgrade has reached every node."""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from typing import override

from standfast.cluster.modes import expects_failovers, is_config_settled
from standfast.cluster.participant import compute_permission
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, MemberStatus
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.edit.watchdog_edits import upgrade_watchdog_timers
from standfast.conf.fencing.self_fencing import uses_self_fencing
from standfast.conf.syntax.parse import parse
from standfast.errors import StandfastError
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.files.conf_versions import read_archived_config
from standfast.wire.control.config import Updated
from standfast.wire.control.protocol import Answer

EVENT = "watchdog.timers"


class WatchdogTimerUpgrade(Subsystem):
    """Proposes an ordinary update, once, if this daemon has seen the previous release as a member, or succeeds it.

    Of several daemons that do so, one wins. After a failure, the status still names the command for the same change.
    """

    def __init__(self, runtime: DaemonRuntime, propose: Callable[[str, ReplyCallback], None]) -> None:
        self._runtime = runtime
        self._propose = propose
        paths, config = runtime.setup.paths, runtime.setup.config
        self._marker = paths.watchdog_timers_checked
        self._is_marked = os.path.lexists(self._marker)
        # After an upgrade with a full stop, no member shows the previous release, but this configuration has run here.
        self._is_due = (
            not self._is_marked
            and uses_self_fencing(config)
            and read_archived_config(paths.versions, config.config_version) is not None
        )

    @override
    def handle_state_change(self) -> None:
        """Propose the update if the upgrade is complete, and nothing else is happening."""
        node = self._runtime.get_participant()
        if (state := node.session.state) is None:
            return
        if state.protocol < PROTOCOL_VERSION:
            self._is_due = True
        elif self._is_due and compute_permission(node).may_act and _is_complete_and_idle(state):
            self._is_due = False
            if uses_self_fencing(state.config):
                self._upgrade(state.document)
        if not (self._is_due or self._is_marked) and uses_self_fencing(state.config):
            self._is_marked = True
            self._runtime.tasks.create_task(asyncio.to_thread(self._write_marker))

    def _write_marker(self) -> None:
        with suppress(OSError):  # other checks report a full or failed disk
            self._marker.touch(0o600)

    def _upgrade(self, text: str) -> None:
        try:
            document = parse(str(self._runtime.setup.paths.cluster_conf), text.encode())
            if (upgraded := upgrade_watchdog_timers(document)) is not document:
                self._propose(increment_config_version(upgraded).text, self._record_result)
        except StandfastError as failure:
            self._runtime.record_event(EVENT, f"the watchdog's timers could not be updated: {failure}")

    def _record_result(self, answer: Answer) -> None:
        if isinstance(answer, Updated):
            text = f"version {answer.new} derives the watchdog's timers, now that all nodes are upgraded"
            self._runtime.record_event(EVENT, text)


def _is_complete_and_idle(state: ClusterState) -> bool:
    online = [m for m in state.members if m.status is MemberStatus.ONLINE and not m.leaving]
    if len(online) < len(state.config.nodes) or state.fence.victims or state.requests:
        return False
    return expects_failovers(state) and is_config_settled(state)
