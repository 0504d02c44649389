"""Inspects the processes of a running server through the kernel.

Source: proc_pid(5), proc_pid_fdinfo(5), ss(8).
"""

import os
import pwd
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from standfast.agents.adopt.units import Unit
from standfast.agents.programs import run_checked

NODE_LOCAL_DIRECTORIES = (
    "/dev",
    "/proc",
    "/run",
    "/sys",
    "/tmp",
    "/var/lock",
    "/var/log",
    "/var/run",
    "/var/tmp",
)
"""Directories whose contents stay on the node."""


class RunningServer(Struct, frozen=True, kw_only=True):
    """The processes of a unit, with details of the main one."""

    unit: Unit
    pids: tuple[int, ...]
    program: str = ""
    arguments: tuple[str, ...] = ()
    user: str = ""
    directory: str = "/"


class ServerProfile(Struct, frozen=True, kw_only=True):
    """The result of inspecting a server.

    `type` and `attributes` define its resource. `data` lists the directories that move with the service,
    `per_node_paths` the
    paths of which each node has its own copy, and `units` its additional units. `takes_address` means that its agent
    binds it to the service's address. `unit_notes` apply only if the cluster runs its unit instead of its agent.
    """

    type: str
    attributes: dict[str, str]
    data: tuple[str, ...] = ()
    per_node_paths: tuple[str, ...] = ()
    users: tuple[str, ...] = ()
    units: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    unit_notes: tuple[str, ...] = ()
    takes_address: bool = True


def inspect_running_server(unit: Unit, pids: tuple[int, ...]) -> RunningServer:
    """Inspect the main process of a unit. Raises OSError."""
    if not pids:
        return RunningServer(unit=unit, pids=())
    process = Path(f"/proc/{pids[0]}")
    words = os.fsdecode((process / "cmdline").read_bytes()).rstrip("\0").split("\0")
    return RunningServer(
        unit=unit,
        pids=pids,
        program=_read_proc_link(pids[0], "exe").removesuffix(" (deleted)"),
        arguments=tuple(words[1:]),
        user=read_process_user(pids[0]),
        directory=_read_proc_link(pids[0], "cwd"),
    )


def has_same_file_system_view(server: RunningServer) -> bool:
    """Return whether the server resolves paths as this process does, without its own root or mounts."""
    process = Path(f"/proc/{server.pids[0]}")
    with suppress(OSError):
        return (process / "root").samefile("/") and (process / "cwd").samefile(server.directory)
    return False


def read_process_user(pid: int) -> str:
    """Return the user name of a process, or "" if it is unknown or the process has exited."""
    with suppress(OSError, KeyError):
        status = Path(f"/proc/{pid}/status").read_text(errors="replace")
        return pwd.getpwuid(int(status.partition("\nUid:")[2].split()[1])).pw_name
    return ""


def read_server_environment(server: RunningServer) -> dict[str, str]:
    """Return the environment with which the server was started."""
    text = os.fsdecode(Path(f"/proc/{server.pids[0]}/environ").read_bytes())
    return dict(entry.split("=", 1) for entry in text.split("\0") if "=" in entry)


def list_written_directories(server: RunningServer) -> tuple[str, ...]:
    """Return the directories of the files that the server has open for writing."""
    found = set[str]()
    for pid in server.pids:
        for link in Path(f"/proc/{pid}/fd").glob("*"):
            with suppress(OSError):
                flags = Path(f"/proc/{pid}/fdinfo/{link.name}").read_text().partition("flags:")[2].split()[0]
                file = Path(_read_proc_link(pid, f"fd/{link.name}"))
                if int(flags, 8) & os.O_ACCMODE and file.is_absolute() and file.is_file():
                    found.add(str(file.parent))
    return tuple(
        sorted(directory for directory in found if not is_path_under(directory, *NODE_LOCAL_DIRECTORIES))
    )


def list_non_system_libraries(server: RunningServer) -> set[str]:
    """Return the server's modules: the libraries that it has loaded from outside the system directories."""
    with suppress(OSError, IndexError):
        maps = Path(f"/proc/{server.pids[0]}/maps").read_text(errors="replace")
        named = re.findall(r" (/\S+\.so)(?: \(deleted\))?$", maps, re.MULTILINE)
        files = (_strip_chroot_prefix(server.pids[0], name) for name in set(named))
        return {
            file
            for file in files
            if "-linux-" not in file and not is_path_under(file, *NODE_LOCAL_DIRECTORIES)
        }
    return set()


def list_listen_addresses(server: RunningServer) -> set[str]:
    """Return the server's listen addresses; "*" means all local addresses."""
    return {"*" if host in {"0.0.0.0", "::"} else host for _, host, _ in list_listening_sockets(server)}


def list_listening_sockets(server: RunningServer) -> set[tuple[str, str, int]]:
    """Return the protocol, address and port of each socket. The address "*" covers both IPv4 and IPv6."""
    found = set[tuple[str, str, int]]()
    for line in run_checked(("ss", "--no-header", "-ltunp"), package="iproute2").splitlines():
        if not {int(pid) for pid in re.findall(r"pid=(\d+)", line)}.isdisjoint(server.pids):
            address, _, port = line.split()[4].rpartition(":")
            host = address.partition("%")[0].strip("[]").removeprefix("::ffff:")
            found.add((line.split()[0], host, int(port) if port.isdigit() else 0))
    return found


def extract_option_value(words: Sequence[str], *names: str) -> tuple[str, tuple[str, ...]]:
    """Return the last value of an option, "" without it, and the other words. -x takes -xV and -x V, --x also --x=V."""
    value, rest = "", list[str]()
    coming = iter(words)
    for word in coming:
        joined = next((start for start in _list_option_prefixes(names) if word.startswith(start)), "")
        if word in names:
            value = next(coming, "")
        elif joined:
            value = word.removeprefix(joined)
        else:
            rest.append(word)
    return value, tuple(rest)


def is_path_under(path: str, *directories: str) -> bool:
    """Return whether a path is one of these directories or inside one."""
    return any(f"{path}/".startswith(f"{directory.rstrip('/')}/") for directory in directories)


def _read_proc_link(pid: int, link: str) -> str:
    return _strip_chroot_prefix(pid, str(Path(f"/proc/{pid}/{link}").readlink()))


def _strip_chroot_prefix(pid: int, path: str) -> str:
    """Strip the chroot prefix that the kernel reports for a process with private mounts."""
    root = Path(f"/proc/{pid}/root")
    return (path.removeprefix(str(root.readlink()).rstrip("/")) or "/") if root.samefile("/") else path


def _list_option_prefixes(names: Sequence[str]) -> Iterator[str]:
    return (f"{name}=" if len(name) > 2 else name for name in names)
