"""Keeps the disks of <iscsi> imported on this node, with or without quorum, and reports their state.

Sessions outlive the daemon, because mounts, the quorum disk and disk fencing depend on them.
"""

import asyncio
import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import override

from msgspec import json

from standfast.conf.fencing.self_fencing import find_plan
from standfast.conf.model import Cluster
from standfast.conf.storage import iscsi
from standfast.conf.syntax.parse import parse_without_services
from standfast.linux.block_device import DiskError, inspect_device
from standfast.linux.file_replacement import replace_file
from standfast.linux.iscsi_sessions import find_session, list_session_disks, read_import_state
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.node.agents.output import extract_last_line
from standfast.node.daemon.health.health_probes import ProbeContext
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.quorum_disk.run_files import STATE_FILE, State, read_run_file
from standfast.wire.health import WarningFields, decode_agent_message
from standfast.wire.paths import paths_under
from standfast.wire.storage import Condition, StorageItem, StorageKind

_CHECK_S = 2.0
_RETRY_S = 5.0
_AGENT_MS_MAX = 180_000
_WAIT_S_MAX = 30.0  # for each unfencing attempt
_NO_FAILURE = WarningFields("")


class IscsiImporter(Subsystem):
    """Runs one task for each import, which starts it whenever it is missing and stops it when it is removed."""

    def __init__(self, runtime: DaemonRuntime, executor: AgentExecutor) -> None:
        self._runtime = runtime
        self._executor = executor
        self._imported: dict[str, asyncio.Event] = {}

    @override
    def start(self) -> None:
        """Import the disks of the local cluster.conf, which does not need quorum."""
        self.handle_state_change()

    @override
    def handle_state_change(self) -> None:
        """Start a task for each new import."""
        for name in self._runtime.get_participant().session.config.iscsi_imports:
            if name not in self._imported:
                self._imported[name] = asyncio.Event()
                self._runtime.tasks.create_task(self._maintain_import(name))

    async def wait_for_disks(self) -> None:
        """Wait for a limited time until all disks have been imported."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_WAIT_S_MAX):
                for imported in list(self._imported.values()):
                    await imported.wait()

    async def _maintain_import(self, name: str) -> None:
        values: Mapping[str, str] = {}
        reported = None
        while True:
            session = self._runtime.get_participant().session
            wanted = _read_imports(session.document).get(name)
            values = wanted or values
            if (
                wanted
                and (await asyncio.to_thread(read_import_state, wanted)).condition is not Condition.INACTIVE
            ):
                self._imported[name].set()
                reported = None
                await asyncio.sleep(_CHECK_S)
                continue
            initiator = iscsi.build_initiator_name(session.config.name, session.me.name)
            failure = (
                _NO_FAILURE if wanted else await asyncio.to_thread(self._check_removal, name, session.config)
            )
            if not failure.problem:
                operation = "start" if wanted else "stop"
                failure = await self._run_agent(operation, name, {"initiator": initiator, **values})
            if failure != reported:
                reported = failure
                self._report_result(name, failure, is_wanted=bool(wanted))
            if failure.problem:
                await asyncio.sleep(_RETRY_S)
            elif name not in self._runtime.get_participant().session.config.iscsi_imports and not wanted:
                del self._imported[name]
                return

    def _check_removal(self, name: str, cluster: Cluster) -> WarningFields:
        session, setup = find_session(name), self._runtime.setup
        disks = list_session_disks(session) if session else []
        return explain_needed_disk(disks, cluster, setup.paths.prefix)

    async def _run_agent(self, operation: str, name: str, values: Mapping[str, str]) -> WarningFields:
        """Return the agent's error, which is empty on success."""
        command = AgentCommand(
            program=iscsi.IMPORT,
            arguments=(operation,),
            environment=(
                ("PATH", self._runtime.setup.path),
                ("OCF_RESOURCE_INSTANCE", name),
                *((f"OCF_RESKEY_{key}", value) for key, value in values.items()),
            ),
            timeout_ms=_AGENT_MS_MAX,
            record=f"iscsi.{name}",
        )
        outcome = await self._executor.run(command, asyncio.get_running_loop().create_future())
        if outcome.exit_code == 0:
            return _NO_FAILURE
        line = extract_last_line(outcome.output).removeprefix(f"{name}: ")
        return decode_agent_message(line) if line else WarningFields("the agent did not finish")

    def _report_result(self, name: str, failure: WarningFields, *, is_wanted: bool) -> None:
        with suppress(OSError):
            replace_file(_locate_failure_file(self._runtime.setup.paths.prefix, name), json.encode(failure))
        if failure.problem:
            self._runtime.record_event("iscsi.failed", f"{name}: {failure.text}")
        else:
            self._runtime.record_event("iscsi.imported" if is_wanted else "iscsi.removed", name)


def explain_needed_disk(disks: Iterable[str], cluster: Cluster, prefix: str) -> WarningFields:
    """Return an error if the quorum disk or a fence disk is on one of `disks`, otherwise an empty one.

    The agent cannot detect this use, because neither is opened exclusively.
    """
    needed = {
        disk.path: "fence disk"
        for node in cluster.nodes
        if (plan := find_plan(cluster, node.nodeid))
        for disk in plan.disks
    }
    if (quorum_disk := cluster.messaging.disk) is not None:
        state = read_run_file(
            Path(paths_under(prefix).run_dir, STATE_FILE), State
        )  # has the path for a label
        if path := (state.path if state else "") or quorum_disk.device:
            needed[path] = "quorum disk"
    names = {Path(disk).name for disk in disks}
    for path, role in needed.items():
        if Path(os.path.realpath(path)).name.rstrip("0123456789") in names:  # sdb1 is on sdb
            return WarningFields(
                f"{role} {path} is on it, so its session stays open",
                "restore the <import>, or stop using that disk",
            )
    return _NO_FAILURE


def probe_imports(context: ProbeContext) -> Iterator[StorageItem]:
    """Yield the storage report's item for each import."""
    for name, values in _read_imports(context.document).items():
        state = read_import_state(values)
        condition, detail, remedy, device = state.condition, state.detail, state.remedy, None
        failure = read_run_file(_locate_failure_file(context.prefix, name), WarningFields)
        if condition is Condition.INACTIVE and failure is not None and failure.problem:
            condition, detail, remedy = Condition.FAILED, failure.problem, failure.remedy
        with suppress(DiskError):
            device = inspect_device(state.device)
        yield StorageItem(
            kind=StorageKind.ISCSI,
            name=name,
            condition=condition,
            detail=detail,
            remedy=remedy,
            devices=(device.path,) if device else (),
            identity=device.identity if device else "",
            size_bytes=device.size if device else 0,
        )


@lru_cache(maxsize=1)
def _read_imports(document: str) -> dict[str, dict[str, str]]:
    root = parse_without_services(document)
    return {} if root is None else iscsi.read_imports(root)


def _locate_failure_file(prefix: str, name: str) -> Path:
    return Path(paths_under(prefix).run_dir, f"iscsi-{name}.failure")
