"""Executes the effects that the state machine returns. No other part of the daemon acts on effects.

A new configuration is prepared in a thread. With thousands of services this takes seconds, and a blocked event
loop would miss its heartbeats and get this node fenced.
"""

import asyncio
from contextlib import suppress

from msgspec.structs import replace

from standfast.cluster import participant_effects, participant_events
from standfast.cluster.config.staging import find_config_request
from standfast.cluster.config.startup_offer import is_transient_rejection
from standfast.cluster.entry import ENTRY_BYTES_MAX, Entry, Request, Snapshot
from standfast.cluster.replication.epoch import Epoch
from standfast.cluster.replication.feature_level import describe_unsupported_config
from standfast.cluster.replication.packed_entries import pack_entry
from standfast.cluster.replication.replica import Session, find_common_protocol
from standfast.cluster.state import PROTOCOL_VERSION, ClusterState, ConfigRequest
from standfast.conf.model import Cluster
from standfast.engine.contract import Engine
from standfast.fencing.domain import CancelAttempt, StartAttempt
from standfast.node.agents.discovery import AgentDiscovery, format_validator_version
from standfast.node.control.call_handler import CallHandler
from standfast.node.corosync.live_reload import CorosyncReloader
from standfast.node.daemon.exit_reason import Killed, Left, Refused, Restarting
from standfast.node.daemon.fencing.self_fencing_subsystem import SelfFencingSubsystem
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.service_subsystem import ServiceSubsystem
from standfast.node.fencing.attempts import FenceAttemptRunner
from standfast.node.files.addressbook import NodeAddressCache
from standfast.node.files.boot_and_epoch import write_epoch
from standfast.node.files.cluster_conf import remove_staged_config, stage_config, write_config
from standfast.node.files.conf_versions import archive_version
from standfast.node.files.log import FailureStreak
from standfast.node.files.store_files import write_persistent_store, write_volatile_store
from standfast.node.ledger.event_log_writer import summarize_config_changes
from standfast.node.services.trees import ServiceDefinitions
from standfast.node.stall_detection import read_boottime_ms
from standfast.services.instance_index import (
    resolve_instance_definitions,
)
from standfast.services.state.handover import diff_service_resources
from standfast.wire.control.config import Updated, UpdateRejected
from standfast.wire.control.protocol import Answer

MARGIN_S = 5.0  # for delivering the staging result; a late result fails the update


class EffectExecutor:
    """Starts the work for each effect. Slow work runs in a task and reports its result as an event."""

    def __init__(
        self,
        runtime: DaemonRuntime,
        *,
        engine: Engine,
        services: ServiceSubsystem,
        addresses: NodeAddressCache,
        reloader: CorosyncReloader | None,
        attempts: FenceAttemptRunner,
        self_fencing: SelfFencingSubsystem,
        handler: CallHandler,
    ) -> None:
        self._paths = runtime.setup.paths
        self._nodename = runtime.setup.me.name
        self._get_participant = runtime.get_participant
        self._engine = engine
        self._runtime = runtime
        self._services = services
        self._addresses = addresses
        self._reloader = reloader
        self._attempts = attempts
        self._self_fencing = self_fencing
        self._call_handler = handler
        self._tasks = runtime.tasks
        self._dispatch = runtime.dispatcher.dispatch
        self._discard_lock = asyncio.Lock()
        self._archive_lock = asyncio.Lock()
        self._store_lock = asyncio.Lock()
        self._store_error = ""
        self._write_failures = FailureStreak()  # consecutive failures to write cluster.conf

    def perform(self, effect: participant_effects.Effect) -> None:
        """Start executing an effect without waiting for its completion."""
        match effect:
            case participant_effects.Send(entry=entry):
                self._send_log_entry(entry)
            case StartAttempt(nodeid=nodeid, generation=generation, number=number):
                self._attempts.start_attempt((nodeid, generation, number))
            case CancelAttempt(nodeid=nodeid, generation=generation, number=number):
                self._attempts.cancel((nodeid, generation, number))
            case participant_effects.OfferConfig(document=document):
                self._call_handler.propose_startup_config(document, self._handle_startup_config_result)
            case participant_effects.StageConfig(request=request, document=document):
                self._tasks.create_task(self._stage_config(request, document))
            case participant_effects.DropStagedConfig():
                self._tasks.create_task(self._discard_staged_config())
            case participant_effects.WriteConfig(version=version, document=document):
                self._tasks.create_task(self._write_config(version, document))
            case participant_effects.PersistEpoch(epoch=epoch):
                self._tasks.create_task(self._write_epoch(epoch))
            case participant_effects.WriteStore(records=records):
                error = write_volatile_store(self._paths, self._get_participant().session.me.boot_id, records)
                self._tasks.create_task(self._write_store(effect, error))
            case participant_effects.UseConfig(cluster=cluster, document=document):
                self._tasks.create_task(self._archive_active_config(cluster.config_version, document))
                self._services.service_manager.set_config(cluster)
                self._addresses.set_config(cluster)
            case participant_effects.UseVotes(table=table):
                self._engine.configure(table)
            case participant_effects.AnswerRequest(outcome=outcome):
                self._call_handler.requests.deliver_outcome(outcome)
            case participant_effects.LogEvent(event=event, subject=subject, text=text, detail=detail):
                self._runtime.history.add(event, subject, text, detail=detail)
            case participant_effects.ExitAfterRejection(text=text):
                self._runtime.request_exit(Refused(text))
            case participant_effects.Restart(because=because):
                self._runtime.request_exit(Restarting(because))
            case participant_effects.TerminateNode(because=because):
                self._runtime.request_exit(Killed(because))
            case participant_effects.Leave():
                self._runtime.request_exit(Left())
            case _:
                self._services.perform(effect)

    def _send_log_entry(self, entry: Entry) -> None:
        if isinstance(entry, Request):
            requester = self._call_handler.requests.get_requester(entry.request.id)
            entry = replace(entry, operator=requester.text, requester=requester)
        payload = pack_entry(entry, find_common_protocol(self._runtime.get_participant().session))
        if payload is not None and self._runtime.sender.enqueue(payload):
            return
        what = "no node can join" if isinstance(entry, Snapshot) else "it is dropped"
        text = f"{type(entry).__name__} exceeds the replicated log's limit of {ENTRY_BYTES_MAX} bytes: {what}"
        self._runtime.record_event("log.too-long", f"{text}; make cluster.conf shorter")

    async def _stage_config(self, request: str, document: str) -> None:
        """Validate a proposed configuration on this node, stage it beside the active one, and report the result."""
        path = self._paths.cluster_conf
        until_s = compute_staging_deadline_s(self._get_participant().session.state)
        cluster = await load_proposed_config(
            self._get_participant().session, request, document, self._services.discovery
        )
        if isinstance(cluster, str):
            text = cluster
        else:  # write cluster.conf and corosync.conf concurrently
            async with self._discard_lock:  # an earlier removal must not hit the new files
                staged = self._tasks.create_task(
                    asyncio.to_thread(stage_config, path, document, self._nodename)
                )
            corosync_error = "" if self._reloader is None else await self._reloader.stage_config(cluster)
            staging_error = await staged
            text = corosync_error or staging_error
            text = text or await self._self_fencing.stage_config(cluster)
            if not text and (state := self._get_participant().session.state) is not None:
                await warm_config_caches(state, request, self._services.service_manager.definitions, until_s)
        if text:
            await self._discard_staged_config()
            self._runtime.record_event("config.not-stored", text)
        self._dispatch(participant_events.StagingFinished(request=request, ok=not text, text=text))

    def _handle_startup_config_result(self, answer: Answer) -> None:
        """Handle the cluster's acceptance or rejection of the configuration that this node started with."""
        if isinstance(answer, Updated):
            text = (
                f"version {answer.new}, with which this node started, is active and replaces version "
                f"{answer.old}"
            )
            self._runtime.record_event("config.brought", text)
            self._dispatch(participant_events.ConfigOffered(again=False))
        elif isinstance(answer, UpdateRejected):
            again = is_transient_rejection(answer.reason)
            if not again:
                self._runtime.record_event("config.not-taken", self._describe_config_rejection(answer))
            self._dispatch(participant_events.ConfigOffered(again=again))

    def _describe_config_rejection(self, answer: UpdateRejected) -> str:
        kept = f"{self._paths.cluster_conf}.rejected-{answer.proposed}"
        return (
            f"this node started with version {answer.proposed}, which the cluster rejected: "
            f"{'; '.join(answer.findings) or answer.reason}; it is kept as {kept}"
        )

    async def _discard_staged_config(self) -> None:
        async with self._discard_lock:
            await asyncio.to_thread(self._remove_staged_files)

    def _remove_staged_files(self) -> None:
        remove_staged_config(self._paths.cluster_conf, self._nodename)
        if self._reloader is not None:
            self._reloader.discard_staged()

    async def _write_config(self, version: int, document: str) -> None:
        text = "" if self._reloader is None else await self._reloader.write_config(document)
        if not text:
            path = self._paths.cluster_conf
            text = await asyncio.to_thread(write_config, path, document, version, self._nodename)
        self._write_failures = self._write_failures.add_attempt(text, read_boottime_ms())
        if not text:
            await self._discard_staged_config()
            self._runtime.record_event("config.written", f"version {version}")
        elif message := self._write_failures.log_message:
            self._runtime.record_event("config.not-written", message)
        self._dispatch(participant_events.ConfigStored(version=version, ok=not text, text=text))

    async def _archive_active_config(self, version: int, document: str) -> None:
        """Archive the configuration that has become active."""
        try:
            async with self._archive_lock:  # a hung disk must not occupy one thread for each version
                await asyncio.to_thread(archive_version, self._paths.versions, version, document)
        except OSError as failure:
            text = f"cannot archive version {version} for standfast config: {failure.strerror or failure}"
            self._runtime.record_event("config.not-kept", text)

    async def _write_store(self, write: participant_effects.WriteStore, error: str) -> None:
        async with self._store_lock:
            if write.number < self._get_participant().store_work.started:
                return  # a later write is waiting, and includes this one
            error = await asyncio.to_thread(write_persistent_store, self._paths, write) or error
        if error and error != self._store_error:
            self._runtime.record_event("decisions.not-written", error)
        self._store_error = error
        self._dispatch(participant_events.StoreWritten(number=write.number, error=error))

    async def _write_epoch(self, epoch: Epoch) -> None:
        text = ""
        try:
            await asyncio.to_thread(write_epoch, self._paths.epoch, epoch)
        except OSError as failure:
            text = f"{self._paths.epoch}: {failure.strerror or failure}"
        self._dispatch(participant_events.EpochStored(epoch=epoch, ok=not text, text=text))


def compute_staging_deadline_s(state: ClusterState | None) -> float:
    """Return the event loop time by which preparation of the staged configuration must finish."""
    left_ms = 0 if state is None or state.staging is None else state.staging.deadline_ms - state.now_ms
    return asyncio.get_running_loop().time() + left_ms / 1000 - MARGIN_S


async def load_proposed_config(
    session: Session, request_id: str, document: str, agents: AgentDiscovery
) -> Cluster | str:
    """Return the parsed proposed configuration, or the reason why this node rejects it.

    Validation depends on a machine only through its installed agents. It is therefore skipped if a node with all
    agents, the same release and the same Python has already validated the file. Checkouts can share a release number,
    so it is never skipped while an earlier protocol is in use.
    """
    request = None if session.state is None else find_config_request(session.state, request_id)
    checker = format_validator_version(session.me.release)
    is_mixed = session.state is None or session.state.protocol < PROTOCOL_VERSION
    if isinstance(request, ConfigRequest) and not is_mixed and checker and request.checked_by == checker:
        await agents.discover_without_validation(document)
        return request.cluster
    loaded = await agents.validate_config(document)
    if loaded.cluster is None:
        return f"it is not valid here: {'; '.join(loaded.lines[:3])}"
    if unsupported := describe_unsupported_config(loaded.cluster, session.state):
        return unsupported
    return loaded.cluster


async def warm_config_caches(
    state: ClusterState, request_id: str, trees: ServiceDefinitions, until_s: float
) -> None:
    """Fill the caches needed to activate a proposed configuration. Wait at most until event loop time `until_s`."""
    request = find_config_request(state, request_id)
    if not isinstance(request, ConfigRequest):
        return

    def fill_caches() -> None:  # each of these calls caches its result
        diff_service_resources(
            resolve_instance_definitions(state.config), resolve_instance_definitions(request.cluster)
        )
        trees.build(request.cluster)
        summarize_config_changes(state.document, request.document)

    with suppress(TimeoutError):
        async with asyncio.timeout_at(until_s):
            await asyncio.to_thread(fill_caches)
