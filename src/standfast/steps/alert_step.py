"""The node step that installs alerts.toml and controls the service that reads it."""

from pathlib import Path

from standfast.conf.toml_reader import TomlError, decode_file_text
from standfast.errors import RefusedError
from standfast.linux.diskless_node import is_from_boot_server, refuse_if_diskless
from standfast.linux.file_replacement import remove_file, replace_file_durably
from standfast.linux.files import read_file
from standfast.node.files.node_paths import NodePaths
from standfast.steps.node_files import ALERTS_UNIT, find_unit_manager, record_origin
from standfast.wire.steps.node_steps import ALERTS_FILE, InstallAlerts

_LOADED_COPY = Path("/run/credentials", ALERTS_UNIT, "alerts.toml")


def install_alerts(paths: NodePaths, step: InstallAlerts) -> bool:
    """Return whether the file or the service had to change. Raises StandfastError and OSError."""
    path, manager = Path(paths.prefix or "/", ALERTS_FILE), find_unit_manager(paths)
    current = _read_text(path)
    if step.replaces is not None and current not in ("", step.replaces, step.text):
        raise RefusedError(
            f'its {path} differs; run "standfast alert sync" on the node with the correct file',
            code="step-failed",
        )
    changed = current != step.text
    if changed and is_from_boot_server(paths.prefix, ALERTS_FILE):
        remedy = "edit it in the overlay on the boot server, and run there: standfast boot apply"
        refuse_if_diskless(paths.prefix, f"a change of {path}", remedy)
    if manager is not None:
        changed |= manager.is_enabled(ALERTS_UNIT) != bool(step.text) or _read_text(_LOADED_COPY) != step.text
    if step.dry_run or not changed:
        return changed
    if not (step.text and path.exists()):
        record_origin(paths, path, is_created=bool(step.text))
    if step.text:
        replace_file_durably(path, step.text.encode(), mode=0o600)
    else:
        remove_file(path)
    if manager is not None:
        (manager.enable if step.text else manager.disable)(ALERTS_UNIT)
        manager.stop(ALERTS_UNIT)
        if step.text:
            manager.start(ALERTS_UNIT)
    return True


def _read_text(path: Path) -> str | None:
    """Return a file's text: "" if it is missing, and None if it cannot be decoded."""
    try:
        return decode_file_text(read_file(path)) if path.exists() else ""
    except TomlError:
        return None
