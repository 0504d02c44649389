"""The transport of the command line: a node is reached locally, through a paired management agent, or over ssh."""

import os
import pwd
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Event
from typing import Self

from msgspec import Struct
from msgspec.structs import replace

from standfast.decoding import collapse_to_line
from standfast.errors import StandfastError, UnreachableError
from standfast.operations.cluster.transport import STEP_S_MAX, CommandOutput, NodeCommand
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.steps import node_steps

CONNECT_S = 15
_RELAY = (sys.executable, "-I", "-m", "standfast.console.nodes.relay")
_SSH_OPTIONS = (
    f"ConnectTimeout={CONNECT_S}",
    "ServerAliveInterval=15",
    "ControlMaster=auto",
    "ControlPersist=1800",
)
# Closes the shared connections when its input ends, which happens even if the command is killed.
_CLOSE_CONNECTIONS = (
    'read -r _; for path in "$1"/*; do [ -S "$path" ] && ssh -S "$path" -O exit unused; done; rm -rf "$1"'
)
_AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec "$@"; else exec env LC_MESSAGES=C sudo {options} -- "$@"; fi'
_PASSWORD_REQUIRED = ("sudo: a password", "interactive authentication is required")  # from sudo, from sudo-rs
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
    *(
        (text, "run this command on a terminal, or allow sudo without a password")
        for text in _PASSWORD_REQUIRED
    ),
    ("standfast: ", "install the same release of Standfast there"),
    ("sudo", "check the password and that the user may run standfast with sudo, or use --ssh-user root"),
    ("", 'check that it is up and runs sshd, or run "standfast node pair" there and use --pair {node}=CODE'),
)


def parse_node_name(text: str) -> str:
    """Return `text` if it is a host name or an IP address. Raises ValueError."""
    if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_.:-]{0,254}", text):
        raise ValueError("expected a host name or an IP address")
    return text


class _Route(Struct, frozen=True):
    """A way to run a command on a node. `account` is the local user who runs it, if that is not the current one."""

    kind: str  # "local", "agent" or "ssh"
    account: pwd.struct_passwd | None = None
    may_prompt: bool = False
    password: str = ""  # for sudo


class ShellTransport:
    """A context manager that holds the connections of one command."""

    def __init__(
        self,
        environ: Mapping[str, str],
        *,
        ssh_user: str = "",
        pairings: Sequence[tuple[str, str]] = (),
        ask_password: Callable[[str], str] | None = None,
    ) -> None:
        """`pairings` are nodes with their pairing codes. Without `ask_password`, neither sudo nor ssh prompts."""
        self._environ, self._ssh_user, self._pairings = environ, ssh_user, pairings
        self._ask_password = ask_password
        self._prefix = environ.get(PREFIX_VARIABLE, "")
        self._own_name = find_node_name(environ).lower()
        self._routes: dict[str, _Route] = {}
        self._plain_hosts: set[str] = set()  # these run sh instead of standfast
        self._password = ""
        self._cleanup = ExitStack()
        self._socket_directories: dict[pwd.struct_passwd | None, str] = {}

    def __enter__(self) -> Self:
        for node, code in self._pairings:
            output = self._run_process((*_RELAY, "pair", node), _Route("agent"), code, STEP_S_MAX, Event())
            if output.status:
                raise UnreachableError(output.stderr.strip(), code="node-access")
        accounts: list[pwd.struct_passwd | None] = [None]
        if os.geteuid() == 0 and (user := self._environ.get("SUDO_USER", "root")) != "root":
            with suppress(KeyError):
                accounts.insert(0, pwd.getpwnam(user))
        for account in accounts:
            # TMPDIR may be private to root, or too long for a socket.
            directory = self._socket_directories[account] = tempfile.mkdtemp(prefix="standfast-", dir="/tmp")
            if account is not None:
                os.chown(directory, account.pw_uid, account.pw_gid)
            command = ("/bin/sh", "-c", _CLOSE_CONNECTIONS, "sh", directory)
            closer = self._start_process(command, _Route("ssh", account), subprocess.DEVNULL)
            self._cleanup.enter_context(closer)
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def is_local(self, node: str) -> bool:
        """Return True if `node` names this machine."""
        name, own = node.lower(), self._own_name
        return own in (name, name.partition(".")[0]) or name == own.partition(".")[0]

    def uses_agent(self, node: str) -> bool:
        """Return True if the connection to a node is through its management agent."""
        return node in self._routes and self._routes[node].kind == "agent"

    def try_connect(self, nodes: Sequence[str]) -> dict[str, str]:
        """Connect to the nodes, prompting on a terminal if necessary. Return the errors by node."""
        return self._connect(nodes, may_prompt=True)

    def list_reachable(self, nodes: Sequence[str]) -> list[str]:
        """Connect to the nodes without prompting, and return those that can be reached."""
        errors = self._connect(nodes, may_prompt=False)
        return [node for node in nodes if node not in errors]

    def _connect(self, nodes: Sequence[str], *, may_prompt: bool) -> dict[str, str]:
        errors, names = {}, []
        for node in nodes:
            try:  # cluster.conf accepts any name, and ssh may pass it to a shell
                names.append(node if self.is_local(node) else parse_node_name(node))
            except ValueError as invalid:
                errors[node] = f"cannot connect to {node!r}: {invalid}; correct the name in cluster.conf"
        new = [node for node in names if node not in self._routes]
        with ThreadPoolExecutor(len(new) or 1) as pool:
            attempts = dict(zip(new, pool.map(self._find_route, new), strict=True))
        for node, attempt in attempts.items():
            route, error = self._prompt_for_access(node, *attempt) if may_prompt else attempt
            if not error:
                self._routes[node] = route
            elif route.kind == "agent":
                errors[node] = error
            else:
                remedy = next(text for symptom, text in _REMEDIES if symptom in error)
                errors[node] = f"{node}: cannot run commands there ({error}); {remedy.format(node=node)}"
        return errors

    def run_command(self, node: str, command: NodeCommand, interrupted: Event) -> CommandOutput:
        """Run a command on a connected node. One without a timeout is terminated when `interrupted` is set."""
        return self._run_on_route(node, self._routes[node], command, interrupted)

    def run_script(self, host: str, script: str, *arguments: str) -> str:
        """Run a shell script as root over ssh on a machine without Standfast. Raises StandfastError if it fails."""
        self._plain_hosts.add(host)
        if errors := self.try_connect([host]):
            raise UnreachableError(errors[host], code="node-access")
        output = self.run_command(host, NodeCommand(("-ec", script, "sh", *arguments)), Event())
        if output.status:
            raise StandfastError(f"{host}: {collapse_to_line(output.stderr, 400)}", code="step-failed")
        return output.stdout

    def _list_routes(self, node: str) -> Iterator[_Route]:
        if self.is_local(node) and node not in self._plain_hosts:
            yield _Route("local")
            return
        peers = Path(paths_under(self._prefix).state_dir, node_steps.PEERS_DIRECTORY)
        if os.access(peers / f"{node.lower()}.json", os.R_OK) and not (
            self._ssh_user or node in self._plain_hosts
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
        if self._ask_password is None:
            return route, error
        if route.kind == "ssh" and ("Permission denied" in error or "Host key verification" in error):
            error = self._test_route(node, replace(route, may_prompt=True))
        if any(text in error for text in _PASSWORD_REQUIRED):
            route = replace(route, password=self._password)
            if not self._password or (error := self._test_route(node, route)):
                with suppress(EOFError):
                    self._password = self._ask_password(f"sudo password on {node}: ")
                    route = replace(route, password=self._password)
                    error = self._test_route(node, route)
        return route, error

    def _test_route(self, node: str, route: _Route) -> str:
        # --version starts faster, but a management agent accepts only subcommands.
        probe = ("cluster", "version", "--help") if route.kind == "agent" else ("--version",)
        arguments = ("-c", "true") if node in self._plain_hosts else probe
        output = self._run_on_route(node, route, NodeCommand(arguments), Event())
        last_line = output.stderr.strip().rpartition("\n")[2] or f"exit status {output.status}"
        return collapse_to_line(last_line, 400) if output.status else ""

    def _run_on_route(
        self, node: str, route: _Route, request: NodeCommand, interrupted: Event
    ) -> CommandOutput:
        arguments = request.arguments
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
            command += ["-l", self._ssh_user] if self._ssh_user else []
            command += [
                "--",
                node,
                shlex.join((*as_root, "sh" if node in self._plain_hosts else "standfast", *arguments)),
            ]
        password = f"{route.password}\n" if route.password else ""
        return self._run_process(command, route, password + request.stdin, request.timeout_s, interrupted)

    def _run_process(
        self, command: Sequence[str], route: _Route, stdin: str, timeout_s: float | None, interrupted: Event
    ) -> CommandOutput:
        try:
            with self._start_process(command, route, subprocess.PIPE) as process:
                try:
                    out, err = (
                        process.communicate(stdin, timeout_s)
                        if timeout_s
                        else _wait_unless_interrupted(process, stdin, interrupted)
                    )
                finally:
                    process.kill()
                return CommandOutput(process.returncode, out, err)
        except subprocess.TimeoutExpired:
            error = f"timed out after {timeout_s:.0f} s"
        except OSError as failure:
            error = f"{command[0]}: {failure.strerror}"
        return CommandOutput(node_steps.CONNECTION_FAILED, stderr=error)

    def _start_process(self, command: Sequence[str], route: _Route, output: int) -> subprocess.Popen[str]:
        account, environ = route.account, dict(self._environ)
        if account is not None:
            environ.update(HOME=account.pw_dir, USER=account.pw_name, LOGNAME=account.pw_name)
        return subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            encoding="utf-8",
            errors="replace",
            cwd="/",
            env=environ,
            user=account.pw_uid if account else None,
            group=account.pw_gid if account else None,
            extra_groups=os.getgrouplist(account.pw_name, account.pw_gid) if account else None,
            start_new_session=not route.may_prompt,
        )


def _wait_unless_interrupted(
    process: subprocess.Popen[str], stdin: str | None, interrupted: Event
) -> tuple[str, str]:
    while not interrupted.is_set():
        with suppress(subprocess.TimeoutExpired):
            return process.communicate(stdin, 0.5)
        stdin = None
    raise KeyboardInterrupt
