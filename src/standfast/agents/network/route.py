"""The route resource: one route that exists only where its service runs, such as the source address of what it sends.

Source: ip-route(8).
"""

import time
from collections.abc import Mapping
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    accept_parameters,
    parameter,
    perform,
    required,
    run,
    say,
    time_left_s,
    whole_number,
)
from standfast.agents.programs import must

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


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the route resource and return its exit code."""
    return perform("route", _OPERATIONS, operation, env, out)


def _destination(env: Mapping[str, str]) -> IPv4Network | IPv6Network:
    text = required(env, "destination", "192.168.7.0/24")
    if text == "default":
        gateway = parameter(env, "gateway") or parameter(env, "source")
        return ip_network("::/0" if ":" in gateway else "0.0.0.0/0")
    return ip_network(text)


def _way(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the words of ip-route(8) that say where the route leads."""
    words: list[str] = []
    for name, word in (("gateway", "via"), ("source", "src")):
        if text := parameter(env, name):
            words += [word, str(ip_address(text))]
    if device := parameter(env, "device"):
        words += ["dev", device]
    return tuple(words)


def _key(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the words by which the kernel tells this route from others."""
    table = parameter(env, "table") or "main"
    metric = whole_number(env, "metric")
    return (str(_destination(env)), "table", table, *(("metric", str(metric)) if metric else ()))


def _ip(env: Mapping[str, str], *words: str) -> str:
    return must(("ip", f"-{_destination(env).version}", "route", *words), package=PACKAGE)


def _is_there(env: Mapping[str, str]) -> bool:
    """Tell whether the route exists and leads where it should."""
    try:
        return bool(_ip(env, "show", "exact", *_key(env), *_way(env)).strip())
    except OperationError as failure:
        if any(words in str(failure) for words in _IMPOSSIBLE):
            return False
        raise


def _start(env: Mapping[str, str], out: TextIO) -> None:
    if not _is_there(env):
        # IPv4 keeps the node's own route behind this one; IPv6 would use both in turn.
        how = "prepend" if _destination(env).version == 4 else "replace"
        _ip(env, how, *_key(env), *_way(env))
        say(out, f"{_destination(env)} is reached {' '.join(_way(env))}")


def _recover(env: Mapping[str, str], out: TextIO) -> None:
    """Put back a route that went with the node's addresses, as at a restart of the network; the rest of the service runs on.

    It is possible as soon as the gateway can be reached again.
    """
    give_up = time.monotonic() + min(RETURN_S, time_left_s(env) / 2)
    while True:
        try:
            _start(env, out)
            return
        except OperationError as failure:
            if failure.status is not Exit.GENERIC or time.monotonic() > give_up:
                raise
            time.sleep(_PAUSE_S)


def _stop(env: Mapping[str, str], _out: TextIO) -> None:
    if _is_there(env):
        _ip(env, "del", *_key(env), *_way(env))


def _status(env: Mapping[str, str], _out: TextIO) -> None:
    if not _is_there(env):
        raise OperationError(
            Exit.NOT_RUNNING, f"there is no route to {_destination(env)} {' '.join(_way(env))}"
        )


_OPERATIONS = {
    "start": _start,
    "stop": _stop,
    "recover": _recover,
    "status": _status,
    "monitor": _status,
    "validate-all": accept_parameters,
}


if __name__ == "__main__":
    run(main)
