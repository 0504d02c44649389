"""The program that performs a ReplaceData step, given on standard input, and prints its DataFacts.

Long work continues in the background if the operator's command is interrupted, and starts again if it is killed.
Source: docs/dev/decisions/declared-data.md.
"""

import io
import os
import sys
from contextlib import suppress

from msgspec import Struct, json, structs

from standfast.agents.contract import Exit, OperationError, run_catching_errors
from standfast.agents.postgresql import (
    creation,
    declared_data,
    leftovers,
    processes,
    recovery,
    setting_changes,
    standby,
    upgrade,
    upstream,
)
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance, read_text, switch_user, update_file
from standfast.agents.postgresql.offline_server import LOG
from standfast.decoding import UnreadableError, from_json
from standfast.linux.waiting import wait_until
from standfast.wire.steps.replacements import CANCELED, DataAction, DataFacts, ReplaceData

WAIT_S_MAX = 10.0  # how long one step waits for the background work

_WORKER = "replacement"
_RESULT = "replacement.json"
_INSTALLING = "putting the new data into place\n"  # in the log


class _Result(Struct, frozen=True):
    """The outcome of the last background work. That of a cancellation keeps a waiting command from starting it again."""

    action: DataAction
    token: str
    facts: DataFacts


def _open_instance(parameters: dict[str, str]) -> Instance:
    env = {name: value for name, value in os.environ.items() if not name.startswith("OCF_")}
    env |= {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    return Instance(env | {"OCF_RESOURCE_INSTANCE": f"{_WORKER}:{parameters.get('name', '')}"})


def _perform_step(instance: Instance, other: Instance, step: ReplaceData) -> DataFacts:
    match step.action:
        case DataAction.INSPECT:
            facts = declared_data.inspect_data(instance, other, step)
            if (step.recovery.command or step.old_token) and facts.is_running and not instance.is_standby():
                with suppress(OperationError):  # a damaged database must not prevent its restore
                    return upgrade.inspect_losses(instance, facts)
            return facts
        case DataAction.INSPECT_UPGRADE:
            return upgrade.add_requirements(
                instance, other, declared_data.inspect_data(instance, other, step)
            )
        case DataAction.INSPECT_SITES:
            return upstream.inspect_sites(instance, step)
        case DataAction.CHECK_UPGRADE:
            upgrade.check_node(instance, other, step)
        case DataAction.MIGRATE_SETTINGS:
            upgrade.migrate_settings(instance, other)
        case DataAction.CANCEL:
            processes.stop_worker(instance, _WORKER, io.StringIO())
            (instance.work / _RESULT).unlink(missing_ok=True)
            with suppress(OSError):  # the stage may have filled the disk
                _write_result(instance, step, DataFacts(error=CANCELED))
            declared_data.discard_preparation(instance, other)
        case DataAction.UNDO_CREATE:
            processes.stop_worker(instance, _WORKER, io.StringIO())
            if instance.work.exists():
                declared_data.discard_preparation(instance, other)
                creation.delete_data(instance, step.token)
        case DataAction.CONFIRM:
            declared_data.delete_old_data(instance, other, step)
        case (
            DataAction.READ_SETTINGS
            | DataAction.CHECK_SETTINGS
            | DataAction.WRITE_SETTINGS
            | DataAction.AWAIT_SETTINGS
        ):
            return DataFacts(settings=setting_changes.perform_step(instance, step), is_done=True)
        case DataAction.CREATE | DataAction.RECOVER | DataAction.UPGRADE | DataAction.INSTALL:
            return _await_worker(instance, step)
    return DataFacts(is_done=True)


def _await_worker(instance: Instance, step: ReplaceData) -> DataFacts:
    """Start the background work unless it is running or done, and wait a while for it. A failure is reported once."""

    def is_idle() -> bool:
        return not processes.is_worker_running(instance, _WORKER)

    if is_idle() and not _read_result(instance, step):
        declared_data.create_work_directory(instance)
        processes.stop_worker(instance, _WORKER, io.StringIO())  # the children of one that was killed
        earlier = read_text(instance.work / LOG) + _INSTALLING if step.action is DataAction.INSTALL else ""
        update_file(instance.work / LOG, earlier)
        (instance.work / "progress").unlink(missing_ok=True)
        processes.start_worker(instance, _WORKER, io.StringIO(), json.encode(step).decode())
    if not wait_until(is_idle, WAIT_S_MAX, 0.1):
        return DataFacts(progress=_read_progress(instance))
    processes.stop_worker(instance, _WORKER, io.StringIO())
    facts = _read_result(instance, step) or DataFacts(
        error="the background work was killed; repeat the command"
    )
    if facts.error not in ("", CANCELED) or step.action is DataAction.INSTALL:
        (instance.work / _RESULT).unlink(missing_ok=True)
    return facts


def _read_progress(instance: Instance) -> str:
    """Return the last line of the log or, before there is one, how far the operator's command has come."""
    if line := read_text(instance.work / LOG).strip().rpartition("\n")[2]:
        return os.fsencode(line[-200:]).decode(errors="replace")
    percent = standby.report_rebuild(instance).progress
    return f"about {percent}% of the backup is restored" if percent else ""


def _read_result(instance: Instance, step: ReplaceData) -> DataFacts | None:
    with suppress(UnreadableError):
        result = from_json(read_text(instance.work / _RESULT), _Result, bytes_max=JSON_BYTES_MAX)
        is_canceled = result.action is DataAction.CANCEL and step.action is not DataAction.INSTALL
        if result.token == step.token and (result.action is step.action or is_canceled):
            return result.facts
    return None


def _write_result(instance: Instance, step: ReplaceData, facts: DataFacts) -> None:
    result = _Result(step.action, step.token, structs.replace(facts, is_done=True))
    update_file(instance.work / _RESULT, json.encode(result).decode())


def _work(instance: Instance, other: Instance, step: ReplaceData) -> None:
    try:
        with leftovers.record_preparation(instance, other, step):
            if step.action is DataAction.RECOVER:
                facts = recovery.restore_backup(instance, step)
            elif step.action is DataAction.CREATE:
                facts = creation.prepare_data(instance, step)
            elif step.action is DataAction.UPGRADE:
                facts = upgrade.upgrade_data(instance, other, step)
            else:
                facts = declared_data.install_data(instance, other, step)
    except (OperationError, OSError) as error:
        facts = DataFacts(error=str(error))
        if step.action is not DataAction.INSTALL:
            declared_data.discard_preparation(instance, other)  # it may have filled the disk
    _write_result(instance, step, facts)


def main() -> int:
    """Perform the step on standard input. With the step as its argument, this is the background process."""
    is_worker = len(sys.argv) > 1
    step = from_json(sys.argv[1] if is_worker else sys.stdin.read(), ReplaceData, bytes_max=JSON_BYTES_MAX)
    try:
        if not step.parameters.get("directory", "").startswith("/"):
            raise OperationError(Exit.ARGUMENT, 'the parameter "directory" must be an absolute path')
        instance, other = _open_instance(step.parameters), _open_instance(step.parameters | step.other_paths)
        with switch_user(instance.account):
            instance.load_state()
            if is_worker:
                _work(instance, other, step)
                return 0
            facts = _perform_step(instance, other, step)
    except (OperationError, OSError) as error:
        facts = DataFacts(error=str(error))
    sys.stdout.buffer.write(json.encode(facts) + b"\n")
    return 0


if __name__ == "__main__":
    sys.exit(run_catching_errors(main))
