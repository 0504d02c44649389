"""Common code of the podman and docker agents. Each start creates the container from its image.

Source: podman-run(1), podman-inspect(1); Docker's command line is the same as far as it is used here.
"""

import re
import shlex
import signal
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import TextIO

from msgspec import Struct

from standfast.agents.contract import (
    Exit,
    Main,
    NotReadyError,
    OperationError,
    build_agent_entry_point,
    get_check_depth,
    get_hang_timeout_s,
    get_probe_timeout_s,
    locate_process_record,
    locate_resource_run_file,
    log_line,
    parameter,
    report_state,
    time_left_s,
    warn,
    write_file_atomically,
)
from standfast.agents.program_stop import FAILED_S, ProcessStopper
from standfast.agents.programs import REPORT_BYTES_MAX, run_checked, run_program, summarize_failure
from standfast.agents.servers.resource_processes import check_not_suspended, choose_stop_wait_s
from standfast.agents.servers.server_process import (
    find_main_pid,
    has_main_process_ended,
    record_main_process,
    stop_server,
)
from standfast.decoding import UnreadableError, from_json
from standfast.linux.file_replacement import remove_file
from standfast.linux.process_table import (
    ProcessToStop,
    list_other_pids,
    list_process_tree,
    read_proc_file,
    read_start_time,
)
from standfast.linux.waiting import retry, wait_until
from standfast.resources.declaration import HANG_S
from standfast.this_machine.process_settings import parse_signal
from standfast.wire.resource_state import ResourceState

ANSWER_S_MAX = 20.0  # how long a stop retries a failing inspect command
COMMAND_DEPTH = 10  # from this depth on, a status check also runs monitor_cmd inside
_PAUSE_S = 0.5
_STOP_SIGNALS = "stop-signals"  # below the run directory
_UNANSWERED = (
    "unanswered-monitors"  # likewise; a file is as old as the first monitor_cmd that has not returned
)
_NO_DAEMON = re.compile(
    "Cannot connect to the Docker daemon at unix:|dial unix .*(no such file|connection refused)"
)
_NAME_IN_USE = "is already in use"
# Passed last, to take precedence: only the cluster restarts a container, and its logs survive an exit.
_OURS = ("--detach", "--restart=no", "--rm=false", "--name")


class _Health(Struct, frozen=True, rename="pascal"):
    status: str = ""


class _State(Struct, frozen=True, rename="pascal"):
    status: str = ""
    running: bool = False
    pid: int = 0
    exit_code: int = 0
    health: _Health | None = None

    @property
    def is_running(self) -> bool:
        """Whether the process exists. Podman still reports "running" if conmon was killed too."""
        return self.running and read_start_time(self.pid) is not None

    @property
    def is_unhealthy(self) -> bool:
        """Whether its own health check has used up its retries. During its start period, the status is "starting"."""
        return self.health == _Health("unhealthy")

    @property
    def exit_description(self) -> str:
        """The exit status as a message suffix, or ""."""
        return f"; it exited with status {self.exit_code}" if self.status == "exited" else ""


class _InspectedConfig(Struct, frozen=True, rename="pascal"):
    stop_signal: int | str = ""  # Podman before 5 has a number

    @property
    def signal(self) -> int:
        """The image's stop signal."""
        try:
            return parse_signal(str(self.stop_signal))
        except ValueError:  # the image names none
            return signal.SIGTERM


class _InspectOutput(Struct, frozen=True, rename="pascal"):
    state: _State
    config: _InspectedConfig = _InspectedConfig()


def _record_container(env: Mapping[str, str], found: _InspectOutput) -> None:
    """Record the init process and its stop signal, so that the container can be stopped without its engine."""
    record_main_process(env, found.state.pid)
    if _read_stop_signal(env) != found.config.signal:
        with suppress(OSError):
            write_file_atomically(locate_resource_run_file(env, _STOP_SIGNALS), b"%d" % found.config.signal)


def _read_stop_signal(env: Mapping[str, str]) -> int:
    try:
        return parse_signal(locate_resource_run_file(env, _STOP_SIGNALS).read_text())
    except OSError, ValueError:
        return signal.SIGTERM


def _is_hung(env: Mapping[str, str]) -> bool:
    """Return whether monitor_cmd has gone unanswered through a monitor and most of its repetition."""
    try:
        return time.time() - locate_resource_run_file(env, _UNANSWERED).stat().st_mtime > HANG_S * 0.75
    except OSError:
        return False


def _stop_init_process(
    env: Mapping[str, str], out: TextIO, found: _InspectOutput, name: str, wait_s: float
) -> None:
    """Stop a container's init process under the common stop policy instead of the container engine's."""
    pid, start = found.state.pid, read_start_time(found.state.pid)
    ending = ProcessStopper(env, out, wait_s=wait_s)

    def find_init() -> tuple[ProcessToStop, ...]:
        is_there = start is not None and read_start_time(pid) == start
        return (ProcessToStop(pid, f"container {name}", found.config.signal),) if is_there else ()

    while find_init():
        ending.signal_and_wait(find_init)


def _is_known_to_be_gone(env: Mapping[str, str], failure: Exception) -> bool:
    """Return whether the container is not running, although a query of its engine has ended with `failure`."""
    if locate_process_record(env).exists():
        return has_main_process_ended(env)
    return bool(_NO_DAEMON.search(str(failure))) and not _is_any_docker_container_running()


def _is_any_docker_container_running() -> bool:
    """Return whether a container has outlived the Docker daemon, as with live-restore.

    Each is the child of a containerd shim, which remains after the container's exit until the daemon returns.
    """
    shims = []
    for pid in list_other_pids():
        with suppress(OSError):
            if b"\0-namespace\0moby" in read_proc_file(pid, "cmdline"):
                shims.append(pid)
    return any(read_start_time(pid) is not None for pid in list_process_tree(*shims) if pid not in shims)


class _Engine(Struct, frozen=True):
    """The operations of the agent on one container engine."""

    program: str
    package: str

    def inspect(self, name: str) -> _InspectOutput | None:
        """Inspect a container. Return None if it does not exist."""
        ended = run_program((self.program, "container", "inspect", name), package=self.package)
        if ended.returncode != 0:
            named = ("--filter", f"name=^/?{re.escape(name)}$")  # Docker's names begin with a slash
            there = run_program(
                (self.program, "container", "ls", "--all", "--quiet", *named), package=self.package
            )
            if there.returncode == 0 and not there.stdout.strip():
                return None
            raise OperationError(Exit.GENERIC, f"cannot query {self.program}: {summarize_failure(ended)}")
        try:
            return from_json(ended.stdout, tuple[_InspectOutput, ...], bytes_max=REPORT_BYTES_MAX)[0]
        except (UnreadableError, IndexError) as error:
            raise OperationError(
                Exit.GENERIC, f"cannot parse the output of {self.program}: {error}"
            ) from None

    def create_container(self, env: Mapping[str, str], name: str) -> None:
        image = parameter(env, "image")
        options, command = (shlex.split(parameter(env, key)) for key in ("run_opts", "run_cmd"))
        made = (self.program, "run", *options, *_OURS, name, image, *command)
        shown = f"{self.program} run ... {image}"  # run_opts may set a password
        # The image may have to be fetched.
        ended = run_program(made, package=self.package, limit_s=time_left_s(env), shown=shown)
        if ended.returncode != 0 and self.program == "podman" and _NAME_IN_USE in ended.stderr:
            # After a crash, Podman's storage may have a container that its database lacks.
            run_program((self.program, "rm", "--force", "--storage", name), package=self.package, limit_s=60)
            ended = run_program(made, package=self.package, limit_s=time_left_s(env), shown=shown)
        if ended.returncode == 0:
            return
        reason = summarize_failure(ended).rpartition("Error: ")[2]
        if run_program((self.program, "image", "inspect", image), package=self.package).returncode == 0:
            raise OperationError(Exit.GENERIC, f'"{shown}" failed: {reason}')
        raise OperationError(
            Exit.GENERIC,
            f'image "{image}" is not on this node and cannot be pulled: {reason}; run on every node: '
            f"{self.program} pull {image}",
        )

    def remove(self, env: Mapping[str, str], out: TextIO, name: str) -> None:
        found = None
        try:
            found = retry(
                lambda: self.inspect(name),
                lambda error: (
                    isinstance(error, OperationError)
                    and error.status is Exit.GENERIC
                    and not _is_known_to_be_gone(env, error)
                ),
                min(ANSWER_S_MAX, time_left_s(env) / 2),
                _PAUSE_S,
            )
        except OperationError as failure:
            if find_main_pid(env) is None and not _is_known_to_be_gone(env, failure):
                raise
            log_line(out, f"stopping container {name} without its engine: {failure}")
        is_unhealthy = found is not None and found.state.is_unhealthy
        usual_s = FAILED_S if _is_hung(env) else choose_stop_wait_s(env, may_hang=is_unhealthy)
        wait_s = int(text) if (text := parameter(env, "shutdown_wait")) else usual_s
        if found is not None:
            if found.state.status == "paused":  # a paused container cannot handle signals
                run_program((self.program, "unpause", name), package=self.package)
            _stop_init_process(env, out, found, name, wait_s)
            try:
                if found.state.running:  # Podman 4.3 cannot remove it otherwise; see is_running
                    run_program((self.program, "stop", "-t", "0", name), package=self.package, limit_s=60)
                run_checked((self.program, "rm", "--force", name), package=self.package, limit_s=60)
            except OperationError as failure:
                if not has_main_process_ended(env):  # one that was started manually may have a restart policy
                    raise
                warn(out, f"container {name} has stopped, but was not removed: {failure}")
        # The engine can lose track of a running container, for example after a storage change.
        stop_server(env, out, wait_s=wait_s, number=_read_stop_signal(env))
        remove_file(locate_resource_run_file(env, _STOP_SIGNALS))
        remove_file(locate_resource_run_file(env, _UNANSWERED))

    def start(self, env: Mapping[str, str], out: TextIO) -> None:
        name = parameter(env, "name")
        found = self.inspect(name)
        if found is None or not found.state.is_running:
            self.remove(env, out, name)
            self.create_container(env, name)
            found = self.inspect(name)
        if found is None or not found.state.is_running:
            ending = "" if found is None else found.state.exit_description
            raise OperationError(
                Exit.GENERIC,
                f"container {name} stopped immediately after starting{ending}; see: {self.program} logs {name}",
            )
        _record_container(env, found)
        log_line(out, f"container {name} is running")

    def stop(self, env: Mapping[str, str], out: TextIO) -> None:
        self.remove(env, out, parameter(env, "name"))

    def status(self, env: Mapping[str, str], out: TextIO) -> None:
        name = parameter(env, "name")
        try:
            found = self.inspect(name)
        except OperationError as failure:  # such as while Docker is upgraded: its containers may run on
            if _is_known_to_be_gone(env, failure):
                raise OperationError(
                    Exit.NOT_RUNNING, f"container {name} is not running; {failure}"
                ) from None
            if find_main_pid(env) is None:
                raise
            log_line(out, f"{failure}; the main process of {name} is still running")
            return
        if found is not None and found.state.status == "paused":
            self.await_unpause(env, name)
            found = self.inspect(name)
        if found is None or not found.state.is_running:
            ending = "" if found is None else found.state.exit_description
            raise OperationError(Exit.NOT_RUNNING, f"container {name} is not running{ending}")
        _record_container(env, found)
        if found.state.health and found.state.health.status:
            report_state(out, ResourceState())  # tells the daemon that a hang would be noticed
        check_not_suspended(env, found.state.pid, f"container {name}")
        if get_check_depth(env) >= COMMAND_DEPTH:
            if found.state.is_unhealthy:
                raise NotReadyError(
                    f"container {name} fails its own health check; see: {self.program} inspect {name}"
                )
            self.run_monitor_command(env)

    def await_unpause(self, env: Mapping[str, str], name: str) -> None:
        """Raise OperationError if a container stays paused. A brief pause may be due to `docker commit`."""

        def is_unpaused() -> bool:
            found = self.inspect(name)
            return found is None or found.state.status != "paused"

        if not wait_until(is_unpaused, get_hang_timeout_s(env), _PAUSE_S):
            raise OperationError(Exit.GENERIC, f"container {name} is paused")

    def run_monitor_command(self, env: Mapping[str, str]) -> None:
        if check := shlex.split(parameter(env, "monitor_cmd")):
            prefix = (self.program, "exec", parameter(env, "name"))
            shown = " ".join((*prefix, check[0], "..."))
            marker = locate_resource_run_file(env, _UNANSWERED)
            with suppress(OSError):
                if not marker.exists():
                    write_file_atomically(marker, b"")
            try:
                run_checked(
                    (*prefix, *check), package=self.package, limit_s=get_probe_timeout_s(env), shown=shown
                )
            except OperationError as failure:
                raise NotReadyError(str(failure)) from failure
            finally:
                if time_left_s(env) > 0:
                    remove_file(marker)


def build_container_agent(program: str, package: str) -> Main:
    """Return the agent whose containers `program` runs."""
    engine = _Engine(program, package)
    return build_agent_entry_point(program, engine.start, engine.stop, engine.status)
