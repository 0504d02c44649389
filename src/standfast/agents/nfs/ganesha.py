"""Runs nfs-ganesha, the user-space NFS server, for an nfsserver resource and its nfsclient exports.

The configuration is written to a file below /run, and a D-Bus call makes the server load an export and report the
result. The call is made even if the file is up to date, because the agent that wrote it may have been killed before
its call. A server started by an earlier release has no bus and is reloaded by a signal until it restarts.
"""

import fcntl
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

from msgspec import Struct, json, structs

from standfast.agents.contract import (
    Exit,
    OperationError,
    get_instance_name,
    get_probe_timeout_s,
    log_line,
    try_briefly,
)
from standfast.agents.nfs import ganesha_bus
from standfast.agents.nfs.ganesha_conf import ExportGrant, render_config
from standfast.agents.nfs.ganesha_signal import reload_exports
from standfast.agents.nfs.nfs_memory import assign_export_id, load_server_identity
from standfast.agents.nfs_common import get_state_directory, is_nfs_responding
from standfast.agents.program_output import open_output, output_path
from standfast.agents.programs import REPORT_BYTES_MAX
from standfast.agents.servers import server_process
from standfast.agents.servers.server_agent import create_config_directory
from standfast.agents.servers.unit_forwarding import stop_replaced_units
from standfast.decoding import UnreadableError, from_json
from standfast.linux.distribution import suggest_install
from standfast.linux.file_replacement import replace_file
from standfast.wire.paths import PREFIX_VARIABLE

PROGRAM = "ganesha.nfsd"
PACKAGES = "nfs-ganesha nfs-ganesha-vfs"
START_S = 60.0
DISK_S_MAX = 5.0  # how long a stop waits for the server's state directory

_MODULES = ("lib*/ganesha/libfsalvfs.so", "lib/*/ganesha/libfsalvfs.so")  # which is in a package of its own


class ServerState(Struct, frozen=True, kw_only=True):
    """The node's running server: its resource, state directory, name and export grants."""

    resource: str
    folder: str
    identity: str
    grants: tuple[ExportGrant, ...] = ()


def start(env: Mapping[str, str], out: TextIO) -> None:
    """Start the server without exports, unless it runs."""
    if server_process.find_main_pid(env) is None or not is_nfs_responding():
        _restart_server(env, out, ())


def recover(env: Mapping[str, str], out: TextIO) -> None:
    """Restart the server with its previous exports."""
    before = _read_server_state(env)
    _restart_server(
        env, out, before.grants if before is not None and before.resource == get_instance_name(env) else ()
    )


def stop(env: Mapping[str, str], out: TextIO) -> None:
    """Stop the server, unless it belongs to another resource."""
    server_process.stop_server(env, out)
    ganesha_bus.stop_bus(env, out)
    stop_replaced_units(env, "nfsserver")
    there = _read_server_state(env)
    if there is not None and there.resource == get_instance_name(env):
        _locate_state_file(env).unlink(missing_ok=True)


def status(env: Mapping[str, str], out: TextIO) -> None:
    """Raise OperationError if the server does not run, or does not answer."""
    server_process.check_main_process_running(env, PROGRAM)
    if not is_nfs_responding(limit_s=get_probe_timeout_s(env)):
        raise OperationError(
            Exit.GENERIC, f"{PROGRAM} is running but not responding; its output is in {output_path(env)}"
        )
    open_output(output_path(env), out).close()  # truncates an oversized file


def require_running_server(env: Mapping[str, str]) -> ServerState:
    """Return this node's server; raises OperationError if none runs."""
    there = _read_server_state(env)
    if there is None or server_process.find_main_pid(_build_server_environment(env, there)) is None:
        raise OperationError(
            Exit.NOT_RUNNING, f'{PROGRAM} is not running; an nfsserver with server="ganesha" must start it'
        )
    return there


def has_export_grant(env: Mapping[str, str], path: str) -> bool:
    """Return whether the running server exports a directory for this nfsclient resource."""
    return any(_is_own_export_grant(env, path, grant) for grant in require_running_server(env).grants)


def grant_export(
    env: Mapping[str, str], out: TextIO, path: str, clients: tuple[str, ...], permissions: tuple[str, ...]
) -> None:
    """Export a directory for this nfsclient resource. Raises OperationError with the server's error message.

    `clients` and `permissions` are as in Grant.
    """
    with _lock_exports(env):
        there = require_running_server(env)
        wanted = ExportGrant(
            resource=get_instance_name(env),
            path=path,
            number=assign_export_id(Path(there.folder), path),
            clients=clients,
            permissions=permissions,
        )
        others = (grant for grant in there.grants if not _is_own_export_grant(env, path, grant))
        refusal = _apply_export(env, out, structs.replace(there, grants=(*others, wanted)), wanted.number)
        if refusal:
            _apply_export(env, out, there, wanted.number)
            lacks_module = not any(any(Path("/usr").glob(place)) for place in _MODULES)
            more = f"; its output is in {output_path(_build_server_environment(env, there))}"
            advice = f"; {suggest_install(PACKAGES, 'install it with: ')}" if lacks_module else ""
            raise OperationError(
                Exit.NOT_INSTALLED if lacks_module else Exit.GENERIC,
                f"{PROGRAM} cannot export {path}: {refusal}{advice or more}",
            )


def revoke_export(env: Mapping[str, str], out: TextIO, path: str) -> None:
    """Remove this nfsclient resource's export, if the server is running.

    An unresponsive server is killed, because no client may write to a file system that the service is releasing.
    """
    with _lock_exports(env):
        there = _read_server_state(env)
        if there is None:
            return
        left = tuple(grant for grant in there.grants if not _is_own_export_grant(env, path, grant))
        number = next((grant.number for grant in there.grants if grant.path == path), None)
        if number is None:
            number = try_briefly(lambda: assign_export_id(Path(there.folder), path), DISK_S_MAX)
        if number is None:  # the disk has failed, and no grant is left for this path
            return
        refusal = _apply_export(env, out, structs.replace(there, grants=left), number)
        if refusal and server_process.find_main_pid(_build_server_environment(env, there)) is not None:
            log_line(out, f"killing {PROGRAM}, which still exports {path}: {refusal}")
            server_process.stop_server(_build_server_environment(env, there), out, wait_s=0)


def _restart_server(env: Mapping[str, str], out: TextIO, grants: tuple[ExportGrant, ...]) -> None:
    """Stop any remains of the server, then start it."""
    there = _read_server_state(env)
    if (
        there
        and there.resource != get_instance_name(env)
        and server_process.find_main_pid(_build_server_environment(env, there)) is not None
    ):
        raise OperationError(
            Exit.GENERIC, f"{there.resource} is running on this node; a node can have only one nfsserver"
        )
    server_process.stop_server(env, out)
    stop_replaced_units(env, "nfsserver")
    if is_nfs_responding():
        raise OperationError(Exit.GENERIC, "another NFS server is running on this node; stop it")
    directory = get_state_directory(env) / "ganesha"
    _write_config_and_state(
        env,
        ServerState(
            resource=get_instance_name(env),
            folder=str(directory),
            identity=load_server_identity(directory).identity,
            grants=grants,
        ),
    )
    config = _locate_state_file(env).with_name("ganesha.conf")
    words = (PROGRAM, "-F", "-L", "STDOUT", "-f", str(config), "-p", str(config.with_name("ganesha.pid")))
    ganesha_bus.start_bus(env, out, config.parent)
    with ganesha_bus.open_bus_address(config.parent) as address:
        command = server_process.Command(
            words=words,
            environment=(
                ("RES_OPTIONS", "timeout:1 attempts:1"),  # else it waits 20 s for a dead name server
                ("BLKID_FILE", os.devnull),  # file handles contain the UUID, and a cached one can be outdated
                (ganesha_bus.BUS_VARIABLE, address),
            ),
            package=PACKAGES,
        )
        server_process.start_server(
            env,
            command,
            out,
            lambda: is_nfs_responding() and ganesha_bus.is_listening(env, config.parent),
            START_S,
        )


def _apply_export(env: Mapping[str, str], out: TextIO, wanted: ServerState, number: int) -> str:
    """Apply the desired state of an export. Return the server's error, or "" on success."""
    _write_config_and_state(env, wanted)
    server = _build_server_environment(env, wanted)
    if server_process.find_main_pid(server) is None:
        return "it is not running"
    is_wanted = any(grant.number == number for grant in wanted.grants)
    if not ganesha_bus.was_started_with_bus(server):
        return reload_exports(server, out, number if is_wanted else None)
    config = _locate_state_file(env).with_name("ganesha.conf")
    if is_wanted:
        return ganesha_bus.add_or_update_export(env, config.parent, config, number)
    return ganesha_bus.drop_export(env, config.parent, number)


def _write_config_and_state(env: Mapping[str, str], wanted: ServerState) -> None:
    """Write the server's configuration and the agent's state file."""
    state, config = _locate_state_file(env), render_config(wanted.folder, wanted.identity, wanted.grants)
    for path, data in (
        (state.with_name("ganesha.conf"), os.fsencode(config)),
        (state, json.encode(wanted)),
    ):
        try:
            replace_file(path, data)
        except OSError as error:
            raise OperationError(Exit.GENERIC, f"{path} cannot be written: {error.strerror}") from None


def _read_server_state(env: Mapping[str, str]) -> ServerState | None:
    """Return the recorded state of this node's server, or None."""
    try:
        return from_json(_locate_state_file(env).read_bytes(), ServerState, bytes_max=REPORT_BYTES_MAX)
    except FileNotFoundError, UnreadableError:
        return None


def _locate_state_file(env: Mapping[str, str]) -> Path:
    """Return the path of the state file. A node has only one NFS server."""
    return (
        create_config_directory({PREFIX_VARIABLE: env.get(PREFIX_VARIABLE, "")}, "nfs-ganesha")
        / "exports.json"
    )


@contextmanager
def _lock_exports(env: Mapping[str, str]) -> Iterator[None]:
    """Lock the exports against changes by other agents."""
    with _locate_state_file(env).with_name("lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _build_server_environment(env: Mapping[str, str], there: ServerState) -> dict[str, str]:
    """Return the environment that identifies the server's process."""
    return {**env, "OCF_RESOURCE_INSTANCE": there.resource}


def _is_own_export_grant(env: Mapping[str, str], path: str, grant: ExportGrant) -> bool:
    """Return whether a grant is for this resource and path; one client may have several paths."""
    return (grant.resource, grant.path) == (get_instance_name(env), path)
