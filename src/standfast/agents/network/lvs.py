"""The lvs resource: a virtual server of the kernel's load balancer, IPVS, in front of real servers.

Each check also asks the real servers whether they answer, and sends no new clients to those that do not.
Source: ipvsadm(8).
"""

import socket
from collections.abc import Mapping
from ipaddress import ip_address
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    parameter,
    perform,
    required,
    run,
    say,
    whole_number,
)
from standfast.agents.programs import call, must, said
from standfast.resources.real_servers import RealServer, parse_servers

PACKAGE = "ipvsadm"
ANSWER_S_MAX = 3.0  # how long a real server may take to accept a connection
FORWARDING = {"masquerading": "-m", "gatewaying": "-g", "tunneling": "-i"}

_PROTOCOLS = {"tcp": "-t", "udp": "-u"}


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the lvs resource and return its exit code."""
    return perform("lvs", _OPERATIONS, operation, env, out)


def _place(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _servers(env: Mapping[str, str]) -> tuple[RealServer, ...]:
    try:
        return parse_servers(required(env, "servers", "10.1.4.11 10.1.4.12"), whole_number(env, "port"))
    except ValueError as error:  # port 0 cannot be the default for a real server
        raise OperationError(Exit.ARGUMENT, str(error)) from None


def _virtual(env: Mapping[str, str]) -> tuple[str, str]:
    """Return the words that name the virtual server."""
    host = str(ip_address(parameter(env, "address")))
    return _PROTOCOLS[parameter(env, "protocol") or "tcp"], _place(host, whole_number(env, "port"))


def _settings(env: Mapping[str, str]) -> tuple[str, ...]:
    persistent = whole_number(env, "persistent")
    return ("-s", parameter(env, "scheduler") or "wlc", *(("-p", str(persistent)) if persistent else ()))


def _is_there(virtual: tuple[str, str]) -> bool:
    return call(("ipvsadm", "-L", "-n", *virtual), package=PACKAGE).returncode == 0


def _start(env: Mapping[str, str], out: TextIO) -> None:
    virtual, settings, servers = _virtual(env), _settings(env), _servers(env)
    forwarding = FORWARDING[parameter(env, "forwarding") or "masquerading"]
    must(("ipvsadm", "-E" if _is_there(virtual) else "-A", *virtual, *settings), package=PACKAGE)
    for server in servers:
        words = (*virtual, "-r", _place(server.host, server.port), forwarding, "-w", str(server.weight))
        if call(("ipvsadm", "-a", *words), package=PACKAGE).returncode != 0:  # it is there already
            must(("ipvsadm", "-e", *words), package=PACKAGE)
    say(out, f"{virtual[1]} has {len(servers)} real servers")


def _stop(env: Mapping[str, str], _out: TextIO) -> None:
    virtual = _virtual(env)
    if _is_there(virtual):
        must(("ipvsadm", "-D", *virtual), package=PACKAGE)


def _status(env: Mapping[str, str], out: TextIO) -> None:
    virtual, servers = _virtual(env), _servers(env)
    forwarding = FORWARDING[parameter(env, "forwarding") or "masquerading"]
    if not _is_there(virtual):
        raise OperationError(Exit.NOT_RUNNING, f"there is no virtual server {virtual[1]}")
    if virtual[0] != _PROTOCOLS["tcp"]:
        return  # a datagram need not be answered
    from concurrent.futures import ThreadPoolExecutor  # only here: it brings logging, which slows every fork

    with ThreadPoolExecutor(min(len(servers), 16)) as pool:
        answers = tuple(pool.map(_answers, servers))
    for server, answered in zip(servers, answers, strict=True):
        weight = server.weight if answered else 0
        words = ("-r", _place(server.host, server.port), forwarding, "-w", str(weight))
        changed = call(("ipvsadm", "-e", *virtual, *words), package=PACKAGE)
        if changed.returncode != 0:
            raise OperationError(
                Exit.GENERIC, f"{server.host} is missing behind {virtual[1]}: {said(changed)}"
            )
        if not answered:
            say(out, f"{_place(server.host, server.port)} does not answer, and gets no new clients")
    # That no real server answers is no reason to move the balancer: another node would not reach them either.


def _answers(server: RealServer) -> bool:
    try:
        socket.create_connection((server.host, server.port), ANSWER_S_MAX).close()
    except OSError:
        return False
    return True


def _validate(env: Mapping[str, str], _out: TextIO) -> None:
    _servers(env)


_OPERATIONS = {
    "start": _start,
    "stop": _stop,
    "status": _status,
    "monitor": _status,
    "validate-all": _validate,
}


if __name__ == "__main__":
    run(main)
