"""Issues and ends the permit that a guarded unit needs in order to start. See standfast.linux.unit_guard.

The daemon issues the permits of the services that it runs. An agent does so too, because it may run without a daemon,
or restart one resource of a running service.
"""

from collections.abc import Mapping

from standfast.agents.contract import Exit, OperationError
from standfast.linux.systemd import RUNTIME_UNIT_DIR
from standfast.linux.unit_guard import Mark, clear_mark, set_mark
from standfast.wire.paths import PREFIX_VARIABLE


def permit_unit(env: Mapping[str, str], unit: str | None) -> None:
    """Let the unit start on this node. Raises OperationError."""
    if unit is None or env.get(PREFIX_VARIABLE) or not RUNTIME_UNIT_DIR.is_dir():
        return
    try:
        set_mark(unit, Mark.STARTED)
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot create {error.filename}: {error.strerror}") from None


def revoke_permit(env: Mapping[str, str], unit: str | None) -> None:
    """Keep the unit from starting on this node. If it is running, it continues."""
    if unit is not None and not env.get(PREFIX_VARIABLE):
        clear_mark(unit, Mark.STARTED)
