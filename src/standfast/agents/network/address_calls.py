"""The resources that one run of the ip agent handles: the one that it was called for, and its companions.

wire/address_batch.py has the protocol.
"""

import io
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TextIO

from standfast.agents import contract
from standfast.agents.network.interfaces import VirtualIpConfig, parse_address
from standfast.conf.syntax.values import parse_zone
from standfast.this_machine.parameter_rules import find_invalid_values
from standfast.wire import address_batch
from standfast.wire.agent_calls import PRECAUTION_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE


class AddressCall:
    """The operation on one ip resource. `error` is set once it has failed."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self.env = env
        self.root_prefix = env.get(PREFIX_VARIABLE, "")
        self.out = io.StringIO()
        self.error: contract.OperationError | None = None
        self.address, prefix = parse_address(contract.parameter(env, "address"))
        self.wanted = VirtualIpConfig(
            address=self.address,
            prefix=prefix,
            interface=parse_zone(contract.parameter(env, "address"))
            or contract.parameter(env, "prefer_interface")
            or None,
            monitors_link=not contract.is_false_value(contract.parameter(env, "monitor_link")),
        )

    @contextmanager
    def record_error(self) -> Iterator[None]:
        """Keep an OperationError of the block as this resource's own, so that the others can continue."""
        try:
            yield
        except contract.OperationError as error:
            self.error = error


def read_companions(env: Mapping[str, str]) -> list[AddressCall]:
    """Return the companions on standard input, up to the first with an invalid parameter, which needs its own call."""
    if not env.get(address_batch.COMPANIONS_VARIABLE):
        return []
    common = {
        name: value
        for name, value in env.items()
        if not name.startswith("OCF_") and name != PRECAUTION_VARIABLE
    }
    companions = []
    for variables in address_batch.decode_companions(sys.stdin.read()):
        if find_invalid_values("ip", contract.parameters(variables)):
            break
        companions.append(AddressCall(common | variables))
    return companions


def report_begun(calls: Sequence[AddressCall], out: TextIO) -> None:
    """Tell the daemon that these addresses are about to be added, so that it stops them even if the agent is killed."""
    if len(calls) > 1:
        contract.log_line(out, address_batch.format_report(address_batch.CompanionsBegun(len(calls) - 1)))


def report_results(calls: Sequence[AddressCall], out: TextIO) -> None:
    """Report the results of the companions, and then that of the first resource. Raises its OperationError."""
    first, *companions = calls
    for position, call in enumerate(companions):
        exit_code = contract.report_failure(call.env, call.out, call.error) if call.error else 0
        result = address_batch.CompanionResult(position, int(exit_code), call.out.getvalue())
        contract.log_line(out, address_batch.format_report(result))
    for line in first.out.getvalue().splitlines():
        contract.log_line(out, line)
    if first.error:
        raise first.error
