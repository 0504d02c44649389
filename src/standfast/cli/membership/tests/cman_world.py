"""The little world of cman_tool: a daemon that answers as the test says, a clock, and a cluster.conf."""

import io
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from standfast.cli.rhcs.cman_daemon_call import DaemonClient
from standfast.cli.rhcs.cman_tool import main
from standfast.cli.tests.daemon_double import STATUS
from standfast.errors import UnreachableError
from standfast.wire.control.protocol import Answer, Call, Failure, decode_call, encode_answer

GONE = UnreachableError("/run/standfast/control.sock: the daemon is not running", code="daemon-down")
DIED = UnreachableError("/run/standfast/control.sock: the daemon went away", code="daemon-died")
LATE = UnreachableError("/run/standfast/control.sock: the daemon did not answer", code="daemon-timeout")
FORBIDDEN = UnreachableError("/run/standfast/control.sock: Permission denied", code="daemon-denied")
DENIED = Failure(code="permission-denied", text="only root may do this")
BUSY = Failure(code="node-busy", text="rgmanager: 2 services")
BLOCKED = replace(STATUS, quorate=False)

CONF = """<cluster name="VMCluster" config_version="%s"><clusternodes>
<clusternode name="vapp1" nodeid="1"><fence><method name="m"><device name="d"/></method></fence></clusternode>
<clusternode name="vapp2" nodeid="2"><fence><method name="m"><device name="d"/></method></fence></clusternode>
</clusternodes><fencedevices><fencedevice name="d" agent="fence_lab"/></fencedevices><cman two_node="1"/></cluster>
"""

Script = Callable[[Call], list[Answer | UnreachableError]]


class World:
    """One run of cman_tool: the calls it made, what it printed, and a clock that its pauses move."""

    def __init__(self, script: Script, conf: str = "/nowhere/cluster.conf") -> None:
        self.calls: list[Call] = []
        self.now_s = 100.0
        self.programs: list[tuple[str, ...]] = []
        self.failure = ""  # of a start or a stop
        self.out, self.err = io.StringIO(), io.StringIO()
        self._script = script
        self._conf = conf

    def run(self, *argv: str) -> int:
        daemon = DaemonClient(
            self._send, clock=lambda: self.now_s, pause=self._pause, run=self._run, begin=self._begin
        )
        return main(argv, daemon, self.out, self.err, conf=self._conf)

    @property
    def said(self) -> tuple[str, str]:
        """What was printed on standard output and standard error."""
        return self.out.getvalue(), self.err.getvalue()

    def _send(self, line: bytes, _timeout_s: float | None) -> Iterator[bytes]:
        call = decode_call(line)
        self.calls.append(call)
        for answer in self._script(call):
            if isinstance(answer, UnreachableError):
                raise answer
            yield encode_answer(answer).rstrip(b"\n")

    def _pause(self, length_s: float) -> None:
        self.now_s += length_s

    def _run(self, word: str, arguments: Sequence[str]) -> str:
        self.programs.append((word, *arguments))
        return self.failure

    def _begin(self, word: str, arguments: Sequence[str]) -> None:
        self.programs.append(("begin", word, *arguments))


def always(*answers: Answer | UnreachableError) -> Script:
    """Whatever is asked, these answers."""
    return lambda _call: list(answers)


def in_turn(*rounds: Answer | UnreachableError) -> Script:
    """One answer for each call; the last one again and again."""
    left = list(rounds)
    return lambda _call: [left.pop(0) if len(left) > 1 else left[0]]
