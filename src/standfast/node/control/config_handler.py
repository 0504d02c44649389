"""Handles configuration calls: planning, live updates, and updates that need a full cluster stop."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import assert_never

from msgspec.structs import replace

from standfast.cluster.config.staging import describe_config_wait
from standfast.cluster.entry import ENTRY_BYTES_MAX, Request
from standfast.cluster.explanation.lone_node_status import describe_lone_change
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.replication.feature_level import describe_unsupported_config
from standfast.cluster.replication.packed_entries import pack_entry
from standfast.cluster.state import ConfigRequest, HaltRequest, Outcome
from standfast.cluster.store.lone_updates import can_absent_nodes_start, is_lone_update
from standfast.cluster.store.outdated_leases import list_nodes_with_outdated_leases
from standfast.conf.checks.nfs_servers import list_added_nfs_conflicts
from standfast.conf.checks.resource_conflicts import list_added_conflicts
from standfast.conf.checks.update import check_update, format_stale_version_error
from standfast.conf.corosync.reload import (
    describe_reloadable_changes,
    explain_why_corosync_is_needed,
    list_reload_obstacles,
    summarize_changes,
)
from standfast.conf.edit.watchdog_edits import complete_watchdog_timers
from standfast.conf.load import LoadedConfig
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.messages.overrides import describe_outdated_leases
from standfast.node.agents.discovery import format_validator_version
from standfast.node.agreed_timers import get_effective_config
from standfast.node.control.config_archive import ConfigArchiveReader
from standfast.node.control.config_plan import list_missing_journals, plan_config_update
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.defect_answers import run_handler
from standfast.node.control.operator_requests import OutcomeCallback, SubmitRequest
from standfast.node.control.readiness_handler import ReadinessHandler
from standfast.node.corosync.live_reload import CorosyncReloader
from standfast.node.event_loop_yielding import run_in_thread_if_large_input
from standfast.node.fencing.planned_devices import DeviceFindings, PlannedDeviceChecker
from standfast.node.files.boot_server_copy import BootServerConfigSync
from standfast.resources.resource import ServiceTrees
from standfast.wire.control import config
from standfast.wire.control.check_trial import CheckResult
from standfast.wire.control.protocol import Answer, Failure, Progress
from standfast.wire.operations import Code

WAIT_NOTICE_S = 4.0  # at this interval, a pending update reports any change in what it waits for
CONFIG_SHARE = 4  # a configuration may fill a quarter of a message: the state also holds the active one


class ConfigHandler:
    """Handles the control socket calls that concern cluster.conf."""

    def __init__(
        self,
        *,
        me: NodeId,
        get_participant: Callable[[], Participant],
        build_forest: Callable[[Cluster], ServiceTrees],
        validate_config: Callable[[str], Awaitable[LoadedConfig]],
        tasks: asyncio.TaskGroup,
        reloader: CorosyncReloader | None,
        archive: ConfigArchiveReader,
        boot_copy: BootServerConfigSync,
        readiness: ReadinessHandler,
        fence_devices: PlannedDeviceChecker,
        is_solo: bool = False,
    ) -> None:
        """`validate_config` parses and validates a cluster.conf and discovers the agents that `build_forest` then uses.

        `reloader` is None without corosync. `is_solo` is True on the single-node engine, which cannot reach other
        nodes.
        """
        self._me = me
        self._get_participant = get_participant
        self._build_forest = build_forest
        self._validate_config = validate_config
        self._tasks = tasks
        self._reloader = reloader
        self._is_solo = is_solo
        self._boot_copy = boot_copy
        self._archive = archive
        self._readiness = readiness
        self._fence_devices = fence_devices

    def handle_call(
        self,
        call: config.ConfigCall,
        reply: ReplyCallback,
        submit: SubmitRequest,
        when_left: Callable[[ReplyCallback], None],
    ) -> None:
        """Handle a call, possibly replying later. `when_left` registers a reply for the end of a full stop."""
        match call:
            case config.UpdateConfig(document=document, plan=plan):
                work = self._handle_config_update(document, reply, submit, plan=plan, restores=call.restores)
            case config.GetPlan(document=document):
                work = self._reply_with_plan(document, call.restores, reply)
            case config.GetChanges(document=document):
                work = self._reply_with_changes(document, reply)
            case config.Reconfigure():
                work = self._reconfigure(call, reply, submit, when_left)
            case config.StopCluster():
                self._stop_cluster(reply, submit, when_left)
                return
            case _:
                assert_never(call)
        self._tasks.create_task(run_handler(work, reply))

    def handle_read(self, call: config.GetConfig, reply: ReplyCallback, *, with_secrets: bool) -> None:
        """Reply with a stored version. Its secrets are masked unless `with_secrets` is set."""
        state = self._get_participant().session.state
        is_active = state is not None and state.config.config_version == call.version
        active = state.document if state is not None and is_active else None  # the archive may lag behind

        async def read() -> None:
            reply(
                await asyncio.to_thread(self._archive.read, call.version, active, with_secrets=with_secrets)
            )

        self._tasks.create_task(run_handler(read(), reply))

    def propose_startup_config(self, document: str, reply: ReplyCallback, submit: SubmitRequest) -> None:
        """Propose the configuration that this node started with. It is validated like an operator's update."""
        self._tasks.create_task(self._handle_config_update(document, reply, submit, is_startup_config=True))

    async def _handle_config_update(
        self,
        document: str,
        reply: ReplyCallback,
        submit: SubmitRequest,
        *,
        plan: str = "",
        restores: int = 0,
        is_startup_config: bool = False,
    ) -> None:
        state = self._get_participant().session.state
        if state is not None and not (plan or restores or is_startup_config):  # as from an RHCS command
            document = await asyncio.to_thread(complete_watchdog_timers, state.document, document)
        loaded = await self._validate_config(document)
        cluster = loaded.cluster
        if cluster is None:
            reply(config.UpdateRejected(reason="invalid", findings=loaded.lines))
            return
        rejection = self._check_live_update(cluster)
        if rejection is None and not is_startup_config:
            rejection = await self._check_added_conflicts(document, cluster)
        if rejection is None and self._reloader is not None:
            corosync_error = await self._reloader.check(cluster)
            rejection = (
                self._build_rejection(cluster, corosync_error.splitlines())
                if corosync_error
                else self._check_live_update(cluster)
            )
        if rejection is not None:
            reply(rejection)
            return
        session = self._get_participant().session
        is_for_all = not loaded.lacks_agents and session.state is not None
        request = ConfigRequest(
            id="",
            asked_by=self._me,
            document=document,
            cluster=cluster,
            plan=plan,
            restores=restores,
            is_startup_offer=is_startup_config,
            checked_by=format_validator_version(session.me.release) if is_for_all else "",
        )
        if (text := await self._check_size(request)) is not None:
            reply(config.UpdateRejected(reason="invalid", findings=(text,)))
            return
        proposed, journals = cluster.config_version, list_missing_journals(session.state, cluster)
        reloaded = (
            () if self._reloader is None else describe_reloadable_changes(self._get_active_config(), cluster)
        )

        def settle(outcome: Outcome) -> None:
            answer = self._build_update_answer(outcome, proposed)
            if isinstance(answer, config.Updated) and not is_startup_config:
                for line in reloaded:
                    reply(Progress(line))
                warnings = (self._describe_lone_update(document), self._describe_outdated_leases(), *journals)
                self._await_boot_server_copy(
                    lambda warning: reply(
                        replace(answer, warning="\n".join(filter(None, (warning, *warnings))))
                    )
                )
            else:
                reply(answer)

        self._submit_update(request, reply, submit, settle)

    def _submit_update(
        self,
        request: ConfigRequest | HaltRequest,
        reply: ReplyCallback,
        submit: SubmitRequest,
        settle: OutcomeCallback,
    ) -> None:
        """Submit a new version, and name the nodes that it waits for until its outcome arrives."""

        async def report_waits() -> None:
            reported = ""
            while True:
                await asyncio.sleep(WAIT_NOTICE_S)
                state = self._get_participant().session.state
                if state and (text := describe_config_wait(state)) and text != reported:
                    reply(Progress(reported := text))

        def finish(outcome: Outcome) -> None:
            reporter.cancel()
            settle(outcome)

        reporter = self._tasks.create_task(report_waits())
        submit(lambda number: replace(request, id=number), finish)

    def _describe_outdated_leases(self) -> str:
        state = self._get_participant().session.state
        absent = [] if state is None else list_nodes_with_outdated_leases(state)
        return describe_outdated_leases(absent).text if absent else ""

    def _describe_lone_update(self, document: str) -> str:
        """Return a warning if the absent nodes can start without a configuration that is stored here, or else ""."""
        state = self._get_participant().session.state
        if (
            state is None
            or not can_absent_nodes_start(state)
            or not is_lone_update(state, self._me, document)
        ):
            return ""
        return describe_lone_change(state).text

    def _await_boot_server_copy(self, callback: Callable[[str], None]) -> None:
        """Call back with "" once the new configuration would survive a power failure, or with a warning."""
        self._boot_copy.offer_config(self._get_participant().session.state)
        self._boot_copy.call_when_config_stored(callback)

    async def _reply_with_plan(self, document: str, restores: int, reply: ReplyCallback) -> None:
        cluster = await self._load_newer_config(document, reply)
        if cluster is None:
            return
        checks, devices = await self._try_changes(cluster)  # first, so that the plan has the latest state
        node = self._get_participant()
        state = node.session.state
        if state is None or not compute_permission(node).may_act:
            reply(
                Failure(
                    code="not-quorate",
                    text="this node has no quorum, or is not synced; nothing can be planned",
                )
            )
            return
        plan = await asyncio.to_thread(
            plan_config_update,
            state,
            document,
            cluster,
            self._build_forest,
            nodeid=self._me,
            on_corosync=self._reloader is not None,
            restores=restores,
            checks=checks,
        )
        objection = self._check_live_update(cluster)
        if objection is not None:
            overtaken = plan.overtaken or objection.reason == "not-newer"
            plan = replace(plan, services=(), untouched=(), refusals=objection.findings, overtaken=overtaken)
        reply(
            await self._readiness.add_obstacles(
                devices.add_to(plan), state, cluster, is_rollback=bool(restores)
            )
        )

    async def _try_changes(self, cluster: Cluster) -> tuple[tuple[CheckResult, ...], DeviceFindings]:
        """Try the changed health checks and fence devices of a configuration, unless it cannot be activated anyway."""
        node = self._get_participant()
        state = node.session.state
        if (
            state is None
            or not compute_permission(node).may_act
            or self._check_live_update(cluster) is not None
        ):
            return (), DeviceFindings()
        return await asyncio.gather(
            self._readiness.try_health_checks(state, cluster), self._fence_devices.check(state, cluster)
        )

    async def _reply_with_changes(self, document: str, reply: ReplyCallback) -> None:
        cluster = await self._load_newer_config(document, reply)
        if cluster is not None:
            old = self._get_active_config()
            reply(
                config.Changes(
                    old=old.config_version,
                    new=cluster.config_version,
                    stop=(*self._refuse_extra_nodes_if_solo(cluster), *list_reload_obstacles(old, cluster)),
                    live=describe_reloadable_changes(old, cluster),
                    summaries=summarize_changes(old, cluster),
                )
            )

    async def _load_newer_config(self, document: str, reply: ReplyCallback) -> Cluster | None:
        """Return the parsed configuration if it is valid and newer than the active one; otherwise reply with a rejection."""
        loaded = await self._validate_config(document)
        cluster = loaded.cluster
        if cluster is None:
            reply(config.UpdateRejected(reason="invalid", findings=loaded.lines))
            return None
        rejection = self._check_version_and_features(cluster) or await self._check_added_conflicts(
            document, cluster
        )
        if rejection is not None:
            reply(rejection)
            return None
        return cluster

    async def _check_added_conflicts(self, document: str, new: Cluster) -> config.UpdateRejected | None:
        old = self._get_active_config()
        added = await run_in_thread_if_large_input(
            document, lambda: list_added_conflicts(old.rm, new.rm) + list_added_nfs_conflicts(old, new)
        )
        return (
            self._build_rejection(new, [f"{finding.text} [{finding.code}]" for finding in added])
            if added
            else None
        )

    def _check_version_and_features(self, new: Cluster) -> config.UpdateRejected | None:
        current, proposed = self._get_active_config().config_version, new.config_version
        if proposed > current:
            unsupported = describe_unsupported_config(new, self._get_participant().session.state)
            return config.UpdateRejected(reason="invalid", findings=(unsupported,)) if unsupported else None
        findings = format_stale_version_error(current, proposed)
        return config.UpdateRejected(
            reason="not-newer", current=current, proposed=proposed, findings=findings
        )

    async def _reconfigure(
        self,
        call: config.Reconfigure,
        reply: ReplyCallback,
        submit: SubmitRequest,
        when_left: Callable[[ReplyCallback], None],
    ) -> None:
        document, keeps_services = call.document, isinstance(call, config.ReconfigureInMaintenance)
        cluster = await self._load_newer_config(document, reply)
        if cluster is None:
            return
        proposed = cluster.config_version
        request = HaltRequest(
            id="", asked_by=self._me, document=document, cluster=cluster, keeps_services=keeps_services
        )
        if (text := await self._check_size(request)) is not None:
            reply(config.UpdateRejected(reason="invalid", findings=(text,)))
            return

        def settle(outcome: Outcome) -> None:
            if outcome.code is not Code.SUCCESS:
                reply(self._build_update_answer(outcome, proposed))
                return
            when_left(reply)
            what = "the cluster stack" if keeps_services else "all services and nodes"
            reply(Progress(f"version {proposed} is stored on every member; stopping {what}"))
            if warning := self._describe_lone_update(document):
                reply(Progress(f"Warning: {warning}"))
            self._await_boot_server_copy(lambda text: reply(Progress(f"Warning: {text}")) if text else None)

        self._submit_update(request, reply, submit, settle)

    def _stop_cluster(
        self, reply: ReplyCallback, submit: SubmitRequest, when_left: Callable[[ReplyCallback], None]
    ) -> None:
        state = self._get_participant().session.state
        if state is None:
            text = "this node is still joining; try again, or run on each node: standfast node stop"
            reply(Failure(code="request-failed", text=text))
            return
        if state.halt is not None and state.halt.begun and not state.halt.failure:
            when_left(reply)
            return
        request = HaltRequest(id="", asked_by=self._me, document=state.document, cluster=state.config)

        def settle(outcome: Outcome) -> None:
            if outcome.code is Code.SUCCESS:
                when_left(reply)
            else:
                reply(Failure(code="request-failed", text=str(outcome.text)))

        submit(lambda number: replace(request, id=number), settle)

    async def _check_size(self, request: ConfigRequest | HaltRequest) -> str | None:
        return await run_in_thread_if_large_input(request.document, lambda: check_config_size(request))

    def _check_live_update(self, new: Cluster) -> config.UpdateRejected | None:
        session = self._get_participant().session
        old = self._get_active_config()
        if (rejection := self._check_version_and_features(new)) is not None:
            return rejection
        members = () if session.view is None else session.view.members
        findings = check_update(old, new, members)
        if not findings:
            refused = (
                self._refuse_extra_nodes_if_solo(new)
                if self._reloader is None
                else list_reload_obstacles(old, new)
            )
            return self._build_rejection(new, refused) if refused else None
        reason = "other-name" if any(finding.code == "I65" for finding in findings) else "invalid"
        texts = [f"{finding.text} [{finding.code}]" for finding in findings]
        return replace(self._build_rejection(new, texts), reason=reason)

    def _refuse_extra_nodes_if_solo(self, new: Cluster) -> tuple[str, ...]:
        """Return a refusal if `new` adds nodes on the single-node engine, where each node would run all services."""
        text = explain_why_corosync_is_needed(new) if self._is_solo else ""
        return (text,) if text else ()

    def _get_active_config(self) -> Cluster:
        session = self._get_participant().session
        return session.config if session.state is None else get_effective_config(session.state)

    def _build_rejection(self, new: Cluster, findings: Sequence[str]) -> config.UpdateRejected:
        return config.UpdateRejected(
            reason="invalid",
            current=self._get_active_config().config_version,
            proposed=new.config_version,
            findings=tuple(findings),
        )

    def _build_update_answer(self, outcome: Outcome, proposed: int) -> Answer:
        if outcome.code is Code.SUCCESS:
            return config.Updated(old=outcome.old_version, new=outcome.new_version)
        current = self._get_participant().session.config.config_version
        return config.UpdateRejected(
            reason=outcome.reason or ("unknown" if outcome.code is Code.AGAIN else "invalid"),
            current=outcome.old_version or current,
            proposed=proposed,
            winning=current,
            findings=(str(outcome.text),) if outcome.text else (),
        )


def check_config_size(request: ConfigRequest | HaltRequest) -> str | None:
    """Return an error if the configuration is too large for a log message, otherwise None."""
    payload = pack_entry(Request(view_id=2**53, request=request))
    size_limit = ENTRY_BYTES_MAX // CONFIG_SHARE
    if payload is not None and len(payload) <= size_limit:
        return None
    return f"the configuration is too long: the replicated log accepts at most {size_limit} bytes; shorten it"
