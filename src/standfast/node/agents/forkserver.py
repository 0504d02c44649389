"""The daemon's client of the fork server, which runs built-in agents without the cost of starting Python each time.

The protocol is defined in standfast.wire.agent_calls.
"""

import asyncio
import logging
import os
import socket
import subprocess
import sys
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from standfast.decoding import UnreadableError
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.linux.file_replacement import remove_file
from standfast.node.agents.memory_privilege import suspend_oom_protection
from standfast.node.agents.process import ProcessExit, terminate_group
from standfast.node.agents.running_agents import read_pid_file
from standfast.wire import agent_calls

END_S_MAX = 5.0  # longest wait for the server to exit

logger = logging.getLogger(__name__)


class ForkedAgent:
    """One agent that the fork server runs."""

    def __init__(self, server: ForkServer, number: int, pid_file: str) -> None:
        self._server = server
        self._number = number
        self.pid_file = pid_file
        self.pid: int | None = None
        self.ended: asyncio.Future[ProcessExit] = asyncio.get_running_loop().create_future()

    def signal(self, number: int) -> None:
        """Send a signal to the group, as long as the server has not reaped the agent."""
        if not self.ended.done():
            self._server.signal(self._number, number)


class ForkServer:
    """Manages the fork server process. If it dies, a new one is started for the next agent."""

    def __init__(self, environment: Sequence[tuple[str, str]], tasks: asyncio.TaskGroup) -> None:
        """`environment` is the server's own; agents get theirs with each run."""
        self._environment = dict(environment)
        self._tasks = tasks
        self._loop = asyncio.get_running_loop()
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket | None = None
        self._runs: dict[int, ForkedAgent] = {}
        self._last_number = 0
        self._preloaded: set[str] = set()
        self._unsent: deque[tuple[bytes, list[int]]] = deque()

    def start(self) -> None:
        """Start the server, so that it is warm for the first agent. Raises OSError."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        try:
            with suspend_oom_protection():
                self._process = subprocess.Popen(
                    (sys.executable, "-m", "standfast.agents.fork_server", *sorted(self._preloaded)),
                    stdin=theirs.fileno(),
                    stdout=subprocess.DEVNULL,
                    env=self._environment,
                    cwd="/",
                    start_new_session=True,
                )
        except OSError:
            ours.close()
            raise
        finally:
            theirs.close()
        ours.setblocking(False)
        self._socket = ours
        self._loop.add_reader(ours, self._receive)

    def preload(self, agents: Iterable[str]) -> None:
        """Have these built-in agents loaded in advance, by the running server and by any that replaces it."""
        added = set(agents) - self._preloaded
        self._preloaded |= added
        if added and self._socket is not None:
            self._send(agent_calls.PreloadAgents(tuple(sorted(added))), [])

    def run(
        self,
        agent: str,
        operation: str,
        *,
        environment: Sequence[tuple[str, str]],
        given: int,
        output: int,
        pid_file: str,
    ) -> ForkedAgent:
        """Start one agent; the caller may then close the descriptors. Raises OSError if the server cannot be started."""
        if self._socket is None:
            self.start()
        copies = _duplicate_descriptors((given, output, output))
        self._last_number += 1
        number = self._last_number
        process = ForkedAgent(self, number, pid_file)
        self._runs[number] = process
        request = agent_calls.RunAgent(
            id=number, agent=agent, operation=operation, environment=tuple(environment), pid_file=pid_file
        )
        self._send(request, copies)
        return process

    def signal(self, number: int, signal_number: int) -> None:
        """Send a signal to the group of a run."""
        self._send(agent_calls.SignalAgent(number, signal_number), [])

    async def close(self) -> None:
        """Shut down the fork server. Running agents continue."""
        self._disconnect()
        if self._process is not None:
            process, self._process = self._process, None
            with suppress(subprocess.TimeoutExpired, TimeoutError):
                await call_in_thread_with_timeout(lambda: process.wait(END_S_MAX), 2 * END_S_MAX)

    def _send(self, request: agent_calls.Request, descriptors: list[int]) -> None:
        packet = agent_calls.encode_request(request)
        if len(packet) > agent_calls.PACKET_BYTES_MAX:
            assert isinstance(request, agent_calls.RunAgent)
            text = f"its parameters are longer than {agent_calls.PACKET_BYTES_MAX} bytes; shorten them"
            self._handle_reply(agent_calls.AgentRunRefused(request.id, text))
            _close_all(descriptors)
            return
        self._unsent.append((packet, descriptors))
        self._flush()

    def _flush(self) -> None:
        """Send queued requests until the socket is full; the rest are sent when it becomes writable."""
        if self._socket is None:
            return
        while self._unsent:
            packet, descriptors = self._unsent[0]
            try:
                socket.send_fds(self._socket, [packet], descriptors)
            except BlockingIOError:
                self._loop.add_writer(self._socket, self._flush)
                return
            except ConnectionError:  # the next read detects the closed connection
                break
            self._unsent.popleft()
            _close_all(descriptors)
        self._loop.remove_writer(self._socket)

    def _receive(self) -> None:
        """Read all pending replies.

        Each agent produces two, and loop iterations are slow while hundreds of services move.
        """
        while self._socket is not None and self._receive_one(self._socket):
            pass

    def _receive_one(self, server: socket.socket) -> bool:
        """Handle one reply or the loss of the server. Return False if nothing is pending."""
        try:
            packet = server.recv(agent_calls.PACKET_BYTES_MAX)
            answer = agent_calls.decode_answer(packet) if packet else None
        except BlockingIOError:
            return False
        except (ConnectionError, UnreadableError) as failure:
            logger.error("agents.server-lost", extra={"reason": str(failure)})
            answer = None
        if answer is None:
            self._handle_server_death()
        else:
            self._handle_reply(answer)
        return True

    def _handle_reply(self, answer: agent_calls.Answer) -> None:
        process = self._runs.get(answer.id)
        if process is None:
            return
        match answer:
            case agent_calls.AgentStarted(pid=pid):
                process.pid = pid
            case agent_calls.AgentExited(status=status):
                del self._runs[answer.id]
                process.ended.set_result(ProcessExit(status=status))
            case agent_calls.AgentRunRefused(text=text, is_short=is_short):
                del self._runs[answer.id]
                process.ended.set_result(ProcessExit(status=agent_calls.SHORT if is_short else 1, text=text))

    def _handle_server_death(self) -> None:
        """Handle the death of the server: its agents' results are unavailable, so terminate them and mark them as lost."""
        logger.error("agents.server-died", extra={"agents": len(self._runs)})
        self._disconnect()
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
        lost, self._runs = self._runs, {}
        for process in lost.values():
            self._tasks.create_task(_terminate_lost_agent(process))

    def _disconnect(self) -> None:
        if self._socket is not None:
            self._loop.remove_reader(self._socket)
            self._loop.remove_writer(self._socket)
            self._socket.close()
            self._socket = None
        for _, descriptors in self._unsent:
            _close_all(descriptors)
        self._unsent.clear()


async def _terminate_lost_agent(process: ForkedAgent) -> None:
    if process.pid is None and process.pid_file:
        process.pid = _read_recorded_pid(process.pid_file)
    has_ended = process.pid is None or await terminate_group(process.pid)
    if has_ended and process.pid_file:
        remove_file(Path(process.pid_file))
    process.ended.set_result(ProcessExit(status=None, text="the agent fork server died", is_lost=True))


def _read_recorded_pid(pid_file: str) -> int | None:
    """Read from its PID file the PID of an agent whose start the server never reported; None if that fails."""
    try:
        return int(read_pid_file(Path(pid_file)).split()[0])
    except OSError, ValueError, IndexError:
        return None


def _duplicate_descriptors(descriptors: Sequence[int]) -> list[int]:
    """Duplicate all descriptors. On failure, close the duplicates already made and raise OSError."""
    copies: list[int] = []
    try:
        for descriptor in descriptors:
            copies.append(os.dup(descriptor))  # noqa: PERF401 - those before a failure are closed
    except OSError:
        _close_all(copies)
        raise
    return copies


def _close_all(descriptors: list[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)
