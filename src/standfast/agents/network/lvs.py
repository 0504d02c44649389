"""The lvs resource: a virtual server of the kernel's load balancer, IPVS, in front of real servers.

Each check also asks the real servers whether they answer, and sends no new clients to those that do not.
Source: ipvsadm(8).
"""

import socket
from collections.abc import Mapping
from ipaddress import ip_address
from typing import TextIO

from msgspec import Struct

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

PACKAGE = "ipvsadm"
ANSWER_S_MAX = 3.0  # how long a real server may take to accept a connection
WEIGHT_MAX = 65535
SCHEDULERS = ("rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sh", "mh", "sed", "nq", "fo", "ovf")
FORWARDING = {"masquerading": "-m", "gatewaying": "-g", "tunneling": "-i"}

_PROTOCOLS = {"tcp": "-t", "udp": "-u"}
_SERVERS_MAX = 256


class RealServer(Struct, frozen=True):
    """One machine behind the virtual server: where, and how many clients it gets compared with others."""

    host: str
    port: int
    weight: int


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the lvs resource and return its exit code."""
    return perform("lvs", _OPERATIONS, operation, env, out)


def _place(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def parse_server(text: str, port: int) -> RealServer:
    """Read `ADDRESS[:PORT][*WEIGHT]`, an IPv6 address in brackets where a port follows; `port` is the virtual server's."""
    place, _, weight = text.partition("*")
    host, given = place, ""
    if place.startswith("["):
        host, _, given = place[1:].partition("]")
        given = given.removeprefix(":")
    elif place.count(":") == 1:
        host, _, given = place.partition(":")
    try:
        found = RealServer(str(ip_address(host)), int(given or port), int(weight or 1))
    except ValueError:
        found = None
    if found is None or not 0 < found.port < 65536 or not 0 <= found.weight <= WEIGHT_MAX:
        raise OperationError(
            Exit.ARGUMENT, f'real server "{text}" cannot be read; write it as 10.1.4.11:80*2 (port, weight)'
        )
    return found


def _servers(env: Mapping[str, str]) -> tuple[RealServer, ...]:
    port = _port(env)
    texts = required(env, "servers", "10.1.4.11 10.1.4.12").replace(",", " ").split()
    if len(texts) > _SERVERS_MAX:
        raise OperationError(Exit.ARGUMENT, f"{len(texts)} real servers are more than {_SERVERS_MAX}")
    return tuple(parse_server(text, port) for text in texts)


def _port(env: Mapping[str, str]) -> int:
    required(env, "port", "80")
    return whole_number(env, "port", absent=0, highest=65535)


def _virtual(env: Mapping[str, str]) -> tuple[str, str]:
    """Return the words that name the virtual server."""
    text = required(env, "address", "10.1.4.150")
    try:
        host = str(ip_address(text))
    except ValueError:
        raise OperationError(Exit.ARGUMENT, f'address "{text}" is no address') from None
    return _chosen(env, "protocol", "tcp", _PROTOCOLS), _place(host, _port(env))


def _chosen(env: Mapping[str, str], name: str, absent: str, known: Mapping[str, str]) -> str:
    text = parameter(env, name) or absent
    if text not in known:
        raise OperationError(Exit.ARGUMENT, f'{name} "{text}" is not one of: {" ".join(known)}')
    return known[text]


def _settings(env: Mapping[str, str]) -> tuple[str, ...]:
    scheduler = _chosen(env, "scheduler", "wlc", dict(zip(SCHEDULERS, SCHEDULERS, strict=True)))
    persistent = whole_number(env, "persistent", absent=0, highest=2_678_400)
    return ("-s", scheduler, *(("-p", str(persistent)) if persistent else ()))


def _is_there(virtual: tuple[str, str]) -> bool:
    return call(("ipvsadm", "-L", "-n", *virtual), package=PACKAGE).returncode == 0


def _start(env: Mapping[str, str], out: TextIO) -> None:
    virtual, settings, servers = _virtual(env), _settings(env), _servers(env)
    forwarding = _chosen(env, "forwarding", "masquerading", FORWARDING)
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
    forwarding = _chosen(env, "forwarding", "masquerading", FORWARDING)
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
    _virtual(env)
    _settings(env)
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
