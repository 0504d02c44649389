"""Nodes that speak the protocol of ricci and have no daemon: their cluster is what a test says that it is.

They run in a thread of their own. To pair with them, a console needs their code, as with real ones.
"""

import asyncio
import ssl
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from msgspec import json
from msgspec.structs import replace

from standfast.alerting.tests.assessment import assess_status
from standfast.conf.load import load_cluster
from standfast.console.certificate import make_certificate
from standfast.ids import NodeId, ServiceName
from standfast.wire.control.protocol import (
    Acknowledged,
    Election,
    Failure,
    Membership,
    NodeState,
    NodeStatus,
    ServiceStatus,
    Status,
)
from standfast.wire.management.pairing import (
    compute_console_proof,
    compute_fingerprint,
    compute_node_proof,
    derive_shared_key,
    is_valid_proof,
)
from standfast.wire.management.ricci import (
    HEARTBEAT_S,
    PROTOCOL_NAME,
    Answer,
    Call,
    ClusterFiles,
    CommandExited,
    Daemon,
    Greeting,
    InterruptCommand,
    NodeReport,
    Output,
    Pair,
    Paired,
    ReadFiles,
    RunCommand,
    SubscribeToReports,
    Unpair,
    decode_call,
    encode_answer,
)
from standfast.wire.steps import node_steps

CODE = "K7QF29XM"
NOW_S = 1_800_000_000

Say = Callable[[Answer], Awaitable[None]]


def status_of(
    cluster: str, nodes: tuple[str, ...], local: str, *, down: frozenset[str] = frozenset()
) -> Status:
    """What a node of a small cluster says: each node has one service, those that are down have lost theirs."""
    online = [name for name in nodes if name not in down]
    return Status(
        cluster=cluster,
        cluster_id=1,
        config_version=1,
        view_id=10 + len(down),
        quorate=True,
        synced=True,
        local=NodeId(nodes.index(local) + 1),
        nodes=tuple(
            NodeStatus(
                name=name,
                nodeid=NodeId(number),
                online=name in online,
                local=name == local,
                estranged=False,
                manager=name in online,
                membership=Membership(
                    state=NodeState.MEMBER if name in online else NodeState.DEAD,
                    votes=1,
                    addresses=(f"10.1.{sum(cluster.encode()) % 200}.{number}",),
                ),
                decides=name == online[0],
                release="1.0",
            )
            for number, name in enumerate(nodes, 1)
        ),
        services=tuple(
            ServiceStatus(
                name=ServiceName(f"service:web{number}"),
                state="started",
                owner=name if name in online else online[0],
                last_owner=None,
                restarts=0,
                transition_s=NOW_S,
            )
            for number, name in enumerate(nodes, 1)
        ),
        time_s=NOW_S,
        election=Election(
            generation=1,
            joining=False,
            leaving=False,
            expected_votes=len(nodes),
            total_votes=len(online),
            quorum=len(nodes) // 2 + 1,
            two_node=len(nodes) == 2,
            dirty=False,
            managing=True,
        ),
    )


def report_of(name: str, status: Status | None, cluster: str = "") -> NodeReport:
    """What a node reports with this status; without one it has no daemon."""
    return NodeReport(
        nodename=name,
        cluster=status.cluster if status else cluster,
        config_version=status.config_version if status else 0,
        daemon=Daemon.RUNNING if status else Daemon.DOWN,
        status=status,
        because="" if status else "no daemon runs",
        time_ms=0,
    )


class StandIn:
    """One node. `report` is what it says of itself; `commands` what people had it run."""

    def __init__(self, name: str, report: NodeReport, fingerprint: str) -> None:
        self.name = name
        self.report = report
        self.fingerprint = fingerprint
        self.port = 0
        self.is_paired = False
        self.commands: list[RunCommand] = []
        self.outputs: dict[str, tuple[str, int]] = {}  # by the command's first words; others print themselves
        self.files = ClusterFiles(cluster_conf="", key="")
        self.is_founded = False  # by a step; it then starts, stops and applies files
        self.is_off = False
        self.rushes = False  # sends one report after the other
        self.refuses_files = False
        self.holds = ""  # a command that begins so does not end
        self.flood = b""  # sent instead of a report
        self.hold = False  # answers nothing at all
        self._changed: set[asyncio.Event] = set()

    def change(self, report: NodeReport) -> None:
        """Say something else from now on; called in the thread of the nodes."""
        self.report = report
        for event in self._changed:
            event.set()

    async def answer(self, call: Call, console: str, say: Say) -> None:
        """Answer one call of the console with this certificate."""
        if isinstance(call, Pair):
            key = derive_shared_key(CODE, self.fingerprint)
            if not is_valid_proof(call.proof, compute_console_proof(key, console)):
                await say(Failure(code="ricci-wrong-code", text="the code is wrong"))
                return
            self.is_paired = True
            await say(Paired(self.name, compute_node_proof(key, console)))
            return
        if not self.is_paired:
            await say(Failure(code="ricci-not-paired", text="this node does not trust this console"))
            return
        match call:
            case Unpair():
                self.is_paired = False
                await say(Acknowledged())
            case SubscribeToReports():
                await self._follow(say)
            case RunCommand():
                if not {"--last", "step"} & {*call.arguments}:  # the console sends these whenever it likes
                    self.commands.append(call)
                words = " ".join(call.arguments)
                if words == "standfast node step":
                    result = self._run_step(node_steps.decode_step(call.stdin))
                    await say(Output(json.encode(result).decode()))
                    await say(CommandExited(1 if result.error else 0))
                    return
                if self.holds and words.startswith(self.holds):
                    await asyncio.Event().wait()
                text, status = next(
                    (found for start, found in self.outputs.items() if words.startswith(start)),
                    (words + "\n", 0),
                )
                for line in text.splitlines(keepends=True):
                    await say(Output(line))
                if self.is_founded and not status:
                    self._take_effect(call)
                await say(CommandExited(status))
            case InterruptCommand():
                pass
            case ReadFiles():
                await say(self.files)

    def _run_step(self, step: node_steps.NodeStep) -> node_steps.StepResult:
        files = node_steps.NodeFiles(conf=self.files.cluster_conf, key=b64decode(self.files.key))
        match step:
            case node_steps.Inspect():
                return node_steps.StepResult(facts=self._inspect(files))
            case node_steps.ExportFiles():
                return node_steps.StepResult(files=files)
            case node_steps.InstallFiles() if self.refuses_files:
                return node_steps.StepResult(
                    code="conf-not-written", error="the disk is full; nothing was changed"
                )
            case node_steps.InstallFiles(files=new) | node_steps.RevertFiles(previous=new):
                self.files = ClusterFiles(cluster_conf=new.conf, key=b64encode(new.key).decode())
                self.is_founded = bool(new.conf)
                if self.is_founded:
                    self._report_cluster(is_running=False)
                else:
                    self.change(report_of(self.name, None))
                return node_steps.StepResult(changed=new != files)
            case node_steps.RemoveFiles():
                return self._run_step(
                    node_steps.RevertFiles(previous=node_steps.NodeFiles(), key_digest="", paths=())
                )
            case node_steps.ProbeLinks() | node_steps.ProbePort():
                return node_steps.StepResult(port=node_steps.PortFacts((), ""))
            case _:
                return node_steps.StepResult(code="call-unreadable", error="a stand-in lacks this step")

    def _inspect(self, files: node_steps.NodeFiles) -> node_steps.NodeFacts:
        cluster = load_cluster("cluster.conf", files.conf.encode()) if files.conf else None
        return node_steps.NodeFacts(
            release="1.0",
            time_s=time.time(),
            has_conf=cluster is not None,
            cluster=cluster.name if cluster else "",
            config_version=cluster.config_version if cluster else 0,
            nodes=tuple(node.name for node in cluster.nodes) if cluster else (),
            key_digest=node_steps.compute_key_digest(files.key),
            is_enabled=True,
            is_running=self.report.status is not None,
            status=self.report.status,
        )

    def _take_effect(self, call: RunCommand) -> None:
        command = " ".join(call.arguments[1:3])
        if command == "config apply":
            self.files = replace(self.files, cluster_conf=call.stdin)
        if command in {"node start", "node stop", "config apply"} and self.files.cluster_conf:
            self._report_cluster(is_running=command != "node stop" and "--full-stop" not in call.arguments)

    def _report_cluster(self, *, is_running: bool) -> None:
        cluster = load_cluster("cluster.conf", self.files.cluster_conf.encode())
        status = None
        if is_running:
            status = status_of(cluster.name, tuple(node.name for node in cluster.nodes), self.name)
            status = replace(status, config_version=cluster.config_version)
        self.change(report_of(self.name, status, cluster.name))

    async def _follow(self, say: Say) -> None:
        changed = asyncio.Event()
        self._changed.add(changed)
        try:
            while True:
                status = self.report.status and assess_status(self.report.status)
                await say(replace(self.report, status=status, time_ms=time.time_ns() // 1_000_000))
                if self.rushes:
                    await asyncio.sleep(
                        0
                    )  # a connection that was reset takes all at once, and says so only then
                    continue
                with suppress(TimeoutError):
                    async with asyncio.timeout(HEARTBEAT_S):
                        await changed.wait()
                changed.clear()
        finally:
            self._changed.discard(changed)


class StandIns:
    """All nodes of a test, on loopback."""

    def __init__(self, folder: Path, client: Path) -> None:
        """`client` is the certificate of the one console that may connect; a node of its own takes any."""
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self.folder = folder
        self._client = client
        self.nodes: dict[str, StandIn] = {}
        self._servers: dict[str, asyncio.Server] = {}
        self._writers: dict[str, set[asyncio.StreamWriter]] = {}

    def do(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Do something in the thread of the nodes, and wait for it."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(30)

    def add(self, name: str, status: Status | None, cluster: str = "", port: int = 0) -> StandIn:
        """Start a node; without a status it has no daemon, and without a cluster none of these either."""
        certificate = self.folder / f"{name}.pem"
        make_certificate(certificate, name)
        pem = certificate.read_text()
        fingerprint = compute_fingerprint(ssl.PEM_cert_to_DER_cert(pem[pem.index("-----BEGIN CERT") :]))
        node = StandIn(name, report_of(name, status, cluster), fingerprint)
        node.port = port
        self.nodes[name] = node
        self.do(self._listen(node))
        return node

    def add_cluster(self, name: str, nodes: tuple[str, ...]) -> list[StandIn]:
        """Start all nodes of a cluster in which all is well."""
        return [self.add(node, status_of(name, nodes, node)) for node in nodes]

    def tell(self, node: StandIn, report: NodeReport) -> None:
        """Let a node report something else."""
        self._loop.call_soon_threadsafe(node.change, report)

    def stop(self, node: StandIn) -> None:
        """Let a node fall silent, as if its machine were off."""
        self.do(self._stop(node.name))

    def close(self) -> None:
        """End all nodes."""
        for name in list(self._servers):
            self.do(self._stop(name))
        self.do(self._end())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)

    async def _end(self) -> None:
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    async def _stop(self, name: str) -> None:
        self.nodes[name].is_off = True
        self._servers.pop(name).close()
        for writer in list(self._writers.get(name, ())):
            writer.transport.abort()

    async def _listen(self, node: StandIn) -> None:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if node.is_off:  # its handshake had begun before
                writer.transport.abort()
                return
            writers = self._writers.setdefault(node.name, set())
            writers.add(writer)
            with suppress(OSError, asyncio.IncompleteReadError):
                await self._serve(node, reader, writer)
            writers.discard(writer)
            writer.close()

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.folder / f"{node.name}.pem")
        context.load_verify_locations(self._client)
        context.verify_mode = ssl.CERT_REQUIRED
        context.set_alpn_protocols([PROTOCOL_NAME])
        server = await asyncio.start_server(serve, "127.0.0.1", node.port, ssl=context, limit=2**24)
        node.port = server.sockets[0].getsockname()[1]
        self._servers[node.name] = server

    async def _serve(self, node: StandIn, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        console = compute_fingerprint(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))

        async def say(answer: Answer) -> None:
            if node.hold:
                await asyncio.Event().wait()
            writer.write(
                node.flood if node.flood and isinstance(answer, NodeReport) else encode_answer(answer)
            )
            await writer.drain()

        await say(
            Greeting(
                nodename=node.name,
                paired=node.is_paired,
                cluster=node.report.cluster if node.is_paired else "",
            )
        )
        while line := await reader.readline():
            await node.answer(decode_call(line), console, say)


@contextmanager
def stand_ins(folder: Path, client: Path) -> Iterator[StandIns]:
    """Nodes for the console with this certificate, until the test is over."""
    nodes = StandIns(folder, client)
    try:
        yield nodes
    finally:
        nodes.close()
