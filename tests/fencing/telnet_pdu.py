"""A power switch of APC with the command line of its firmware 5, over telnet.

The outlets are the machines of a power controller, in its order.
"""

import socketserver
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import override

from tests.fencing.sites import Device, Site, device

from standfast.agents.fence.fence_power import Power
from standfast.agents.fence_lab import LabPower

BANNER = "\r\nSchneider Electric   Network Management Card AOS   v5.1.9\r\n(c) Copyright\r\n"
ANSWER_S_MAX = 60.0


@contextmanager
def telnet_pdu(site: Site, folder: Path, power: Path, password: str) -> Iterator[Device]:
    """Run the power switch, whose outlets are what the power controller behind this socket switches."""
    folder.mkdir()
    port = site.port(23, "tcp")
    (folder / "password").write_text(password)
    command = (sys.executable, __file__, site.address, str(port), f"{folder}/password", str(power))
    with device(site, port, "tcp", command, folder) as made:
        yield made


class _Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, address: tuple[str, int], password: str, power: LabPower) -> None:
        super().__init__(address, _Conversation)
        self.password = password
        self.power = power


class _Conversation(socketserver.StreamRequestHandler):
    server: _Server

    @override
    def handle(self) -> None:
        self._say("\r\nUser Name : ")
        name = self._words()
        self._say("\r\nPassword  : ")
        if (name, self._words()) != ("apc", self.server.password):
            self._say("\r\nUser Name : ")
            return
        self._say(BANNER)
        while True:
            self._say("\r\napc>")
            match self._words().split():
                case ["olStatus", "all"]:
                    self._say(f"\r\nE000: Success\r\n{self._outlets()}")
                case ["olOn" | "olOff" as word, number]:
                    plug = self.server.power.plugs()[int(number) - 1]
                    self.server.power.switch(plug, Power.ON if word == "olOn" else Power.OFF)
                    self._say("\r\nE000: Success\r\n")
                case [] | ["4"] | ["exit"]:
                    return
                case _:
                    self._say("\r\nE101: Command Not Found\r\n")

    def _outlets(self) -> str:
        power = self.server.power
        states = [(name, power.power(name).capitalize()) for name in power.plugs()]
        return "".join(f" {number}: {name}: {state}\r\n" for number, (name, state) in enumerate(states, 1))

    def _say(self, text: str) -> None:
        self.wfile.write(text.encode())

    def _words(self) -> str:
        """Read lines until one is not empty: telnet sends some ends of lines twice."""
        while (line := self._line()) == "":
            pass
        return line or ""

    def _line(self) -> str | None:
        """Read a line; None at the end. What telnet negotiates (three bytes, the first is 255) is ignored."""
        line = bytearray()
        while byte := self.rfile.read(1):
            if byte == b"\xff":
                self.rfile.read(2)
            elif byte in {b"\r", b"\n"}:
                return line.decode(errors="replace").strip()
            elif byte != b"\0":
                line += byte
        return None


def main(address: str, port: str, password: str, power: str) -> None:
    """Be the power switch."""
    secret = Path(password).read_text()
    with _Server((address, int(port)), secret, LabPower(power, ANSWER_S_MAX)) as server:
        server.serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
