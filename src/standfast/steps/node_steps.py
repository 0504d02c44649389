"""standfast node step: runs one step of a multi-node command on this machine."""

import os
from collections.abc import Mapping
from typing import assert_never

from msgspec import json
from msgspec.structs import replace

from standfast.command_line.declaration import Command, Invocation
from standfast.decoding import UnreadableError
from standfast.errors import RefusedError, StandfastError
from standfast.linux.control_client import send_daemon_request
from standfast.linux.diskless_node import refuse_if_diskless
from standfast.node.files.node_paths import NodePaths, build_node_paths
from standfast.node.startstop.daemon_call import call_daemon, describe_call_failure
from standfast.steps import (
    alert_step,
    corosync_steps,
    drbd_steps,
    node_checks,
    node_files,
    port_probes,
    replacement_step,
    restore_steps,
    server_files,
    takeover_steps,
)
from standfast.steps.postgresql import steps as postgresql_steps
from standfast.this_machine.node_settings import find_name_override
from standfast.this_machine.virtual_machine import is_virtual_machine
from standfast.this_machine.watchdog_choice import inspect_watchdog
from standfast.wire.control.config import StopCluster
from standfast.wire.control.protocol import Acknowledged, Failure
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.steps import node_steps
from standfast.wire.steps.drbd_steps import CreateMirror, InspectMirrorDisk, RemoveMirror
from standfast.wire.steps.node_steps import MESSAGE_BYTES_MAX, NodeStep, StepResult
from standfast.wire.steps.postgresql_steps import CheckPostgresqlTarget, InspectPostgresql, ReleasePostgresql
from standfast.wire.steps.replacements import ReplaceData
from standfast.wire.steps.restore_steps import CompareStores, ExportStore, MergeStore
from standfast.wire.steps.takeover_steps import (
    EditPacemaker,
    InspectPacemaker,
    InspectTakeover,
    RunTakeoverStage,
)


@Command(
    "standfast node step",
    description='Reads a step such as {"type": "inspect"} from standard input and prints its result as JSON. '
    '"standfast cluster" runs it on each node. The steps are listed in docs/operate/automation.md.',
)
def main(args: Invocation) -> int:
    """Run the step on standard input and print its result."""
    paths = build_node_paths(args.environ.get(PREFIX_VARIABLE, ""))
    try:
        text = "" if args.stdin is None else args.stdin.read(MESSAGE_BYTES_MAX + 1)
        step = node_steps.decode_step(text)
        os.umask(0o022)
        result = _run_step(step, paths, args.environ)
    except (UnreadableError, UnicodeError) as error:
        text = f"invalid step ({error}); check the JSON, and that all nodes have the same release"
        result = StepResult(code="call-unreadable", error=text)
    except StandfastError as error:
        result = StepResult(code=error.code, error=str(error))
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        result = StepResult(
            code="step-failed", error=f"{where}{error.strerror or error}; fix this and try again"
        )
    args.print_line(json.encode(result).decode())
    if result.error:
        args.print_error(result.error)
    return 1 if result.error else 0


def _run_step(step: NodeStep, paths: NodePaths, environ: Mapping[str, str]) -> StepResult:
    name_override = find_name_override(environ)
    _refuse_unstored_changes(step, paths.prefix)
    match step:
        case node_steps.Inspect():
            facts = node_checks.inspect_node(paths, step, name_override)
            watchdog = replace(inspect_watchdog(environ), is_virtual_machine=is_virtual_machine(environ))
            return StepResult(facts=replace(facts, watchdog=watchdog))
        case node_steps.ProbeLinks() | node_steps.ProbePort():
            return port_probes.run_step(step)
        case node_steps.ExportFiles():
            return StepResult(files=node_files.export_files(paths))
        case node_steps.InstallFiles():
            return StepResult(changed=node_files.install_files(paths, step))
        case node_steps.RevertFiles():
            return StepResult(changed=node_files.revert_files(paths, step))
        case node_steps.RemoveFiles():
            return StepResult(changed=node_files.remove_files(paths))
        case ExportStore() | CompareStores() | MergeStore():
            return restore_steps.run_step(step, paths)
        case node_steps.CheckKey():
            corosync_steps.check_key(paths)
            return StepResult()
        case node_steps.WriteKey():
            return StepResult(changed=corosync_steps.write_key(paths, step.key))
        case node_steps.ActivateKey():
            return StepResult(changed=corosync_steps.activate_key(paths, step.key_digest))
        case node_steps.CheckQuorumServer():
            corosync_steps.check_quorum_server(paths, step)
            return StepResult()
        case node_steps.InstallQuorumCertificates():
            corosync_steps.install_quorum_certificates(paths, step.files)
            return StepResult(changed=True)
        case node_steps.InstallAlerts() | node_steps.ExportServerFiles() | node_steps.InstallServerFiles():
            return _run_file_step(step, paths)
        case InspectPostgresql() | CheckPostgresqlTarget() | ReleasePostgresql():
            return postgresql_steps.run_step(step, paths.state_dir)
        case ReplaceData():
            return replacement_step.run_step(step)
        case InspectMirrorDisk() | CreateMirror() | RemoveMirror():
            return drbd_steps.run_step(step)
        case InspectTakeover() | InspectPacemaker() | RunTakeoverStage() | EditPacemaker():
            return takeover_steps.run_step(step, paths, name_override)
        case node_steps.AskDaemon():
            return StepResult(answer=_ask_daemon(step, paths))
        case node_steps.StopAllMembers():
            _stop_all_members(paths)
            return StepResult(changed=True)
        case _:
            assert_never(step)


def _run_file_step(
    step: node_steps.InstallAlerts | node_steps.ExportServerFiles | node_steps.InstallServerFiles,
    paths: NodePaths,
) -> StepResult:
    if isinstance(step, node_steps.InstallAlerts):
        return StepResult(changed=alert_step.install_alerts(paths, step))
    return server_files.run_step(step, paths)


def _refuse_unstored_changes(step: NodeStep, prefix: str) -> None:
    """On a diskless node, refuse the first step of a command whose files no boot server stores."""
    if isinstance(step, InspectPostgresql | CheckPostgresqlTarget):
        remedy = "put them into the overlay on the boot server, and use: standfast service create"
        refuse_if_diskless(prefix, "the settings of PostgreSQL", remedy)
    elif isinstance(step, node_steps.InstallServerFiles):
        remedy = "put them into the overlay on the boot server, and run there: standfast boot apply"
        refuse_if_diskless(prefix, "the copied files", remedy)
    elif isinstance(step, InspectMirrorDisk):
        remedy = "write it into the overlay on the boot server, and run there: standfast boot apply"
        refuse_if_diskless(prefix, "the mirror's file in /etc/drbd.d", remedy)


def _stop_all_members(paths: NodePaths) -> None:
    answer = call_daemon(paths.control_socket, StopCluster())
    if isinstance(answer, Failure) and answer.code == "stop-incomplete":
        raise RefusedError(answer.text, code="stop-incomplete")
    if not isinstance(answer, Acknowledged):
        raise RefusedError(describe_call_failure(answer), code="request-failed")


def _ask_daemon(step: node_steps.AskDaemon, paths: NodePaths) -> node_steps.RelayedAnswer:
    answer = send_daemon_request(step.call, socket_path=str(paths.control_socket), timeout_s=step.timeout_s)
    if not isinstance(answer, node_steps.RelayedAnswer):
        raise RefusedError(describe_call_failure(answer), code="request-failed")
    return answer
