"""Runs standfast commands and node steps as root on any node: locally, through a paired management agent, or over ssh.

Keys, passwords and configurations travel on standard input, never as arguments.
"""

import getpass
import os
import pwd
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Self, TypeVar

from msgspec import Struct, json
from msgspec.structs import replace

from standfast.command_line.declaration import Invocation, Option
from standfast.decoding import UnreadableError, collapse_to_line
from standfast.errors import StandfastError, UnreachableError
from standfast.this_machine.node_settings import find_node_name
from standfast.wire import node_steps
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

T = TypeVar("T")

CONNECT_S = 15
STEP_S_MAX = 180.0
_RELAY = (sys.executable, "-I", "-m", "standfast.console.nodes.relay")
_SSH_OPTIONS = (
    f"ConnectTimeout={CONNECT_S}",
    "ServerAliveInterval=15",
    "ControlMaster=auto",
    "ControlPersist=1800",
)
_AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec "$@"; else exec env LC_MESSAGES=C sudo {options} -- "$@"; fi'
_REMEDIES = (
    ("Host key verification", "verify its host key by logging in once with: ssh {node}"),
    ("resolve hostname", "check the name, or add it to /etc/hosts on every node"),
    (
        "Permission denied",
        (
            "install your key (ssh-copy-id {node}), keep your ssh agent (sudo --preserve-env=SSH_AUTH_SOCK), "
            "or use --ssh-user or --pair"
        ),
    ),
    ("sudo: a password", "run this command on a terminal, or allow sudo without a password"),
    ("standfast: ", "install the same release of Standfast there"),
    ("sudo", "check the password and that the user may run standfast with sudo, or use --ssh-user root"),
    ("", 'check that it is up and runs sshd, or run "standfast pair" there and use --pair {node}=CODE'),
)


def parse_node_name(text: str) -> str:
    """Return `text` if it is a host name or an IP address. Raises ValueError."""
    if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_.:-]{0,254}", text):
        raise ValueError("expected a host name or an IP address")
    return text


def _parse_pairing(text: str) -> tuple[str, str]:
    node, _, code = text.partition("=")
    if not code:
        raise ValueError('expected NODE=CODE, with the code that "standfast pair" prints on that node')
    return parse_node_name(node), code


ACCESS_OPTIONS = (
    Option("--ssh-user <user>", "Log in to other nodes as this user (default: as ssh does for you)"),
    Option(
        "--pair <node=code>...",
        'Reach a node through its management agent from now on, with the code from "standfast pair"',
        convert=_parse_pairing,
    ),
)


class _Route(Struct, frozen=True):
    """A way to run a command on a node. `account` is the local user who runs it, if that is not the current one."""

    kind: str  # "local", "agent" or "ssh"
    account: pwd.struct_passwd | None = None
    may_prompt: bool = False
    password: str = ""  # for sudo


class NodeAccess:
    """A context manager that holds the connections of one command, which must declare ACCESS_OPTIONS."""

    def __init__(self, args: Invocation) -> None:
        self._args = args
        self._prefix = args.environ.get(PREFIX_VARIABLE, "")
        self._own_name = find_node_name(args.environ).lower()
        self._routes: dict[str, _Route] = {}
        self._plain_hosts: set[str] = set()  # these run sh instead of standfast
        self._password = ""
        self._cleanup = ExitStack()
        self._socket_directories: dict[pwd.struct_passwd | None, str] = {}
        self._is_interrupted = False

    def __enter__(self) -> Self:
        for node, code in self._args.values.get("pair") or ():
            result = self._run_process((*_RELAY, "pair", node), _Route("agent"), code, STEP_S_MAX)
            if result.returncode:
                raise UnreachableError(result.stderr.strip(), code="node-access")
        accounts: list[pwd.struct_passwd | None] = [None]
        if os.geteuid() == 0 and (user := self._args.environ.get("SUDO_USER", "root")) != "root":
            with suppress(KeyError):
                accounts.insert(0, pwd.getpwnam(user))
        for account in accounts:
            # TMPDIR may be private to root, or too long for a socket.
            directory = self._cleanup.enter_context(
                tempfile.TemporaryDirectory(prefix="standfast-", dir="/tmp", ignore_cleanup_errors=True)
            )
            if account is not None:
                os.chown(directory, account.pw_uid, account.pw_gid)
            self._socket_directories[account] = directory
        return self

    def __exit__(self, *_: object) -> None:
        with self._cleanup:
            for account, directory in self._socket_directories.items():
                for path in Path(directory).iterdir():
                    command = ("ssh", "-S", str(path), "-O", "exit", "unused")
                    self._run_process(command, _Route("ssh", account), "", CONNECT_S)

    def is_local(self, node: str) -> bool:
        """Return True if `node` names this machine."""
        name, own = node.lower(), self._own_name
        return own in (name, name.partition(".")[0]) or name == own.partition(".")[0]

    def connect(self, nodes: Iterable[str]) -> None:
        """Connect to all nodes. Raises UnreachableError with a line for each one that cannot be reached."""
        if errors := self.try_connect(nodes):
            raise UnreachableError("\n".join(errors.values()), code="node-access")

    def try_connect(self, nodes: Iterable[str]) -> dict[str, str]:
        """Connect to the nodes, prompting on a terminal if necessary. Return the errors by node."""
        errors, names = {}, []
        for node in nodes:
            try:  # cluster.conf accepts any name, and ssh may pass it to a shell
                names.append(node if self.is_local(node) else parse_node_name(node))
            except ValueError as invalid:
                errors[node] = f"cannot connect to {node!r}: {invalid}; correct the name in cluster.conf"
        attempts = self.map([node for node in names if node not in self._routes], self._find_route)
        is_terminal = self._args.stdin is not None and self._args.stdin.isatty()
        for node, attempt in attempts.items():
            route, error = self._prompt_for_access(node, *attempt) if is_terminal else attempt
            if not error:
                self._routes[node] = route
            elif route.kind == "agent":
                errors[node] = error
            else:
                remedy = next(text for symptom, text in _REMEDIES if symptom in error)
                errors[node] = f"{node}: cannot run commands there ({error}); {remedy.format(node=node)}"
        return errors

    def map(self, nodes: Iterable[str], work: Callable[[str], T]) -> dict[str, T]:
        """Call `work` for all nodes in parallel and wait for all. Raises one StandfastError with every failure.

        An interrupt abandons commands without a timeout, and lets the others finish so that they can be undone.
        """
        names, self._is_interrupted = list(nodes), False
        with ThreadPoolExecutor(len(names) or 1) as pool:
            try:
                futures = {node: pool.submit(work, node) for node in names}
                outcomes = [future.exception() for future in futures.values()]
            except KeyboardInterrupt:
                self._is_interrupted = True
                raise
        if errors := [error for error in outcomes if isinstance(error, StandfastError)]:
            raise StandfastError("\n".join(map(str, errors)), code=errors[0].code)
        return {node: future.result() for node, future in futures.items()}

    def run(self, node: str, *arguments: str, stdin: str = "", timeout_s: float | None = STEP_S_MAX) -> str:
        """Run `standfast ARGUMENTS` on a connected node and return its output. Raises StandfastError if it fails.

        A management agent accepts only the commands in command_line/remote_table.py.
        """
        result = self._run_on_route(node, self._routes[node], arguments, stdin, timeout_s)
        if result.returncode:
            error = result.stderr.strip() or f"exit status {result.returncode}"
            raise StandfastError(f'{node}: "standfast {arguments[0]}" failed: {error}', code="step-failed")
        return result.stdout

    def run_step(
        self, node: str, step: node_steps.NodeStep, timeout_s: float | None = STEP_S_MAX
    ) -> node_steps.StepResult:
        """Run a step on a connected node. Raises StandfastError if it fails."""
        request = json.encode(step).decode()
        output = self._run_on_route(node, self._routes[node], node_steps.STEP_COMMAND[1:], request, timeout_s)
        line = output.stdout.rstrip().rpartition("\n")[2]  # login scripts may print before it
        try:
            result = node_steps.decode_result(line)
        except UnreadableError as error:
            is_lost = output.returncode == node_steps.CONNECTION_FAILED
            raise UnreachableError(
                f"{node}: no valid response ({collapse_to_line(output.stderr, 200)})",
                remedy="check that it is up" if is_lost else "install the same release of Standfast there",
                code="node-access",
            ) from error
        if result.error:
            raise StandfastError(f"{node}: {result.error}", code=result.code)
        return result

    def run_script(self, host: str, script: str, *arguments: str) -> str:
        """Run a shell script as root over ssh on a machine without Standfast. Raises StandfastError if it fails."""
        self._plain_hosts.add(host)
        self.connect([host])
        result = self._run_on_route(
            host, self._routes[host], ("-ec", script, "sh", *arguments), "", STEP_S_MAX
        )
        if result.returncode:
            raise StandfastError(f"{host}: {collapse_to_line(result.stderr, 400)}", code="step-failed")
        return result.stdout

    def _list_routes(self, node: str) -> Iterator[_Route]:
        if self.is_local(node) and node not in self._plain_hosts:
            yield _Route("local")
            return
        peers = Path(paths_under(self._prefix).state_dir, node_steps.PEERS_DIRECTORY)
        if os.access(peers / f"{node.lower()}.json", os.R_OK) and not (
            self._args.ssh_user or node in self._plain_hosts
        ):
            yield _Route("agent")
        yield from (_Route("ssh", account) for account in self._socket_directories)

    def _find_route(self, node: str) -> tuple[_Route, str]:
        """Return the first route that works without a prompt, or else the preferred route and its error."""
        failures = []
        for route in self._list_routes(node):
            if not (error := self._test_route(node, route)):
                return route, ""
            failures.append((route, error))
        return failures[0]

    def _prompt_for_access(self, node: str, route: _Route, error: str) -> tuple[_Route, str]:
        if route.kind == "ssh" and ("Permission denied" in error or "Host key verification" in error):
            error = self._test_route(node, replace(route, may_prompt=True))
        if "sudo: a password" in error:
            route = replace(route, password=self._password)
            if not self._password or (error := self._test_route(node, route)):
                with suppress(EOFError):
                    self._password = getpass.getpass(f"sudo password on {node}: ")
                    route = replace(route, password=self._password)
                    error = self._test_route(node, route)
        return route, error

    def _test_route(self, node: str, route: _Route) -> str:
        arguments = ("-c", "true") if node in self._plain_hosts else ("version", "--help")
        result = self._run_on_route(node, route, arguments, "", STEP_S_MAX)
        last_line = result.stderr.strip().rpartition("\n")[2] or f"exit status {result.returncode}"
        return collapse_to_line(last_line, 400) if result.returncode else ""

    def _run_on_route(
        self, node: str, route: _Route, arguments: Sequence[str], stdin: str, timeout_s: float | None
    ) -> subprocess.CompletedProcess[str]:
        as_root = ("sh", "-c", _AS_ROOT.format(options='-k -S -p ""' if route.password else "-n"), "sh")
        if route.kind == "agent":
            command = [*_RELAY, "run", node, *arguments]
        elif route.kind == "local":
            program = str(Path(sys.executable).with_name("standfast"))
            command = [*(() if self._prefix else as_root), program, *arguments]
        else:
            command = ["ssh", "-T", "-S", f"{self._socket_directories[route.account]}/%C"]
            command += [f"-o{option}" for option in _SSH_OPTIONS]
            command += [] if route.may_prompt else ["-oBatchMode=yes"]
            command += ["-l", self._args.ssh_user] if self._args.ssh_user else []
            command += [
                "--",
                node,
                shlex.join((*as_root, "sh" if node in self._plain_hosts else "standfast", *arguments)),
            ]
        password = f"{route.password}\n" if route.password else ""
        return self._run_process(command, route, password + stdin, timeout_s)

    def _run_process(
        self, command: Sequence[str], route: _Route, stdin: str, timeout_s: float | None
    ) -> subprocess.CompletedProcess[str]:
        """Run a local process. One without a timeout is terminated when `map` is interrupted."""
        account, environ = route.account, dict(self._args.environ)
        if account is not None:
            environ.update(HOME=account.pw_dir, USER=account.pw_name, LOGNAME=account.pw_name)
        try:
            with subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
                cwd="/",
                env=environ,
                user=account.pw_uid if account else None,
                group=account.pw_gid if account else None,
                extra_groups=os.getgrouplist(account.pw_name, account.pw_gid) if account else None,
                start_new_session=not route.may_prompt,
            ) as process:
                try:
                    out, err = (
                        process.communicate(stdin, timeout_s) if timeout_s else self._wait(process, stdin)
                    )
                finally:
                    process.kill()
                return subprocess.CompletedProcess(command, process.returncode, out, err)
        except subprocess.TimeoutExpired:
            error = f"timed out after {timeout_s:.0f} s"
        except OSError as failure:
            error = f"{command[0]}: {failure.strerror}"
        return subprocess.CompletedProcess(command, node_steps.CONNECTION_FAILED, "", error)

    def _wait(self, process: subprocess.Popen[str], stdin: str | None) -> tuple[str, str]:
        while not self._is_interrupted:
            with suppress(subprocess.TimeoutExpired):
                return process.communicate(stdin, 0.5)
            stdin = None
        raise KeyboardInterrupt
