"""Applies cluster.conf changes to the running corosync: rewrites corosync.conf, reloads it, and verifies the result.

The coordinator triggers a cluster-wide reload once every member has written its file. Each node then verifies its own
cmap, because a reload always reports success. Since the actual state is compared with the desired state, the next pass
also finds changes that were missed through a crash, a full disk or a node's absence.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from msgspec import Struct

from standfast.cluster.explanation.status_warnings import list_health_warnings
from standfast.cluster.full_stop import can_cancel_stop
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.replication.replica import get_coordinator
from standfast.cluster.state import ClusterState, MemberStatus
from standfast.conf.corosync.cmap_check import REFUSAL_KEY, Value, find_address_change, list_cmap_mismatches
from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.engine.corosync import corosync_settings
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.errors import StandfastError
from standfast.ids import NodeId
from standfast.linux.shortage import SHORTAGE_REMEDY, probe_shortage
from standfast.node.agreed_timers import get_effective_config
from standfast.node.corosync.active_key import record_and_check_active_key
from standfast.node.corosync.corosync_conf import CorosyncConfWriter
from standfast.node.corosync.start_agreement import describe_address_change
from standfast.wire.health import Check

PREPARE_S_MAX = 20.0  # longest time for names to be looked up and the file to be written
CALL_S_MAX = 10.0  # longest wait for corosync's answer
GRACE_S = 3.0  # how long the reload is left to the coordinator, and how long corosync may take to act on it
RELOADS_MAX = 2  # consecutive reloads before a pause
POLL_S = 0.25  # cmap polling interval; no event signals that a reload was fully applied
RETRY_S = 15.0  # delay after failed attempts
KEYS_MAX = 4  # most differing keys named in a message

_Failure = (StandfastError, CorosyncError, TimeoutError)


class _ReloadTrigger(Struct, frozen=True):
    """The parts of the cluster state whose change triggers a check of corosync's configuration."""

    version: int
    view_id: int
    leads: bool
    protocol: int
    waits_for: tuple[NodeId, ...]  # nodes that have not written their corosync.conf


class CorosyncReloader:
    """Keeps this node's running corosync consistent with the active configuration."""

    def __init__(
        self,
        file: CorosyncConfWriter,
        *,
        nodeid: NodeId,
        get_participant: Callable[[], Participant],
        refresh: Callable[[], Awaitable[None]],
        record_event: Callable[[str, str], None],
    ) -> None:
        """`refresh` is called once corosync has applied a configuration. `record_event` logs an event name and a message."""
        self._file = file
        self._nodeid = nodeid
        self._get_participant = get_participant
        self._refresh = refresh
        self._record_event = record_event
        self._lacking: frozenset[NodeId] = frozenset()
        self._last_trigger: _ReloadTrigger | None = None
        self._wakeup = asyncio.Event()
        self.warning = ""  # message on how corosync differs from the configuration

    async def check(self, cluster: Cluster) -> str:
        """Return why this node cannot generate a corosync.conf for the configuration; "" if it can or needs none."""
        if all(node.nodeid != self._nodeid for node in cluster.nodes):
            return ""
        return await self._run_file_operation(lambda: self._file.check(cluster))

    async def stage_config(self, cluster: Cluster) -> str:
        """Stage the corosync.conf of a proposed configuration, and return "" or the error."""
        if all(node.nodeid != self._nodeid for node in cluster.nodes):
            return ""
        return await self._run_file_operation(lambda: self._file.stage(cluster))

    def discard_staged(self) -> None:
        """Remove the staged corosync.conf after its configuration was activated or rejected."""
        self._file.discard_staged()

    async def write_config(self, document: str) -> str:
        """Write corosync.conf for the upcoming reload, and return "" or the error.

        If the change requires a cluster stop, the file is written at the next start, because no running corosync may
        read it.
        """
        state = self._get_participant().session.state
        if state is not None and state.halt is not None and not can_cancel_stop(state):
            return ""
        known = state if state is not None and state.document == document else None
        return await self._run_file_operation(lambda: self._write_corosync_conf(document, known))

    async def stop_corosync(self, shut_down: Callable[[], None]) -> str:
        """End corosync on this node with a blocking call, and return "" or the error."""
        try:
            await call_in_thread_with_timeout(shut_down, CALL_S_MAX)
        except (*_Failure, OSError) as failure:
            return f"corosync did not exit ({failure}); stop it with: systemctl stop corosync"
        return ""

    async def cancel_wait_for_all(self) -> None:
        """Cancel wait_for_all, so that corosync stops waiting for nodes that it has not seen since it started."""
        try:
            await call_in_thread_with_timeout(corosync_settings.cancel_wait_for_all, CALL_S_MAX)
        except _Failure as failure:
            self._record_event("corosync.waits-on", str(failure) or "it does not answer")

    def handle_state_change(self) -> None:
        """Schedule a check of corosync's configuration if the relevant cluster state has changed."""
        trigger = self._compute_trigger()
        if trigger != self._last_trigger:
            self._last_trigger = trigger
            if trigger is not None:
                self._wakeup.set()

    async def run(self) -> None:
        """Reconcile corosync after each relevant change, and retry while differences remain. Runs until cancelled."""
        while True:
            try:
                async with asyncio.timeout(RETRY_S if self.warning else None):
                    await self._wakeup.wait()
            except TimeoutError:
                pass
            self._wakeup.clear()
            if self._compute_trigger() is not None:
                text = await self._reconcile_corosync()
                if text is not None:
                    self._set_warning(text)

    async def _run_file_operation(self, act: Callable[[], object]) -> str:
        try:
            await call_in_thread_with_timeout(act, PREPARE_S_MAX)
        except TimeoutError:
            if shortage := probe_shortage():
                return f"corosync.conf was not written ({shortage}); {SHORTAGE_REMEDY}"
            return (
                f"corosync.conf was not written within {PREPARE_S_MAX:.0f} s: name resolution or the disk "
                "is hanging; add the node names to /etc/hosts"
            )
        except StandfastError as failure:
            return str(failure)
        return ""

    def _write_corosync_conf(self, document: str, known: ClusterState | None) -> None:
        cluster = (
            load("cluster.conf", document.encode()).cluster if known is None else get_effective_config(known)
        )
        assert cluster is not None, "the configuration was validated before it was replicated"
        if any(node.nodeid == self._nodeid for node in cluster.nodes):
            self._file.write(cluster)

    def _compute_trigger(self) -> _ReloadTrigger | None:
        """Return the state that triggers a check; None while this node is not active or an update is still being stored."""
        node = self._get_participant()
        session = node.session
        state, view = session.state, session.view
        if state is None or view is None or not compute_permission(node).may_act:
            return None
        member = state.member(self._nodeid)
        if member is None or member.status is not MemberStatus.ONLINE or state.node(self._nodeid) is None:
            return None
        if state.halt is not None and not can_cancel_stop(state):
            return None
        if state.distribution is not None:
            self._lacking = frozenset(state.distribution.waiting)
            return None
        there = {m.nodeid for m in state.members if m.status is MemberStatus.ONLINE}
        return _ReloadTrigger(
            version=state.config.config_version,
            view_id=view.view_id,
            leads=get_coordinator(session) == self._nodeid,
            protocol=state.protocol,
            waits_for=tuple(sorted(self._lacking & there - {self._nodeid})),
        )

    async def _reconcile_corosync(self) -> str | None:
        """Apply the active configuration to corosync.

        Return "", an error message, or None if the state changed meanwhile.
        """
        state = self._get_participant().session.state
        assert state is not None
        cluster = state.config
        try:
            wanted = await call_in_thread_with_timeout(
                lambda: self._file.write(get_effective_config(state)), PREPARE_S_MAX
            )
            lacking: str | None = await self._describe_unapplied_settings(wanted)
            was_behind = bool(lacking)
            if lacking:
                lacking = await self._ensure_corosync_reloaded(wanted, lacking)
            if lacking == "":
                self._lacking = frozenset()
                await self._refresh()
                with suppress(OSError):  # the health probe tries again
                    await call_in_thread_with_timeout(
                        lambda: record_and_check_active_key(cluster), CALL_S_MAX
                    )
        except TimeoutError:
            return (
                f"version {cluster.config_version} is not active in corosync: corosync or the resolver is "
                "not responding"
            )
        except _Failure as failure:
            return f"version {cluster.config_version} is not active in corosync: {failure}"
        if lacking is None:
            return None
        if lacking:
            return f"version {cluster.config_version} is not active in corosync: {lacking}"
        if was_behind:
            self._record_event("corosync.reloaded", f"version {cluster.config_version}")
        return ""

    async def _ensure_corosync_reloaded(self, wanted: Mapping[str, Value], lacking: str) -> str | None:
        """Wait until corosync has applied its file, and trigger a cluster-wide reload if no other node does.

        Return "" on success, the remaining differences on failure, or None if the cluster state changed meanwhile.
        """
        loop = asyncio.get_running_loop()
        defer_until, reloads = loop.time() + GRACE_S, 0
        while lacking:
            trigger = self._compute_trigger()
            if trigger is None or trigger != self._last_trigger:
                return None  # the state change triggers another pass
            for warning in list_health_warnings(self._get_participant()):
                if warning.check == Check.KEY:
                    return (
                        f"a reload would switch {warning.node} to another key, which could split the cluster"
                    )
            if loop.time() > defer_until and (trigger.waits_for or reloads == RELOADS_MAX):
                names = ", ".join(map(self._get_node_name, trigger.waits_for))
                reason = f"{names} could not write its corosync.conf yet; all nodes reload once it has"
                return reason if names else lacking
            if not trigger.waits_for and (loop.time() > defer_until or (trigger.leads and not reloads)):
                reloads += 1
                defer_until = loop.time() + GRACE_S
                with suppress(CorosyncError):  # corosync refuses while another reload is in progress
                    await call_in_thread_with_timeout(corosync_settings.reload_configuration, CALL_S_MAX)
            await asyncio.sleep(POLL_S)
            lacking = await self._describe_unapplied_settings(wanted)
        return ""

    async def _describe_unapplied_settings(self, wanted: Mapping[str, Value]) -> str:
        found = await call_in_thread_with_timeout(
            lambda: corosync_settings.read_cmap(*wanted, REFUSAL_KEY), CALL_S_MAX
        )
        if (changed := find_address_change(wanted, found)) is not None:
            return describe_address_change(changed.name, changed.now, changed.before)
        lacking = list_cmap_mismatches(wanted, found)
        if not lacking:
            return ""
        more = f" and {len(lacking) - KEYS_MAX} more" if len(lacking) > KEYS_MAX else ""
        refusal = f"; corosync reports: {found[REFUSAL_KEY]}" if found.get(REFUSAL_KEY) else ""
        return f"{', '.join(lacking[:KEYS_MAX])}{more}{refusal}"

    def _get_node_name(self, nodeid: NodeId) -> str:
        state = self._get_participant().session.state
        return f"node {nodeid}" if state is None else state.name_of(nodeid)

    def _set_warning(self, text: str) -> None:
        if text and text != self.warning:
            self._record_event("corosync.not-reloaded", f"{text}; retrying")
        self.warning = text
