"""Applies a lowered limit such as max_connections when a copy is promoted.

Every copy starts as a standby, which refuses a limit below the last primary's. Only a start as the primary lowers it.
Source: the PostgreSQL documentation, "Hot Standby", "Administrator's Overview".
"""

from typing import TextIO

from standfast.agents.contract import Exit, OperationError, time_left_s, warn
from standfast.agents.postgresql import config_snapshots as snapshots
from standfast.agents.postgresql import processes, settings
from standfast.agents.postgresql.file_settings import read_settings
from standfast.agents.postgresql.instance import Instance
from standfast.linux.waiting import wait_until

WAL_SENDERS_MIN = 5  # the copies need them to replicate and to query each other


def apply_lowered_limits(instance: Instance, out: TextIO) -> None:
    """Restart a server that has just been promoted, if it runs with higher limits than its files set.

    It keeps its synchronous setting. Files that have changed since the start are not risked during a promotion.
    """
    kept = settings.list_kept_capacities(instance)
    if not kept or instance.find_postmaster() is None or instance.is_standby() or _has_new_files(instance):
        return
    needed = _select_needed(instance, kept)
    if needed == kept:
        return
    try:
        _restart_primary(instance, out, needed)
    except OperationError as error:
        warn(out, f"PostgreSQL keeps {', '.join(kept)}, because it does not start with less: {error}")
        _restart_primary(instance, out, kept)


def list_needed_limits(instance: Instance) -> list[str]:
    """Return NAME=VALUE for the limits that a stopped primary must keep although its files lower them."""
    configured = read_settings(instance, settings.START_SETTINGS)
    return _select_needed(instance, settings.list_lowered_capacities(instance, configured))


def launch_primary(instance: Instance, out: TextIO, overrides: list[str]) -> None:
    """Start a stopped primary, and wait until it accepts connections."""
    processes.launch_server(instance, out, overrides)
    wait_until(
        lambda: (server := instance.find_postmaster()) is None or server.status == "ready",
        time_left_s(instance.env),
        processes.POLL_S,
    )
    if instance.find_postmaster() is None:
        raise OperationError(Exit.GENERIC, "PostgreSQL exited during its recovery")


def _select_needed(instance: Instance, kept: list[str]) -> list[str]:
    configured = read_settings(instance, settings.START_SETTINGS)
    has_too_few = int(configured["max_wal_senders"]) < WAL_SENDERS_MIN
    return [setting for setting in kept if has_too_few and setting.startswith("max_wal_senders=")]


def _has_new_files(instance: Instance) -> bool:
    return bool(
        snapshots.check_settings(instance)
        or snapshots.list_unvalidated_access_files(instance)
        or snapshots.read_snapshot(instance, snapshots.VALID)
        != snapshots.read_snapshot(instance, snapshots.STARTED)
    )


def _restart_primary(instance: Instance, out: TextIO, overrides: list[str]) -> None:
    processes.stop_server(instance, out, time_left_s(instance.env) / 2)
    launch_primary(instance, out, overrides)
