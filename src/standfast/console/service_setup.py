"""standfast console --enable: starts the console as a service, and pairs it with the cluster of this machine.

The command obtains each node's pairing code with its caller's own access, as root here and over ssh elsewhere. The
service keeps its unprivileged user, and ends up with the same pairings as if the codes had been typed into it.
"""

import getpass
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.command_line.declaration import Invocation
from standfast.conf.load import load_cluster
from standfast.conf.own_node import find_own_node
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.console.accounts.recovery import issue_login_url
from standfast.console.data_directory import DataDirectory, get_default_directory
from standfast.console.host_socket import LINE_BYTES_MAX, PairingReply, PairingRequest, send_request
from standfast.console.serving import describe_login, get_time_ms
from standfast.decoding import UnreadableError, from_json
from standfast.errors import ConfError, EngineError, RefusedError, StandfastError
from standfast.linux.diskless_node import refuse_if_diskless
from standfast.linux.files import read_file
from standfast.linux.systemd import Systemd, find_systemd
from standfast.linux.waiting import poll
from standfast.operations.cluster.shell_transport import ShellTransport
from standfast.operations.cluster.transport import NodeAccess
from standfast.ricci.identity import load_or_create_identity
from standfast.ricci.paths import build_ricci_paths
from standfast.this_machine.node_settings import find_name_override
from standfast.wire.paths import PREFIX_VARIABLE

UNIT = "standfast-console"
START_S_MAX = 90.0
POLL_S = 0.1  # systemd does not know when the console is ready


class _LocalCluster(Struct, frozen=True):
    """The cluster of this machine. The first of `nodes` is this machine."""

    name: str
    nodes: tuple[str, ...]


class _PairingOffer(Struct, frozen=True):
    """The part of the output of `standfast node pair --json` that is needed here."""

    code: str


def enable_console(args: Invocation, directory: DataDirectory) -> int:
    """Start the service, pair the nodes that are missing, print a login, and return the exit status.

    Raises StandfastError.
    """
    if os.geteuid() != 0:
        raise RefusedError(
            "only root can enable the console's service; run: sudo standfast console --enable",
            code="console-service",
        )
    if args.environ.get(PREFIX_VARIABLE) or (systemd := find_systemd()) is None:
        raise RefusedError(
            "this machine was not booted with systemd; run the console in the foreground: standfast console",
            code="console-service",
        )
    remedy = "run the console on the boot server, and pair each node with: standfast node pair"
    refuse_if_diskless("", "the console's accounts", remedy)
    cluster = _read_local_cluster(args.environ)
    codes = dict(args.pair or ())
    if unknown := sorted(codes.keys() - set(cluster.nodes if cluster else ())):
        raise RefusedError(
            f'"{unknown[0]}" is not a node of this machine\'s cluster; "standfast status" lists the nodes',
            code="console-service",
        )
    _start_service(systemd, directory)
    args.print_line(f"The console runs as the service {UNIT}, and starts at boot.")
    if cluster is None:
        args.print_line(
            "This machine is in no cluster. Add or create one in the console, or repeat this command after: "
            "standfast cluster setup"
        )
    is_usable = cluster is None or _pair_cluster(args, directory, cluster, codes)
    url = issue_login_url(directory, "admin", get_time_ms)
    args.out.write("\n" + describe_login(url, directory.public_certificate))
    return 0 if is_usable else 1


def _read_local_cluster(environ: Mapping[str, str]) -> _LocalCluster | None:
    """Return the cluster whose cluster.conf names this machine, or None. Raises ConfError."""
    path = build_ricci_paths("").node.cluster_conf
    try:
        cluster = load_cluster(str(path), read_file(path, BYTES_MAX))
    except FileNotFoundError:
        return None
    except OSError as failure:
        raise ConfError(
            f"{path}: cannot read: {failure.strerror}; check it with: standfast config check",
            code="conf-unreadable",
        ) from failure
    if (own := find_own_node(cluster, find_name_override(environ), os.uname().nodename)) is None:
        return None
    return _LocalCluster(cluster.name, tuple(dict.fromkeys(node.name for node in (own, *cluster.nodes))))


def _start_service(systemd: Systemd, directory: DataDirectory) -> None:
    """Start the unit unless it runs, and enable it once the console answers. Raises StandfastError."""
    if not systemd.is_active(UNIT):
        systemd.stop(UNIT)  # it may be waiting for its next restart
        _refuse_foreground_console(directory)
        systemd.start(UNIT)
    for _ in poll(START_S_MAX, POLL_S):
        if not systemd.is_active(UNIT):
            systemd.stop(UNIT)  # or it would be restarted for ever
            raise EngineError(
                f"the console's service has exited; for the cause, see: journalctl -u {UNIT} -n 20",
                code="console-service",
            )
        with suppress(OSError, UnreadableError):
            send_request(directory, PairingRequest())
            systemd.enable(UNIT)
            return
        refuse_unused_directory(directory, DataDirectory(get_default_directory({}, 0)))
    raise _make_silence_error(directory.host_socket)


def refuse_unused_directory(directory: DataDirectory, default: DataDirectory) -> None:
    """Raise RefusedError if no console has used `directory`, and one answers in the service's `default` directory."""
    if directory.lock.exists():
        return
    try:
        send_request(default, PairingRequest())
    except OSError, UnreadableError:
        return
    if not directory.lock.exists():  # both may be one directory, whose console has just started
        raise RefusedError(
            f"{directory.path}: the console's service keeps its data in {default.path}; omit --data: "
            "standfast console --enable",
            code="console-service",
        )


def _refuse_foreground_console(directory: DataDirectory) -> None:
    """Raise RefusedError if root runs a console in the directory, which systemd would give to the service's user."""
    if not directory.lock.exists() or directory.path.stat().st_uid != 0:
        return
    try:
        os.close(directory.create_and_lock())
    except StandfastError as failure:
        if failure.code != "console-running":
            raise
        raise RefusedError(
            "a console is running in the foreground; stop it, then repeat: standfast console --enable",
            code="console-running",
        ) from failure


def _pair_cluster(
    args: Invocation, directory: DataDirectory, cluster: _LocalCluster, given: Mapping[str, str]
) -> bool:
    """Pair the nodes that do not accept the console yet, and print the result. Return whether any node accepts it."""
    fingerprint = load_or_create_identity(build_ricci_paths("").identity, cluster.nodes[0]).fingerprint
    paired = _ask_console(directory, PairingRequest(fingerprint)).paired
    if missing := [node for node in cluster.nodes if node not in paired]:
        args.print_line(f"Pairing it with {', '.join(missing)}")
        fetched, errors = _fetch_codes(args, [node for node in missing if node not in given])
        codes = {node: code for node in missing if (code := given.get(node) or fetched.get(node))}
        reply = _ask_console(directory, PairingRequest(fingerprint, codes))
        paired = reply.paired
        for error in (errors | reply.errors).values():
            args.print_error(f"warning: {error}")
    if paired:
        args.print_line(f"It manages cluster {cluster.name}, with root access to {', '.join(paired)}.")
    if missing := [node for node in cluster.nodes if node not in paired]:
        args.print_error(
            f"warning: the console does not reach {', '.join(missing)}; once that is fixed, repeat: "
            "standfast console --enable"
        )
    return bool(paired)


def _fetch_codes(args: Invocation, nodes: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
    """Run `standfast node pair` on the nodes, which also starts their agents. Return the codes and the errors by node."""
    is_terminal = args.stdin is not None and args.stdin.isatty()
    codes: dict[str, str] = {}
    with ShellTransport(
        args.environ, ssh_user=args.ssh_user or "", ask_password=getpass.getpass if is_terminal else None
    ) as transport:
        access = NodeAccess(transport)
        errors = access.try_connect(nodes)

        def fetch_code(node: str) -> None:
            by_hand = f'run "standfast node pair" there, and use --pair {node}=CODE'
            if transport.uses_agent(node):
                errors[node] = f"{node}: a management agent gives out no pairing code; {by_hand}"
                return
            try:
                output = access.run(node, "node", "pair", "--json")
                line = output.rstrip().rpartition("\n")[2]  # login scripts may print before it
                codes[node] = from_json(line, _PairingOffer, bytes_max=LINE_BYTES_MAX).code
            except StandfastError as error:
                errors[node] = str(error)
            except UnreadableError:
                errors[node] = f"{node}: printed no pairing code; {by_hand}"

        access.map([node for node in nodes if node not in errors], fetch_code)
    return codes, errors


def _ask_console(directory: DataDirectory, request: PairingRequest) -> PairingReply:
    try:
        return send_request(directory, request)
    except (OSError, UnreadableError) as failure:
        raise _make_silence_error(directory.host_socket) from failure


def _make_silence_error(path: Path) -> EngineError:
    return EngineError(
        f"{path}: the console's service does not answer; restart it with: systemctl restart {UNIT}",
        code="console-service",
    )
