"""standfast storage-service: the command behind `service clvmd|gfs|gfs2 start|stop`."""

import os
import sys
from pathlib import Path
from typing import TextIO

from standfast.agents.cluster_members import read_members
from standfast.agents.contract import OperationError
from standfast.agents.dlm.worker import UNIT_LAYERS, apply_plan
from standfast.agents.storage.shared_volumes import list_volumes_in_use
from standfast.command_line.declaration import Argument, Command, Invocation, UsageError
from standfast.command_line.dispatch import run_program
from standfast.conf.model import StorageFeature
from standfast.decoding import UnreadableError
from standfast.linux.dlm import DLM_CONTROLD, is_managed
from standfast.linux.programs import run_attached
from standfast.linux.waiting import wait_until
from standfast.this_machine.dlm_state import CLVMD, DlmFiles
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "standfast storage-service"
START_S_MAX = 120.0
POLL_S = 0.2


@Command(
    PROGRAM,
    Argument("<service>", "clvmd, gfs or gfs2"),
    Argument("<action>", "start or stop"),
    description="A start first enables the feature for the whole cluster, if necessary. A stop affects only this node.",
    exit_status="0 on success, 1 on failure, 2 for a usage error.",
)
def main(args: Invocation) -> int:
    """Start or stop shared LVM or the GFS2 mounts on this node."""
    if args.service not in UNIT_LAYERS or args.action not in {"start", "stop"}:
        raise UsageError("expected clvmd, gfs or gfs2, followed by start or stop")
    files, layer = DlmFiles(args.environ.get(PREFIX_VARIABLE, "")), UNIT_LAYERS[args.service]
    try:
        error = _start(files, layer, args.out) if args.action == "start" else _stop(files, layer, args.out)
    except (OperationError, OSError, UnreadableError) as failure:
        error = str(failure)
    if error:
        args.err.write(f"cannot {args.action} {args.service}: {error}\n")
    return 1 if error else 0


def _is_planned(files: DlmFiles, layer: str) -> bool:
    plan = files.read_plan()
    return plan.dlm is not None and plan.is_active and (plan.dlm.lvm or layer != CLVMD)


def _start(files: DlmFiles, layer: str, out: TextIO) -> str:
    if not read_members(os.environ).quorate:
        return "this node is not in a quorate cluster; run on each node: service cman start"
    if not _is_planned(files, layer):
        feature = StorageFeature.LVM if layer == CLVMD else StorageFeature.DLM
        command = (Path(sys.executable).with_name("standfast"), "storage", "enable", "--yes", feature)
        is_refused = run_attached(command, has_input=False) != 0
        # A refusal may only mean that another node is making the same change.
        if not wait_until(lambda: _is_planned(files, layer), START_S_MAX / (12 if is_refused else 1), POLL_S):
            return (
                f"{feature} could not be enabled"
                if is_refused
                else "fencing is pending; see: standfast status"
            )
    # Only the daemon may start dlm_controld, after it has told the cluster.
    wait_until(files.error.exists, START_S_MAX, POLL_S)
    if not is_managed(DLM_CONTROLD):
        return files.read_error() or "dlm_controld is not running; see: standfast storage status"
    files.locate_stop_marker(layer).unlink(missing_ok=True)
    return _apply_layer(files, layer, out)


def _stop(files: DlmFiles, layer: str, out: TextIO) -> str:
    if not _is_planned(files, layer) or not is_managed(DLM_CONTROLD):
        return ""
    if layer == CLVMD and (used := list_volumes_in_use(files.read_plan().service_volumes)):
        return f"volumes are in use: {', '.join(used)}; first move their services, and run: service gfs2 stop"
    files.locate_stop_marker(layer).touch()
    if error := _apply_layer(files, layer, out):
        files.locate_stop_marker(layer).unlink()
    return error


def _apply_layer(files: DlmFiles, layer: str, out: TextIO) -> str:
    errors = apply_plan(files, out)
    return errors.get("") or errors.get(layer, "")


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
