"""The agent of a node, for programs of old: it can be killed and started again, and the system's programs are scripts."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.processes.daemon.rig import Node
from tests.processes.ricci.old_client import OldClient
from tests.support.waiting import eventually


class OldAgent:
    """One node's agent, at free ports."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.port = self.status_port = 0
        self._log = node.root / "ricci.log"
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, *options: str) -> None:
        """Start it, and return when it listens."""
        program = [sys.executable, "-m", "standfast.ricci", "--address", "127.0.0.1", "--port", "0", *options]
        environ = {**self.node.environment, "CMAN_NODENAME": self.node.name}
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(program, env=environ, stderr=log)
        self.status_port, self.port = eventually(self._ports, what="the agent to listen")

    def _ports(self) -> list[int] | None:
        lines = self._log.read_text().splitlines()
        found = [int(line.split()[-1]) for line in lines if " on port " in line]
        return found if len(found) == 2 else None

    def kill(self) -> None:
        """Kill it."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def ended(self) -> None:
        """Wait until somebody else has killed it."""
        assert self._process is not None
        self._process.wait(30)

    @property
    def pid(self) -> int:
        """Its process."""
        assert self._process is not None
        return self._process.pid

    def client(self, *, port: int = 0, address: str = "127.0.0.1") -> OldClient:
        """Connect a client that always has the same certificate."""
        return OldClient(self.node.root / "client.pem", port or self.port, address=address)

    def code(self) -> str:
        """Run `standfast node pair`, and return the code."""
        program = [str(Path(sys.executable).with_name("standfast")), "node", "pair", "--json"]
        done = subprocess.run(program, env=self.node.environment, capture_output=True, check=True, timeout=60)
        return str(json.loads(done.stdout)["code"])

    def paired(self) -> OldClient:
        """Connect a client that the node trusts."""
        with self.client() as client:
            client.hear()
            assert client.ask("authenticate", password=self.code()).get("success") == "0"
        client = self.client()
        client.hear()
        return client

    def has_program(self, name: str, script: str) -> None:
        """Install a program of the system, which notes each call in the file `calls`."""
        path = self.node.root / "usr/bin" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f'#!/bin/sh\ncd "$STANDFAST_PREFIX"\necho "{name} $*" >>calls\n{script}\n')
        path.chmod(0o755)

    def calls(self) -> list[str]:
        """Return the calls of these programs."""
        return (self.node.root / "calls").read_text().splitlines()


@contextmanager
def old_agent(node: Node, *options: str) -> Iterator[OldAgent]:
    """Run the agent of a node."""
    agent = OldAgent(node)
    try:
        agent.start(*options)
        yield agent
    finally:
        agent.kill()
