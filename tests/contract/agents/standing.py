"""Agents beside programs that cannot run on every machine: stand-ins have the same command line."""

import json
import os
import shutil
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from tests.contract.agents.fork_server import ForkServer
from tests.support.waiting import eventually

from standfast.wire.agent_calls import ADDRESSES_VARIABLE, DEADLINE_VARIABLE, PRECAUTION_VARIABLE, RunAgent

STANDINS = Path(__file__).with_name("standins")


class Bench:
    """A folder with stand-ins, which an agent finds before the real programs."""

    def __init__(self, folder: Path, server: ForkServer, *programs: str) -> None:
        self.folder = folder
        self._server = server
        self.programs = folder / "bin"
        self.programs.mkdir()
        self.given_s = 30.0  # how long the daemon lets an agent run
        self.addresses = ""  # of the service
        self.is_precautionary = False  # whether stops are marked so
        for program in programs:
            shutil.copy(STANDINS / program, self.programs)

    @property
    def state(self) -> dict[str, object]:
        """What the stand-ins keep."""
        return json.loads((self.programs / "state.json").read_text())  # type: ignore[no-any-return]

    def set_state(self, state: Mapping[str, object]) -> None:
        """Give the stand-ins something to keep."""
        (self.programs / "state.json").write_text(json.dumps(state))

    def command(self, *words: str) -> list[str]:
        """The words that run a command in the agents' view of files and on their network; never in that of the machine."""
        server = Path(f"/proc/{self._server.process.pid}")
        # Until then `unshare` runs in its place, and what is mounted would be so on the machine.
        assert eventually(lambda: (server / "cmdline").read_text().startswith(f"{sys.executable}\0"))
        assert not (server / "ns/mnt").samefile("/proc/self/ns/mnt")
        return [
            "nsenter",
            f"--mount={server}/ns/mnt",
            f"--net={server}/ns/net",
            f"--uts={server}/ns/uts",
            *words,
        ]

    def agent(
        self, kind: str, operation: str, level: int = 0, /, **parameters: str
    ) -> tuple[int | None, str]:
        """Run one of our agents; returns its exit code and what it said."""
        environment = self.environment(kind, level, **parameters)
        run = RunAgent(id=1, agent=kind, operation=operation, environment=tuple(environment.items()))
        _, exited, text = self._server.run(run)
        return exited.status, text

    def environment(self, kind: str, level: int = 0, /, **parameters: str) -> dict[str, str]:
        """Return what an agent is given."""
        return {f"OCF_RESKEY_{key}": value for key, value in parameters.items()} | {
            "PATH": f"{self.programs}:{os.environ['PATH']}",
            "OCF_RESOURCE_TYPE": kind,
            "OCF_RESOURCE_INSTANCE": f"{kind}:{parameters.get('name', 'one')}",
            "OCF_CHECK_LEVEL": str(level),
            "STANDFAST_PREFIX": str(self.folder),
            ADDRESSES_VARIABLE: self.addresses,
            PRECAUTION_VARIABLE: "1" if self.is_precautionary else "",
            DEADLINE_VARIABLE: str(time.monotonic() + self.given_s),
        }
