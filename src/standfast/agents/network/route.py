"""The route resource: one route that exists only where its service runs, such as the source address of what it sends.

The node's own route to the same destination stays in the table, behind this one.

Source: ip-route(8).
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.programs import run_checked, run_program
from standfast.this_machine.own_configuration import build_route_arguments, locate_route_marker, set_marker
from standfast.wire.paths import PREFIX_VARIABLE

PACKAGE = "iproute2"
RETURN_S = 10.0  # how long a network that is restarted may take to reach the gateway again
_PAUSE_S = 0.1
# What `ip route show` reports for a device, table or address family with which no such route can exist.
_IMPOSSIBLE = (
    "Cannot find device",
    "table does not exist",
    "table id value is invalid",
    "is expected rather than",
)


def _describe_route(env: Mapping[str, str]) -> str:
    destination, _, table, *options = build_route_arguments(contract.parameters(env))[1]
    return " ".join(("route to", destination, *(() if table == "main" else ("table", table)), *options))


def _locate_marker(env: Mapping[str, str]) -> Path:
    return locate_route_marker(
        build_route_arguments(contract.parameters(env))[1], env.get(PREFIX_VARIABLE, "")
    )


def _run_ip_route(env: Mapping[str, str], *command: str) -> str:
    family, words = build_route_arguments(contract.parameters(env))
    return run_checked(("ip", family, "route", *command, *words), package=PACKAGE)


def _has_route(env: Mapping[str, str]) -> bool:
    """Return whether the route exists and leads where it should."""
    try:
        return bool(_run_ip_route(env, "show", "exact").strip())
    except contract.OperationError as failure:
        if any(words in str(failure) for words in _IMPOSSIBLE):
            return False
        raise


def _apply_recorded_metric(env: Mapping[str, str]) -> Mapping[str, str]:
    """Return the environment with the metric that the start has chosen, or `env` itself if none is recorded."""
    with suppress(OSError, ValueError):
        return {**env, "OCF_RESKEY_metric": str(int(_locate_marker(env).read_text()))}
    return env


def _choose_ipv6_metric(env: Mapping[str, str]) -> int:
    """Return the configured metric, or the next lower unused one. IPv6 would use routes of one metric in turn."""
    destination_and_table = build_route_arguments(contract.parameters(env))[1][:3]
    listing = run_program(("ip", "-6", "route", "show", "exact", *destination_and_table), package=PACKAGE)
    used = set(map(int, re.findall(r" metric (\d+)", listing.stdout)))
    for metric in range(contract.read_integer_parameter(env, "metric") or 1, 0, -1):
        if metric not in used:
            return metric
    raise contract.OperationError(
        contract.Exit.GENERIC,
        f"another route to {destination_and_table[0]} has the metric 1; give that route a higher metric",
    )


def _remove_recorded_ipv6_route(env: Mapping[str, str]) -> bool:
    """Remove the route that the start has added, and return whether it existed.

    The source is ignored, because an IPv6 route outlives its source address.
    """
    recorded = _apply_recorded_metric(env)
    without_source = {**recorded, "OCF_RESKEY_source": ""}
    without_source["OCF_RESKEY_destination"] = build_route_arguments(contract.parameters(env))[1][0]
    if recorded is env or not _has_route(without_source):
        return False
    _run_ip_route(without_source, "del")
    return True


def _start(env: Mapping[str, str], out: TextIO) -> None:
    if _has_route(_apply_recorded_metric(env)):
        return
    if build_route_arguments(contract.parameters(env))[0] == "-4":
        _run_ip_route(env, "prepend")
        set_marker(_locate_marker(env))
    else:
        _remove_recorded_ipv6_route(env)
        metric = str(_choose_ipv6_metric(env))
        with suppress(OSError):
            contract.write_file_atomically(_locate_marker(env), metric.encode())
        _run_ip_route({**env, "OCF_RESKEY_metric": metric}, "add")
    contract.log_line(out, f"{_describe_route(env)} added")


def _recover(env: Mapping[str, str], out: TextIO) -> None:
    """Restore a route that a network restart removed, retrying until its gateway is reachable."""
    contract.retry_generic_errors(
        lambda: _start(env, out), min(RETURN_S, contract.time_left_s(env) / 2), _PAUSE_S
    )


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    marker = _locate_marker(env)
    if _remove_recorded_ipv6_route(env):
        contract.report_removed_by_stop(env, out, f"{_describe_route(env)} removed")
    elif _has_route(_apply_recorded_metric(env)):
        if contract.is_precautionary_stop(env) and not marker.exists():
            contract.fail_precautionary_stop(f"the {_describe_route(env)} was not added by the cluster")
        _run_ip_route(env, "del")
        contract.report_removed_by_stop(env, out, f"{_describe_route(env)} removed")
    with suppress(OSError):
        marker.unlink()


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    if not _has_route(_apply_recorded_metric(env)):
        raise contract.OperationError(contract.Exit.NOT_RUNNING, f"there is no {_describe_route(env)}")


main = contract.build_agent_entry_point("route", _start, _stop, _status, recover=_recover)


if __name__ == "__main__":
    contract.run(main)
