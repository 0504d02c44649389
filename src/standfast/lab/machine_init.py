"""The init process of a lab machine: boots it, runs its daemon and commands, and reaps orphans.

In its own PID namespace it is process 1; without namespaces it is the ancestor of all that belongs to the machine.
"""

import asyncio
import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from standfast.decoding import UnreadableError
from standfast.engine.local.connection import keep_host_alive
from standfast.errors import RefusedError, StandfastError
from standfast.ids import NodeId
from standfast.lab import (
    channel,
    client_protocol,
    filesystem,
    machine_protocol,
    network,
    private_disk,
    processes,
)
from standfast.lab.corosync import CorosyncProcess
from standfast.lab.httpd_control import WebServer
from standfast.lab.layout import LabPaths, build_management_agent_argv, get_network, render_hosts_file
from standfast.lab.logbook import log_exit, log_message
from standfast.lab.processes import Reaper
from standfast.linux import kernel_calls
from standfast.linux.watchdog import SIMULATED_VARIABLE, WATCHDOG_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE, SEQUENCER_VARIABLE

PROGRAM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
BOOT_ID_VARIABLE = "STANDFAST_BOOT_ID"
NODENAME_VARIABLE = "CMAN_NODENAME"  # as cman_tool join -n
ENGINE_RETRY_S = 0.5  # retry interval after the engine rejects this machine
DAEMON_STOP_S_MAX = 30.0  # timeout for the daemon to exit after SIGTERM


class Machine:
    """One booted machine."""

    def __init__(self, boot: machine_protocol.Boot, supervisor: socket.socket, reaper: Reaper) -> None:
        self._boot = boot
        self._place = LabPaths(directory=Path(boot.layout.directory))
        self._supervisor = supervisor
        self._reaper = reaper
        self._daemon_pid: int | None = None
        self._daemon_end: asyncio.Future[int] | None = None
        self._environment = self._base_environment()
        self._corosync = CorosyncProcess(boot.machine.name, reaper)

    async def run(self) -> None:
        """Run the machine until the supervisor disconnects."""
        async with asyncio.TaskGroup() as tasks:
            if self._boot.machine.nodeid is not None:
                web = WebServer(
                    directory=self._root() / "run/httpd",
                    documents=self._place.get_machine_root(self._boot.machine.name) / "var/www/html",
                    address=""
                    if self._boot.layout.isolated
                    else get_network(self._boot.layout).service_address,
                    port=get_network(self._boot.layout).web_port,
                    reaper=self._reaper,
                )
                tasks.create_task(web.run())
                if self._boot.layout.sequencer:
                    tasks.create_task(self._keep_engine_connection(self._boot.machine.nodeid))
                if self._boot.layout.agents:
                    tasks.create_task(self._run_management_agent())
                if self._boot.layout.start_daemons:
                    await self._start_corosync_and_daemon(tasks)
            channel.send(self._supervisor, machine_protocol.Booted())
            while True:
                data, descriptors = await channel.receive_async(self._supervisor)
                if not data:
                    break
                self._dispatch_request(machine_protocol.decode_supervisor_message(data), descriptors, tasks)
            if not self._boot.layout.isolated:
                await processes.kill_descendants(os.getpid())
            os._exit(0)

    def _dispatch_request(
        self, order: machine_protocol.SupervisorMessage, descriptors: list[int], tasks: asyncio.TaskGroup
    ) -> None:
        match order:
            case client_protocol.Execute():
                self._execute(order, descriptors, tasks)
            case client_protocol.OperateDaemon(action=action):
                tasks.create_task(self._operate_daemon(action, tasks))
            case machine_protocol.Boot():
                raise AssertionError("a machine boots once")

    def _root(self) -> Path:
        """The directory below which this machine's own files are."""
        return (
            Path("/") if self._boot.layout.isolated else self._place.get_machine_root(self._boot.machine.name)
        )

    def _base_environment(self) -> dict[str, str]:
        environment = {
            "PATH": f"{Path(sys.executable).parent}:{PROGRAM_PATH}",
            "HOME": os.environ.get("HOME", "/"),
            "USER": os.environ.get("USER", "root"),
            "LANG": os.environ.get("LANG", "C.UTF-8"),
            BOOT_ID_VARIABLE: self._boot.boot_id,
        }
        if self._boot.layout.watchdogs:
            environment[WATCHDOG_VARIABLE] = str(self._place.get_watchdog_socket(self._boot.machine.index))
            environment[SIMULATED_VARIABLE] = environment[WATCHDOG_VARIABLE]
        if self._boot.layout.sequencer:
            environment[SEQUENCER_VARIABLE] = str(self._place.sequencer_socket)
        if not self._boot.layout.isolated:
            environment[PREFIX_VARIABLE] = str(self._place.get_machine_root(self._boot.machine.name))
            environment[NODENAME_VARIABLE] = self._boot.machine.name  # all nodes share the host's name
        return environment

    async def _run_management_agent(self) -> None:
        """Run the node's management agent."""
        agent = subprocess.Popen(
            build_management_agent_argv(self._boot.layout, self._boot.machine),
            stdin=subprocess.DEVNULL,
            env=self._environment,
            cwd="/",
            start_new_session=True,
        )
        agent.returncode = await self._reaper.watch_exit(agent.pid)
        log_exit("the management agent", agent.pid, agent.returncode)

    async def _keep_engine_connection(self, nodeid: NodeId) -> None:
        """Keep this machine registered with the embedded engine."""
        while True:
            try:
                await keep_host_alive(str(self._place.sequencer_socket), nodeid)
            except RefusedError as refusal:
                log_message(f"the engine rejected this machine: {refusal}; retrying")
                await asyncio.sleep(ENGINE_RETRY_S)

    async def _start_corosync_and_daemon(self, tasks: asyncio.TaskGroup) -> str:
        """Start corosync, if used, and the daemon. Return "", or why the start failed or was deferred."""
        text = await self._corosync.start() if self._boot.layout.corosync else ""
        if not text:
            return self._start_daemon(tasks)
        log_message(text)
        tasks.create_task(self._retry_cluster_start(tasks))
        return text

    async def _retry_cluster_start(self, tasks: asyncio.TaskGroup) -> None:
        while await self._corosync.start():
            await asyncio.sleep(ENGINE_RETRY_S)
        self._start_daemon(tasks)

    def _start_daemon(self, tasks: asyncio.TaskGroup) -> str:
        """Start the daemon. Return an error message, or "" on success."""
        if not self._boot.layout.daemon:
            return "this lab was started without a daemon"
        if self._daemon_pid is not None:
            return f"the daemon is already running (pid {self._daemon_pid})"
        try:
            daemon = subprocess.Popen(
                self._boot.layout.daemon,
                stdin=subprocess.DEVNULL,
                env=self._environment,
                cwd="/",
                start_new_session=True,
            )
        except OSError as failure:
            log_message(f"could not start the daemon: {failure}")
            return f"{self._boot.layout.daemon[0]}: {failure.strerror}"
        self._daemon_pid = daemon.pid
        self._daemon_end = self._reaper.watch_exit(daemon.pid)
        channel.send(self._supervisor, machine_protocol.DaemonPidChanged(daemon.pid))
        tasks.create_task(self._report_daemon_exit(daemon, self._daemon_end))
        return ""

    async def _report_daemon_exit(self, daemon: subprocess.Popen[bytes], end: asyncio.Future[int]) -> None:
        daemon.returncode = await end
        self._daemon_pid = None
        log_exit("the daemon", daemon.pid, daemon.returncode)
        channel.send(self._supervisor, machine_protocol.DaemonPidChanged(None))

    async def _operate_daemon(self, action: client_protocol.DaemonAction, tasks: asyncio.TaskGroup) -> None:
        channel.send(
            self._supervisor,
            machine_protocol.DaemonActionResult(await self._apply_daemon_action(action, tasks)),
        )

    async def _apply_daemon_action(
        self, action: client_protocol.DaemonAction, tasks: asyncio.TaskGroup
    ) -> str:
        """Start, stop or kill the daemon. Return an error message, or "" on success."""
        if action is client_protocol.DaemonAction.START:
            return await self._start_corosync_and_daemon(tasks)
        pid, end = self._daemon_pid, self._daemon_end
        if pid is None or end is None:
            return "the daemon is not running"
        processes.signal_one(
            pid, signal.SIGTERM if action is client_protocol.DaemonAction.STOP else signal.SIGKILL
        )
        try:
            async with asyncio.timeout(DAEMON_STOP_S_MAX):
                await asyncio.shield(end)
        except TimeoutError:
            return f"the daemon (pid {pid}) did not exit within {DAEMON_STOP_S_MAX:.0f} s"
        return ""

    def _execute(
        self, order: client_protocol.Execute, descriptors: list[int], tasks: asyncio.TaskGroup
    ) -> None:
        standard, report = descriptors[:3], socket.socket(fileno=descriptors[3])
        report.setblocking(False)
        environment = {**dict(order.environment), **self._environment}
        directory = order.directory if Path(order.directory).is_dir() else "/"
        try:
            process = self._spawn_command(order, standard, environment, directory)
        except OSError as failure:
            status = 127 if isinstance(failure, FileNotFoundError) else 126
            _send_command_status(
                report,
                client_protocol.CommandStartFailed(status, f"{order.arguments[0]}: {failure.strerror}"),
            )
            report.close()
            return
        finally:
            for descriptor in standard:
                os.close(descriptor)
        _send_command_status(report, client_protocol.CommandStarted(process.pid))
        tasks.create_task(
            self._supervise_command(process, self._reaper.watch_exit(process.pid), report, tasks)
        )

    def _spawn_command(
        self,
        order: client_protocol.Execute,
        standard: Sequence[int],
        environment: dict[str, str],
        directory: str,
    ) -> subprocess.Popen[bytes]:
        program = shutil.which(order.arguments[0], path=environment["PATH"])
        if program is None:
            raise FileNotFoundError(2, "command not found")
        # setsid(1) acquires the controlling terminal, then replaces itself with the command.
        prefix = ("setsid", "--ctty") if order.terminal else ()
        return subprocess.Popen(
            (*prefix, *order.arguments),
            stdin=standard[0],
            stdout=standard[1],
            stderr=standard[2],
            env=environment,
            cwd=directory,
            start_new_session=not order.terminal,
        )

    async def _supervise_command(
        self,
        process: subprocess.Popen[bytes],
        end: asyncio.Future[int],
        report: socket.socket,
        tasks: asyncio.TaskGroup,
    ) -> None:
        """Forward the client's signals to the command, and its exit status to the client."""
        listening = tasks.create_task(_pass_signals(report, process.pid))
        process.returncode = await end
        listening.cancel()
        await asyncio.wait([listening])
        _send_command_status(report, client_protocol.CommandExited(process.returncode))
        report.close()


async def _pass_signals(report: socket.socket, pid: int) -> None:
    while True:
        data, _ = await channel.receive_async(report)
        number = client_protocol.decode_signal(data).number if data else signal.SIGHUP
        try:
            os.killpg(pid, number)
        except ProcessLookupError:
            processes.signal_one(pid, number)
        if not data:
            return


def _send_command_status(report: socket.socket, message: client_protocol.Report) -> None:
    with suppress(OSError):  # the client may have disconnected
        channel.send(report, message)


def _set_up_machine(boot: machine_protocol.Boot) -> None:
    """Set up the machine's file system and network. Raises OSError or StandfastError."""
    place = LabPaths(directory=Path(boot.layout.directory))
    name = boot.machine.name
    kernel_calls.set_process_name("init")
    if not boot.layout.isolated:
        kernel_calls.set_child_subreaper()
        return
    boot_id = place.get_machine_root(name) / "boot_id"
    root, hosts = place.get_machine_root(name), render_hosts_file(boot.layout)
    if boot.layout.own_disks:
        shared = (place.directory, *map(Path, boot.layout.shared))
        private_disk.enter_private_root(shared, root, hostname=name, hosts=hosts, boot_id=boot_id)
    else:
        filesystem.mount_machine_files(
            place.directory, root, hostname=name, hosts=hosts, boot_id=boot_id, private=boot.layout.private
        )
    if boot.disks:
        filesystem.mount_shared_disks(boot.disks)
    network.configure_machine(boot.machine)
    if boot.layout.router and boot.machine.nodeid is not None:
        network.add_default_route()


async def _boot_and_run(supervisor: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    reaper = Reaper(loop)
    data, _ = await channel.receive_async(supervisor)
    if not data:
        return
    boot = machine_protocol.decode_boot(data)
    try:
        _set_up_machine(boot)
    except (OSError, StandfastError) as failure:
        channel.send(supervisor, machine_protocol.BootFailed(str(failure)))
        return
    log_message(
        f"{boot.machine.name} is booting, boot id {boot.boot_id}, "
        f"{datetime.now().astimezone():%Y-%m-%d %H:%M:%S %z}"
    )
    await Machine(boot, supervisor, reaper).run()


def main(arguments: Sequence[str]) -> int:
    """Run a machine; the one argument is the descriptor of the connection to the supervisor."""
    supervisor = socket.socket(fileno=int(arguments[0]))
    supervisor.setblocking(False)
    try:
        asyncio.run(_boot_and_run(supervisor))
    except UnreadableError as failure:
        log_message(f"invalid message from the supervisor: {failure}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
