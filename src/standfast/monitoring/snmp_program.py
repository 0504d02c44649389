"""standfast snmp: answers snmpd's requests about the cluster on standard input and output.

Source: snmpd.conf(5), pass_persist.
"""

import io
import re
import sys
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from typing import BinaryIO

from standfast.command_line.declaration import Command, Invocation
from standfast.command_line.dispatch import run_program
from standfast.decoding import collapse_to_line
from standfast.monitoring.daemon_poll import poll_daemon
from standfast.monitoring.snmp_objects import Oid, Value, build_mib_objects
from standfast.operations.daemon_client import make_daemon_client

PROGRAM = "standfast snmp"


LINE_BYTES_MAX = 4096  # a longer request line terminates the program
VALUE_BYTES_MAX = 1000  # longer values are truncated: snmpd would read the excess as the next response
FRESH_S = 5.0  # how long a poll is cached, so that a walk is consistent
_OID = re.compile(rb"\.?[0-9]{1,10}(\.[0-9]{1,10})*")


class MibTree:
    """The MIB objects from the most recent poll."""

    def __init__(self, look: Callable[[], Mapping[Oid, Value]]) -> None:
        self._look = look
        self._objects: Mapping[Oid, Value] = {}
        self._order: list[Oid] = []
        self._fresh_until_s = 0.0

    def answer(self, asked: Oid, command: bytes) -> str:
        """Return the lines for `get` or `getnext`."""
        if time.monotonic() >= self._fresh_until_s:
            self._objects = self._look()
            self._order = sorted(self._objects)
            self._fresh_until_s = time.monotonic() + FRESH_S
        after = bisect_right(self._order, asked)
        oid = asked if command == b"get" else next(iter(self._order[after : after + 1]), ())
        if oid not in self._objects:
            return "NONE\n"
        return f".{'.'.join(map(str, oid))}\n{_format_typed_value(self._objects[oid])}\n"


def answer_requests(questions: BinaryIO, tree: MibTree) -> Iterator[str]:
    """Yield the response to each request until snmpd closes the input or sends an empty line."""

    def line() -> bytes:
        text = questions.readline(LINE_BYTES_MAX)
        return text.strip() if text.endswith(b"\n") else b""

    while command := line().lower():
        if command == b"ping":
            yield "PONG\n"
        elif command == b"set":
            line(), line()
            yield "not-writable\n"
        elif command in {b"get", b"getnext"} and _OID.fullmatch(asked := line()):
            yield tree.answer(tuple(map(int, asked.strip(b".").split(b"."))), command)
        else:
            yield "NONE\n"


def _format_typed_value(value: Value) -> str:
    if isinstance(value, int):
        return f"integer\n{min(value, 2**31 - 1)}"
    data = collapse_to_line(value, VALUE_BYTES_MAX + 1).encode()
    if len(data) > VALUE_BYTES_MAX:
        data = data[: VALUE_BYTES_MAX - 3] + b"..."
    return f"string\n{data.decode(errors='ignore')}"


@Command(
    PROGRAM,
    description="Implements REDHAT-CLUSTER-MIB; see docs/operate/monitoring.md. Add this line to snmpd.conf:\n\n"
    "    pass_persist .1.3.6.1.4.1.2312.8 /usr/bin/standfast snmp",
    extra_argument_hint="use pass_persist, not pass, in snmpd.conf",
    getopt=True,
    usage_status=2,
)
def main(args: Invocation) -> int:
    """Answer requests until snmpd closes standard input."""
    ask = make_daemon_client(args.environ)
    questions = io.BytesIO() if sys.stdin is None else sys.stdin.buffer
    for answer in answer_requests(questions, MibTree(lambda: build_mib_objects(poll_daemon(ask)))):
        args.out.write(answer)
        args.out.flush()
    return 0


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
