"""Where simulated fence devices run: on loopback here, or on a machine that a cluster's nodes reach."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Literal, Protocol

from tests.support.waiting import WaitTimeoutError

CHECKOUT = Path(__file__).parents[2]
WAIT_S_MAX = 60.0

Kind = Literal["tcp", "udp"]


class Program(Protocol):
    """A program that was started."""

    def wait(self, timeout_s: float | None = None) -> int:
        """Return its exit status; raises TimeoutError."""

    def signal(self, number: int) -> None:
        """Send it and its children a signal."""


class Site(Protocol):
    """Where devices run; all of them have this address."""

    address: str

    def port(self, usual: int, kind: Kind) -> int:
        """Return a free port, the device's usual one where that can be."""

    def start(self, arguments: Sequence[str], log: int, environment: Mapping[str, str]) -> Program:
        """Start a program that writes to this descriptor."""

    def ports(self, kind: Kind) -> str:
        """Return /proc/net/udp, or tcp, of this place."""


class Device:
    """A device that can be reached, whether or not it answers."""

    def __init__(self, site: Site, port: int, program: Program) -> None:
        self.address = site.address
        self.port = port
        self._program = program

    def hang(self) -> None:
        """Answer nobody from now on, but stay where it is."""
        self._program.signal(signal.SIGSTOP)

    def go_on(self) -> None:
        """Answer again, those too who asked meanwhile."""
        self._program.signal(signal.SIGCONT)


@contextmanager
def device(
    site: Site, port: int, kind: Kind, arguments: Sequence[str], folder: Path, **environment: str
) -> Iterator[Device]:
    """Run a device's program, which takes this port, for the length of the block; its log is in the folder."""
    log = folder / "log"
    with log.open("wb") as output:
        program = site.start(arguments, output.fileno(), {"PYTHONPATH": str(CHECKOUT), **environment})
    try:
        _wait_for_port(site, port, kind, program, log)
        yield Device(site, port, program)
    finally:
        program.signal(signal.SIGKILL)
        program.wait()


def _wait_for_port(site: Site, port: int, kind: Kind, program: Program, log: Path) -> None:
    """Wait until somebody listens there; fails with what the program said where it ends instead."""
    address = socket.inet_aton(site.address)[::-1].hex().upper()
    deadline = time.monotonic() + WAIT_S_MAX
    while f" {address}:{port:04X} 00000000:0000 " not in site.ports(kind):
        if time.monotonic() >= deadline:
            raise WaitTimeoutError(log.read_text(errors="replace"))
        try:
            program.wait(0.02)
        except TimeoutError:
            continue
        raise AssertionError(log.read_text(errors="replace"))


class Loopback:
    """This machine."""

    address = "127.0.0.1"

    def port(self, usual: int, kind: Kind) -> int:
        """Return a port that nobody has at the moment; others may have devices here, too."""
        with socket.socket(type=socket.SOCK_STREAM if kind == "tcp" else socket.SOCK_DGRAM) as probe:
            probe.bind((self.address, 0))
            return int(probe.getsockname()[1])

    def start(self, arguments: Sequence[str], log: int, environment: Mapping[str, str]) -> Program:
        """Start a program here."""
        return _Local(arguments, log, environment)

    def ports(self, kind: Kind) -> str:
        """Return who listens here."""
        return Path(f"/proc/net/{kind}").read_text()


class NetworkSite:
    """The network namespace of a process, with an address of its own for one device."""

    def __init__(self, pid: int, interface: str, address: str) -> None:
        self.address = address
        self._pid = pid
        self._enter = ("nsenter", f"--target={pid}", "--net")
        subprocess.run((*self._enter, "ip", "address", "add", f"{address}/24", "dev", interface), check=True)

    def port(self, usual: int, kind: Kind) -> int:
        """Return the usual port: nobody else has it at this address."""
        return usual

    def start(self, arguments: Sequence[str], log: int, environment: Mapping[str, str]) -> Program:
        """Start a program there."""
        return _Local((*self._enter, *arguments), log, environment)

    def ports(self, kind: Kind) -> str:
        """Return who listens there."""
        return Path(f"/proc/{self._pid}/net/{kind}").read_text()


class _Local:
    def __init__(self, arguments: Sequence[str], log: int, environment: Mapping[str, str]) -> None:
        self._process = subprocess.Popen(
            arguments,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env={**os.environ, **environment},
            start_new_session=True,
        )

    def wait(self, timeout_s: float | None = None) -> int:
        try:
            return self._process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise TimeoutError from None

    def signal(self, number: int) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, number)
