"""Changes many addresses of this node with one run of `ip` or `ss`.

A failure is not reported: the caller reads the addresses again, and repeats what is missing with the functions of
iproute.py, which give the reason. Source: ip(8), "-batch"; ss(8), "EXPRESSION".
"""

import re
from collections.abc import Sequence

from standfast.agents.contract import PROGRAM_PATH
from standfast.agents.network.interfaces import Address, Interface
from standfast.agents.network.iproute import IP_RUN_S_MAX, SS_RUN_S_MAX
from standfast.linux.programs import try_program

Assignment = tuple[Interface, Address, int]
"""An interface, an address and the length of its prefix."""

_PLAIN_NAME = re.compile(r"[\w.@-]+", re.ASCII)  # a batch gives a meaning to "#", quotes and backslashes


def try_adding_addresses(assignments: Sequence[Assignment], options: Sequence[Sequence[str]]) -> None:
    """Add the addresses in order, each with its options, up to the first failure."""
    _run_batch(
        assignments,
        [
            " ".join((f"address add {address}/{prefix} dev {interface.name}", *words))
            for (interface, address, prefix), words in zip(assignments, options, strict=True)
        ],
    )


def try_removing_addresses(assignments: Sequence[Assignment]) -> None:
    """Remove the addresses in order, up to the first failure.

    The first IPv4 address of a subnet with several is left to `remove_address`, which keeps the others.
    """
    subnets: dict[tuple[int, object], list[str]] = {}
    for interface in {interface.index: interface for interface, _, _ in assignments}.values():
        for found in interface.addresses:
            if found.family == "inet":
                subnets.setdefault((interface.index, found.subnet), []).append(found.local)
    primaries = {(index, members[0]) for (index, _), members in subnets.items() if len(members) > 1}
    _run_batch(
        assignments,
        [
            f"address del {address}/{prefix} dev {interface.name}"
            for interface, address, prefix in assignments
            if (interface.index, str(address)) not in primaries
        ],
    )


def try_destroying_sockets(addresses: Sequence[Address]) -> None:
    """Reset the TCP connections of local addresses. The kernel needs CONFIG_INET_DIAG_DESTROY for that."""
    if not addresses:  # without a condition, ss would reset every connection of the node
        return
    sources = (f"src {address}" if address.version == 4 else f"src [{address}]" for address in addresses)
    words = ("ss", "-KHtn", "state", "connected", *" or ".join(sources).split())
    try_program(words, timeout_s=SS_RUN_S_MAX, env={"PATH": PROGRAM_PATH})


def _run_batch(assignments: Sequence[Assignment], commands: Sequence[str]) -> None:
    if commands and all(_PLAIN_NAME.fullmatch(interface.name) for interface, _, _ in assignments):
        script = "".join(f"{command}\n" for command in commands).encode()
        try_program(("ip", "-batch", "-"), timeout_s=IP_RUN_S_MAX, env={"PATH": PROGRAM_PATH}, stdin=script)
