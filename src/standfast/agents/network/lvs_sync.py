"""The lvs-sync resource: the kernel threads that copy IPVS connections to the other nodes.

Every node runs both the sender and the receiver, so nothing has to change when a load balancer moves.
Source: ipvsadm(8); ipvs-sysctl in the kernel's documentation.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.network.lvs_table import run_ipvsadm

REFRESH_S = 10

_ROLES = ("master", "backup")
_SETTINGS = Path("/proc/sys/net/ipv4/vs")


def _read_settings(env: Mapping[str, str]) -> tuple[str, str]:
    return contract.parameter(env, "interface"), str(contract.read_integer_parameter(env, "sync_id") or 1)


def _list_daemons() -> dict[str, tuple[str, str]]:
    """Return the interface and ID of the running daemons, by role."""
    found = re.findall(r"(\w+) sync daemon \(mcast=([^,]+), syncid=(\d+)", run_ipvsadm("-L", "--daemon"))
    return {role: (interface, number) for role, interface, number in found}


def _start(env: Mapping[str, str], out: TextIO) -> None:
    (interface, number), running = _read_settings(env), _list_daemons()
    for role in _ROLES:
        if role not in running:
            run_ipvsadm("--start-daemon", role, "--mcast-interface", interface, "--syncid", number)
        elif running[role] != (interface, number):
            raise contract.OperationError(
                contract.Exit.GENERIC,
                f"another {role} daemon runs on {running[role][0]}; stop it with: ipvsadm --stop-daemon {role}",
            )
    _enable_timed_refresh(out)


def _enable_timed_refresh(out: TextIO) -> None:
    """Replace the kernel's default of a message per 50 packets, with which the other nodes miss quiet connections."""
    threshold, period = _SETTINGS / "sync_threshold", _SETTINGS / "sync_refresh_period"
    try:
        if (threshold.read_text().split(), period.read_text().strip()) == (["3", "50"], "0"):
            period.write_text(str(REFRESH_S))
            threshold.write_text("0 0")
    except OSError as error:
        contract.warn(out, f"quiet connections are not synchronized: {error.filename}: {error.strerror}")


def _stop(env: Mapping[str, str], _out: TextIO) -> None:
    for role, settings in _list_daemons().items():
        if settings == _read_settings(env):
            run_ipvsadm("--stop-daemon", role)


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    running = _list_daemons()
    for role in _ROLES:
        if running.get(role) != _read_settings(env):
            raise contract.OperationError(
                contract.Exit.NOT_RUNNING, f"the {role} daemon of IPVS is not running"
            )


main = contract.build_agent_entry_point("lvs-sync", _start, _stop, _status)


if __name__ == "__main__":
    contract.run(main)
