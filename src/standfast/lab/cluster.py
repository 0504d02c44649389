"""The Python API of the lab, used by `standfast lab`, the demo and the tests."""

import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Self

from msgspec import Struct

from standfast.conf.fencing.self_fencing import uses_self_fencing
from standfast.conf.load import load
from standfast.decoding import UnreadableError, from_json
from standfast.errors import ConfError, StandfastError, UnreachableError
from standfast.ids import NodeId
from standfast.lab import channel, client_protocol, layout, remote_command, starting
from standfast.lab.client_protocol import AddressEvent, DaemonAction, DiskState, LabStatus
from standfast.lab.layout import CORE, LabLayout, LabPaths, Network
from standfast.linux.waiting import poll
from standfast.node.corosync.corosync_process import find_corosync_executable
from standfast.wire.control.protocol import Status

_HOST_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
READY_S_MAX = 60.0
_POLL_S = 0.1
_STATUS_BYTES_MAX = 64 * 1024 * 1024


class LabOptions(Struct, frozen=True, kw_only=True):
    """The options for a new lab.

    `daemon` and `sequencer` are command lines: None selects the default, and () runs nothing. `corosync`
    replaces the embedded engine. `agents` adds the management agents that the console needs, and an example
    service. `disks` is the number of shared disks, which every node sees as /dev/shared1 and so on.
    `postgresql` gives each node its own PostgreSQL directories and a management agent. `router` makes the
    client machine the default router of the nodes, if the lab has namespaces.
    """

    directory: Path
    nodes: int | None = None
    config: Path | None = None
    isolated: bool = True
    daemon: tuple[str, ...] | None = None
    sequencer: tuple[str, ...] | None = None
    start_daemons: bool = True
    corosync: bool = False
    agents: bool = False
    disks: int = 0
    watchdogs: bool = False  # implied by a configuration that needs them
    postgresql: bool = False
    router: bool = False


class _PairingCode(Struct, frozen=True):
    code: str


def build_lab_layout(wanted: LabOptions) -> LabLayout:
    """Return the layout of a new lab. Raises StandfastError for invalid options, or ConfError."""
    place = LabPaths(directory=wanted.directory.absolute())
    if wanted.corosync and not wanted.isolated:
        raise StandfastError(
            layout.describe_namespace_requirement("--no-namespaces was given"), code="lab-corosync"
        )
    if wanted.corosync:
        find_corosync_executable()
    if wanted.nodes is not None and not 1 <= wanted.nodes <= layout.NODES_MAX:
        raise StandfastError(
            f"invalid number of nodes: {wanted.nodes}; a lab has 1 to {layout.NODES_MAX}", code="lab-too-many"
        )
    if not 0 <= wanted.disks <= layout.DISKS_MAX:
        raise StandfastError(
            f"invalid number of disks: {wanted.disks}; a lab has 0 to {layout.DISKS_MAX}", code="lab-too-many"
        )
    if wanted.config is None:
        machines = layout.build_node_layouts(layout.generate_node_names_and_ids(wanted.nodes or 2))
        text = layout.default_cluster_conf(machines, place, corosync=wanted.corosync)
        if wanted.agents and wanted.isolated and not wanted.postgresql:
            text = layout.add_example_service(
                text, layout.ISOLATED_NETWORK.service_address, layout.WEB_SCRIPT
            )
    else:
        text, names = _read_cluster_conf(wanted.config)
        if wanted.nodes is not None and wanted.nodes > len(names):
            raise StandfastError(
                f"{wanted.config}: {wanted.nodes} nodes were requested, but the file defines only "
                f"{len(names)}; add nodes with: ccs_tool addnode -c {wanted.config} ...",
                code="lab-too-many",
            )
        names = names[: wanted.nodes]
        if len(names) > layout.NODES_MAX:
            raise StandfastError(
                f"{wanted.config}: the file defines {len(names)} nodes, but a lab has at most {layout.NODES_MAX}; "
                "limit them with --nodes",
                code="lab-too-many",
            )
        machines = layout.build_node_layouts(names)
    daemon = layout.corosync_daemon_command() if wanted.corosync else layout.node_daemon_command(place)
    sequencer = () if wanted.corosync else layout.sequencer_command(place)
    if sequencer and wanted.postgresql:
        sequencer += ("--token-ms", str(layout.POSTGRESQL_TOKEN_MS))
    return LabLayout(
        directory=str(place.directory),
        machines=machines,
        cluster_conf=text,
        daemon=daemon if wanted.daemon is None else wanted.daemon,
        sequencer=sequencer if wanted.sequencer is None else wanted.sequencer,
        start_daemons=wanted.start_daemons,
        isolated=wanted.isolated,
        corosync=wanted.corosync,
        agents=wanted.agents or wanted.postgresql,
        private=layout.POSTGRESQL_DIRECTORIES if wanted.postgresql else (),
        disks=wanted.disks,
        router=wanted.router,
        watchdogs=wanted.watchdogs or (wanted.config is not None and _needs_watchdogs(text)),
    )


def _needs_watchdogs(text: str) -> bool:
    cluster = load("cluster.conf", text.encode()).cluster
    return cluster is not None and uses_self_fencing(cluster)


def _read_cluster_conf(path: Path) -> tuple[str, tuple[tuple[str, NodeId], ...]]:
    """Return the text of a cluster.conf and the name and ID of each node. Raises ConfError."""
    try:
        data = path.read_bytes()
    except OSError as failure:
        raise ConfError(f"{path}: {failure.strerror}", code="lab-config") from failure
    loaded = load(str(path), data)
    if loaded.cluster is None:
        raise ConfError("\n".join(loaded.lines), code="lab-config")
    for node in loaded.cluster.nodes:
        if not _HOST_NAME.fullmatch(node.name) or node.name == CORE:
            raise ConfError(
                f'{path}: "{node.name}" is not a valid name for a lab node; use a plain host name other '
                f'than "{CORE}"',
                code="lab-config",
            )
    if not loaded.cluster.nodes:
        raise ConfError(f"{path}: no clusternode is defined; add at least one", code="lab-config")
    return data.decode(), tuple((node.name, node.nodeid) for node in loaded.cluster.nodes)


class Node:
    """A machine of a running lab: a cluster node, or the client machine `core`."""

    def __init__(self, lab: Lab, name: str) -> None:
        self._lab = lab
        self.name = name

    def run(
        self,
        arguments: Sequence[str],
        *,
        text: str | None = None,
        timeout_s: float | None = None,
        environment: Mapping[str, str] | None = None,
        check: bool = False,
    ) -> subprocess.CompletedProcess[str]:
        """Run a command on the machine, like `subprocess.run`. Raises StandfastError if it cannot be started."""
        return remote_command.run(
            self.start, arguments, text=text, timeout_s=timeout_s, environment=environment, check=check
        )

    def start(
        self,
        arguments: Sequence[str],
        *,
        stdin: int,
        stdout: int,
        stderr: int,
        environment: Mapping[str, str] | None = None,
        directory: str | None = None,
        terminal: bool = False,
    ) -> remote_command.RemoteCommand:
        """Start a command on the machine. The caller closes the descriptors. Raises StandfastError."""
        ours, theirs = channel.create_socket_pair()
        call = client_protocol.Execute(
            machine=self.name,
            arguments=tuple(arguments),
            environment=tuple((environment or {}).items()),
            directory=str(Path.cwd()) if directory is None else directory,
            terminal=terminal,
        )
        try:
            self._lab.call(call, (stdin, stdout, stderr, theirs.fileno()))
        except BaseException:
            ours.close()
            raise
        finally:
            theirs.close()
        return remote_command.RemoteCommand(self.name, ours)


class Lab:
    """A running lab. It is removed when the `with` block exits, or when the process that owns it dies."""

    def __init__(self, directory: Path, ownership: starting.LabLifetimeGuard | None = None) -> None:
        self.place = LabPaths(directory=directory.absolute())
        self._ownership = ownership
        self._connection: socket.socket | None = None
        self._calling = threading.Lock()  # one request at a time, so that replies match

    @classmethod
    def up(cls, wanted: LabOptions, progress: Callable[[str], None] = lambda _text: None) -> Self:
        """Start a lab that runs until `down` is called or this process exits. Raises StandfastError.

        On return, the nodes have booted and started their daemons, but may not have formed a cluster yet.
        """
        planned = build_lab_layout(wanted)
        return cls(Path(planned.directory), starting.start(planned, progress))

    def release(self) -> None:
        """Keep the lab running after this process exits."""
        if self._ownership is not None:
            self._ownership.leave_running()
            self._ownership = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.down()

    def layout(self) -> LabLayout:
        """Return the lab's layout. Raises StandfastError if no lab is running."""
        try:
            return layout.read_layout(self.place.layout)
        except (OSError, UnreadableError) as failure:
            raise self.build_not_running_error() from failure

    @property
    def network(self) -> Network:
        """The lab's addresses."""
        return layout.get_network(self.layout())

    @property
    def httpd_init_script(self) -> str:
        """The path of the web server's init script, the same on every node, for the configuration."""
        if self.layout().isolated:
            return layout.WEB_SCRIPT
        return str(self.place.get_machine_root(self.layout().machines[0].name) / "etc/init.d/httpd")

    def node(self, name: str) -> Node:
        """Return the machine with this name."""
        return Node(self, name)

    @property
    def core(self) -> Node:
        """The client's machine."""
        return self.node(CORE)

    def validate_machine_name(self, name: str) -> None:
        """Raise StandfastError when the lab has no machine of this name."""
        names = [CORE, *(machine.name for machine in self.layout().machines)]
        if name not in names:
            raise StandfastError(
                f'unknown machine "{name}"; choose one of {", ".join(names)}', code="lab-no-node"
            )

    def status(self) -> LabStatus:
        """Return the current status of the lab."""
        answer = self.call(client_protocol.GetStatus())
        assert isinstance(answer, LabStatus)
        return answer

    def address_events(self) -> tuple[AddressEvent, ...]:
        """All changes of the nodes' addresses so far."""
        answer = self.call(client_protocol.GetAddressHistory())
        assert isinstance(answer, client_protocol.AddressHistory)
        return answer.events

    def kill(self, node: str) -> None:
        """Power off a node and wait until all its processes have exited."""
        self.call(client_protocol.PowerOffNode(node))

    def freeze(self, node: str) -> None:
        """Suspend all processes of a node."""
        self.call(client_protocol.Freeze(node))

    def thaw(self, node: str) -> None:
        """Resume a frozen node."""
        self.call(client_protocol.Thaw(node))

    def power_on(self, node: str) -> None:
        """Switch a node on and wait until it has booted."""
        self.call(client_protocol.PowerOn(node))

    def operate_daemon(self, node: str, action: DaemonAction) -> None:
        """Start, stop or kill a node's daemon, leaving the machine running."""
        self.call(client_protocol.OperateDaemon(node, action))

    def cut(self, first: str, other: str) -> None:
        """Break the link between two machines."""
        self.call(client_protocol.CutLink(first, other))

    def heal(self) -> None:
        """Restore all links."""
        self.call(client_protocol.RestoreLinks())

    def set_disk_state(self, node: str, state: DiskState, disk: int | None = None) -> None:
        """Make a shared disk, or all of them, fail, hang or recover for one node. The state survives a power cycle."""
        self.call(client_protocol.SetDiskState(node, state, disk))

    def down(self) -> None:
        """Remove the lab, if it exists, and wait for the removal to complete."""
        end = starting.ShutdownWaiter(self.place)
        if self._ownership is not None:
            self._ownership.request_teardown()
            self._ownership = None
        elif starting.is_running(self.place):
            self.call(client_protocol.ShutDownLab())
        if self._connection is not None:
            self._connection.close()
            self._connection = None
        end.wait()
        starting.remove_leftovers(self.place)

    def call(self, call: client_protocol.Call, descriptors: Sequence[int] = ()) -> client_protocol.Answer:
        """Send a request to the supervisor and return its reply. Thread-safe. Raises StandfastError on a
        refusal.
        """
        with self._calling:
            return self._call(call, descriptors)

    def _call(self, call: client_protocol.Call, descriptors: Sequence[int]) -> client_protocol.Answer:
        if self._connection is None:
            if not starting.is_running(self.place):
                raise self.build_not_running_error()
            self._connection = channel.connect(self.place.supervisor_socket)
        try:
            channel.send(self._connection, call, descriptors)
            data, _ = channel.receive(self._connection)
        except ConnectionError:
            data = b""
        if not data:
            self._connection.close()
            self._connection = None
            if isinstance(call, client_protocol.ShutDownLab):
                return client_protocol.Done()
            raise self.build_not_running_error()
        answer = client_protocol.decode_answer(data)
        if isinstance(answer, client_protocol.Refused):
            raise StandfastError(answer.text, code=answer.code)
        return answer

    def build_not_running_error(self) -> UnreachableError:
        """Return the error for a lab that is not running."""
        return UnreachableError(
            f"no lab is running in {self.place.directory}; start one with: standfast lab up",
            code="lab-not-running",
        )


def wait_until_ready(lab: Lab, timeout_s: float = READY_S_MAX) -> str:
    """Wait until every node's daemon has joined. Return "" then, or else why the cluster does not accept requests."""
    names = [machine.name for machine in lab.layout().machines]
    deadline = time.monotonic() + timeout_s
    for name in names:
        for _ in poll(deadline - time.monotonic(), _POLL_S):
            status = read_status(lab, name, max(1.0, deadline - time.monotonic()))
            if status is not None:
                own = [node for node in status.nodes if node.name in names]
                if status.services is not None and all(node.manager for node in own):
                    break
                if not status.quorate and len(own) * 2 <= len(status.nodes) and all(n.online for n in own):
                    return f"no quorum with {len(own)} of {len(status.nodes)} nodes"
        else:
            return f"{name} is not ready after {timeout_s:.0f} s"
    return ""


def fetch_pairing_code(node: Node) -> str:
    """Return a one-time code for a node's management agent. Raises StandfastError or UnreadableError."""
    shown = node.run(["standfast", "node", "pair", "--json"], timeout_s=READY_S_MAX)
    if shown.returncode:
        raise StandfastError(f"{node.name}: {shown.stderr.strip()}", code="lab-failed")
    return from_json(shown.stdout, _PairingCode, bytes_max=_STATUS_BYTES_MAX).code


def read_status(lab: Lab, name: str, timeout_s: float) -> Status | None:
    """Return the cluster status as seen by a node, or None if its daemon does not respond."""
    try:
        output = lab.node(name).run(("clustat", "--json"), timeout_s=timeout_s).stdout
        return from_json(output.encode(), Status, bytes_max=_STATUS_BYTES_MAX)
    except subprocess.TimeoutExpired, UnreadableError:
        return None
