"""Runs a node's batches. Each is saved to a file after every step, so that it can resume after a restart."""

import asyncio
import logging
from collections.abc import Mapping
from pathlib import Path
from random import Random

from msgspec import Struct, field, json

from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import remove_file, replace_file_durably
from standfast.linux.files import read_typed_json
from standfast.ricci.old.batch import (
    MODULES_MAX,
    Batch,
    ModuleCall,
    Progress,
    build_batch_report,
    finish_module_call,
    read_batch,
    resume_after_restart,
    start_next_module,
)
from standfast.ricci.old.call import (
    BadCallError,
    FunctionError,
    Functions,
    build_api_error,
    build_failure_response,
    build_success_response,
    read_call,
)
from standfast.ricci.old.document import Tag
from standfast.ricci.old.machine import asked_by

logger = logging.getLogger(__name__)

ID_MAX = 2_147_483_647
OVER_MAX = 50  # finished batches whose result was not fetched; the oldest are dropped first
UNDER_WAY_MAX = 30  # at one time


class BatchQueueFullError(Exception):
    """No more batches can be accepted at the moment."""


class BatchRunner(Struct, eq=False):
    """Runs batches in the given task group and keeps each one until its client has received the result."""

    _directory: Path
    modules: Mapping[str, Functions]
    _chance: Random
    _tasks: asyncio.TaskGroup
    _batches: dict[int, Batch] = field(default_factory=dict)
    _ends: dict[int, asyncio.Event] = field(default_factory=dict)

    def resume(self) -> None:
        """Resume the batches that were unfinished when ricci last stopped."""
        try:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:  # batches are then refused, but the rest of ricci works
            logger.warning("batch.no-folder", extra={"file": str(self._directory), "reason": error.strerror})
        for path in sorted(self._directory.glob("*.json"), key=lambda path: path.stat().st_mtime_ns):
            try:
                batch = read_typed_json(path, Batch)
            except (OSError, UnreadableError) as error:
                logger.warning("batch.unreadable", extra={"file": str(path), "reason": str(error)})
                remove_file(path)
                continue
            self._register_and_launch(batch if batch.is_over else resume_after_restart(batch))

    def start_batch(self, tag: Tag, asker: str) -> int:
        """Start a batch and return its id. Raises BatchQueueFullError, or OSError if it cannot be saved."""
        if len(self._ends) >= UNDER_WAY_MAX:
            raise BatchQueueFullError(f"{UNDER_WAY_MAX} batches are already running; wait for one to finish")
        if len(tag.all("module")) > MODULES_MAX:
            raise BatchQueueFullError(f"a batch has at most {MODULES_MAX} modules")
        batch_id = self._chance.randint(1, ID_MAX)
        while batch_id in self._batches:
            batch_id = self._chance.randint(1, ID_MAX)
        batch = read_batch(batch_id, asker, tag)
        self._write(batch)
        self._register_and_launch(batch)
        return batch_id

    async def await_batch(self, batch_id: int) -> None:
        """Wait until a batch is over."""
        if batch_id in self._ends:
            await self._ends[batch_id].wait()

    def report(self, batch_id: int) -> Tag | None:
        """Return a batch's report, or None if the id is unknown."""
        batch = self._batches.get(batch_id)
        return None if batch is None else build_batch_report(batch)

    def is_over(self, batch_id: int) -> bool:
        """Whether the batch has finished."""
        return batch_id not in self._ends

    def forget(self, batch_id: int) -> None:
        """Delete a finished batch whose result the client has received."""
        if self._batches.pop(batch_id, None) is not None:
            remove_file(self._path(batch_id))

    def _register_and_launch(self, batch: Batch) -> None:
        self._batches[batch.batch_id] = batch
        if not batch.is_over:
            self._ends[batch.batch_id] = asyncio.Event()
            self._tasks.create_task(self._execute_batch(batch))

    async def _execute_batch(self, batch: Batch) -> None:
        asked_by.set(batch.asker)
        batch, module = start_next_module(batch)
        while module is not None:
            self._save_state(batch)
            batch, module = start_next_module(
                finish_module_call(batch, *await self._execute_module_call(module))
            )
        self._save_state(batch)
        self._ends.pop(batch.batch_id).set()
        over = [number for number, kept in self._batches.items() if kept.is_over]
        for number in over[: max(0, len(over) - OVER_MAX)]:
            self.forget(number)

    async def _execute_module_call(self, module: ModuleCall) -> tuple[Progress, Tag | None]:
        """Execute one call and return its final state and response."""
        functions = self.modules.get(module.name)
        if module.request is None:
            return Progress.DONE, None
        if functions is None:
            return Progress.NOT_RUN, None
        try:
            call = read_call(module.request)
            if call.function not in functions:
                raise BadCallError(
                    f"function '{call.function}' not in API '{module.request.get('API_version')}'"
                )
            try:
                found = await functions[call.function](call.arguments)
            except (FunctionError, OSError) as error:
                return Progress.FAILED, build_failure_response(
                    module.request, call.function, _describe_error(error)
                )
        except BadCallError as error:
            return Progress.FAILED, build_api_error(str(error))
        return Progress.DONE, build_success_response(module.request, call.function, found)

    def _save_state(self, batch: Batch) -> None:
        """Save a batch's state. If the disk is full, the batch continues but a restart will not see this state."""
        self._batches[batch.batch_id] = batch
        try:
            self._write(batch)
        except OSError as error:
            logger.warning("batch.not-written", extra={"batch": batch.batch_id, "reason": error.strerror})

    def _write(self, batch: Batch) -> None:
        replace_file_durably(self._path(batch.batch_id), json.encode(batch))

    def _path(self, batch_id: int) -> Path:
        return self._directory / f"{batch_id}.json"


def _describe_error(error: FunctionError | OSError) -> str:
    if isinstance(error, OSError) and error.filename:
        return f"{error.filename}: {error.strerror}"
    return str(error)
