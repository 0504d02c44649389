"""Inspects this machine's disk for `standfast replica mirror`, and makes it one end of a DRBD resource.

Source: drbd.conf(5) and drbdadm(8) of DRBD 8.4 and 9.
"""

import fcntl
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec import ValidationError, convert

from standfast.decoding import collapse_to_line
from standfast.errors import RefusedError
from standfast.linux.block_device import DirectDisk, find_stable_path, require_suitable_disk
from standfast.linux.distribution import suggest_install
from standfast.linux.file_replacement import remove_file, replace_file_durably
from standfast.linux.programs import run_program
from standfast.resources.agent_call import AGENT_PATH
from standfast.resources.drbd_config import HANDLER_SUBCOMMAND, DrbdConfig, parse_config
from standfast.wire.steps.drbd_steps import (
    FIRST_PORT,
    MIN_SIZES,
    CreateMirror,
    InspectMirrorDisk,
    Mirror,
    MirrorFacts,
    MirrorHost,
    RemoveMirror,
)
from standfast.wire.steps.node_steps import StepResult

RUN_S_MAX = 1500  # mkfs on a large disk
_PROBED_PORTS = range(FIRST_PORT, FIRST_PORT + 100)
_ERASED_BYTES = 1 << 20  # at each end; enough for a disk to count as empty
_DIRECTORY = Path("/etc/drbd.d")
_HEADER_START = "# Created by standfast replica mirror"
_PACKAGES = {"drbdadm": "drbd-utils", "mkfs.ext4": "e2fsprogs", "mkfs.xfs": "xfsprogs"}


def run_step(step: InspectMirrorDisk | CreateMirror | RemoveMirror) -> StepResult:
    """Run one step. Raises StandfastError and OSError."""
    if isinstance(step, InspectMirrorDisk):
        return StepResult(mirror=_inspect_disk(step))
    with _lock_resources():
        if isinstance(step, RemoveMirror):
            return StepResult(changed=_remove_mirror(step.mirror))
        _create_mirror(step.mirror, step.secret)
    return StepResult(changed=True)


@contextmanager
def _lock_resources() -> Iterator[None]:
    """Wait for other steps and their programs. A step or its mkfs keeps running when the command is interrupted."""
    descriptor = os.open(_DIRECTORY, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        os.set_inheritable(descriptor, True)
        yield
    finally:
        os.close(descriptor)


def render_resource(mirror: Mirror, secret: str, program: str, *, is_drbd_9: bool) -> str:
    """Return the resource file. `program` is the path of the standfast command."""
    aliases = [f"{host.hostname}={host.node}" for host in mirror.hosts if host.hostname != host.node]
    fencing = "fencing resource-and-stonith;"
    net = f'protocol C; cram-hmac-alg sha256; shared-secret "{secret}";' if secret else "protocol C;"
    lines = [
        f"device minor {mirror.minor};",
        "meta-disk internal;",
        *(
            (f"net {{ {net} {fencing} }}", "options { auto-promote no; }")
            if is_drbd_9
            else (f"net {{ {net} }}", f"disk {{ {fencing} }}")
        ),
        f'handlers {{ fence-peer "{" ".join((program, HANDLER_SUBCOMMAND, *aliases))}"; }}',
    ]
    for host in mirror.hosts:
        address = f"ipv6 [{host.address}]" if ":" in host.address else host.address
        lines.append(f'on "{host.hostname}" {{ disk "{host.disk}"; address {address}:{mirror.port}; }}')
    body = "".join(f"  {line}\n" for line in lines)
    return f'{_render_header(mirror)}resource "{mirror.name}" {{\n{body}}}\n'


def _render_header(mirror: Mirror) -> str:
    return f"{_HEADER_START} ({mirror.token}). Keep it equal on both nodes.\n"


def _inspect_disk(step: InspectMirrorDisk) -> MirrorFacts:
    if step.mount_point:
        _require_empty_mount_point(Path(step.mount_point))
    _require_no_earlier_mirror(step.name)
    device = require_suitable_disk(step.disk, min_size=MIN_SIZES[step.fstype])
    _find_program("drbdadm")
    if step.fstype:
        _find_program(f"mkfs.{step.fstype}")
    if not Path("/proc/drbd").exists():
        _run("modprobe", "drbd")
    configs = _require_unused_name(step.name)
    values = {"hostname": os.uname().nodename, "node": step.node, "address": step.address}
    try:
        host = convert(values | {"disk": find_stable_path(step.disk)}, MirrorHost)
    except ValidationError as error:
        raise _refuse(f"a name has characters that DRBD's configuration cannot hold: {error}") from None
    if not _can_bind(step.address, 0):
        raise _refuse(f"{step.address} is not an address of this node; choose one with --addresses")
    minors = {minor for config in configs.values() for minor in config.minors}
    minors.update(path.name.removeprefix("drbd") for path in Path("/sys/block").glob("drbd*"))
    ports = {int(port) for config in configs.values() for port in config.ports if port.isdecimal()}
    return MirrorFacts(
        host=host,
        size=device.size,
        disk_identity=device.identity,
        is_drbd_9=_is_drbd_9(),
        used_minors=tuple(sorted(int(minor) for minor in minors if minor.isdecimal())),
        used_ports=tuple(sorted(ports | {n for n in _PROBED_PORTS if not _can_bind(step.address, n)})),
    )


def _require_empty_mount_point(path: Path) -> None:
    if path.is_mount():
        raise _refuse(f"a file system is already mounted at {path}; choose another directory with --mount")
    if path.exists() and (not path.is_dir() or any(path.iterdir())):
        raise _refuse(
            f"{path} is not an empty directory, and the new file system would hide its contents; "
            "move them away, or choose another directory with --mount"
        )


def _require_no_earlier_mirror(name: str) -> None:
    """Explain what an earlier run has left. Its file does not prove what the disk holds now, so nothing is erased."""
    path = _locate_resource_file(name)
    if path.exists() and path.read_bytes().startswith(_HEADER_START.encode()):
        raise _refuse(
            f"{path} remains from an earlier mirror, whose creation was interrupted or whose service was deleted; "
            f"choose another name or, if nothing uses that mirror, run there: drbdadm down {name}; rm {path}"
        )


def _require_unused_name(name: str) -> Mapping[str, DrbdConfig]:
    """Return the configured resources. Raises RefusedError if one of them, or a resource file, has this name."""
    try:
        configs = parse_config(_run("drbdadm", "dump-xml", "all"))
    except RefusedError as error:
        if "no resources defined" not in str(error):
            raise
        configs = {}
    if name in configs or _locate_resource_file(name).exists():
        raise _refuse(f'DRBD already has a resource "{name}" in /etc/drbd.d; choose another name')
    return configs


def _create_mirror(mirror: Mirror, secret: str) -> None:
    name, host = mirror.name, _find_own_host(mirror)
    _require_unused_name(name)
    require_suitable_disk(host.disk, min_size=MIN_SIZES[mirror.fstype])
    program = shutil.which("standfast", path=f"{AGENT_PATH}:/usr/local/bin:{Path(sys.executable).parent}")
    text = render_resource(mirror, secret, program or "/usr/bin/standfast", is_drbd_9=_is_drbd_9())
    replace_file_durably(_locate_resource_file(name), text.encode(), mode=0o600)
    _run("drbdadm", "create-md", "--force", name)
    if host != mirror.hosts[0]:
        return
    _run("drbdadm", "up", name)
    _run("drbdadm", "primary", "--force", name)
    if mirror.fstype:
        _run(f"mkfs.{mirror.fstype}", "-q", f"/dev/drbd{mirror.minor}")
    _take_down(name)


def _remove_mirror(mirror: Mirror) -> bool:
    path = _locate_resource_file(mirror.name)
    if not path.exists() or not path.read_bytes().startswith(_render_header(mirror).encode()):
        return False
    if Path(f"/sys/block/drbd{mirror.minor}").exists():
        _take_down(mirror.name)
    with DirectDisk(_find_own_host(mirror).disk, writable=True) as disk:
        for offset in (0, disk.device.size - _ERASED_BYTES):
            disk.write(offset, bytes(_ERASED_BYTES))
        disk.drop_cache()
    remove_file(path)
    return True


def _take_down(name: str) -> None:
    with suppress(RefusedError):
        _run("udevadm", "settle")  # udev opens the device after each change
    _run("drbdadm", "down", name)


def _find_own_host(mirror: Mirror) -> MirrorHost:
    for host in mirror.hosts:
        if host.hostname == os.uname().nodename:
            return host
    raise _refuse(f"{os.uname().nodename} is not a host of this mirror")


def _locate_resource_file(name: str) -> Path:
    return _DIRECTORY / f"{name}.res"


def _is_drbd_9() -> bool:
    return not re.match(r"version: 8\.", Path("/proc/drbd").read_text())


def _can_bind(address: str, port: int) -> bool:
    try:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        socket.create_server((address, port), family=family).close()
    except OSError:
        return False
    return True


def _find_program(name: str) -> str:
    if path := shutil.which(name) or shutil.which(name, path=AGENT_PATH):
        return path
    remedy = (
        suggest_install(_PACKAGES[name], "run: ") if name in _PACKAGES else "install the package that has it"
    )
    raise _refuse(f"{name} is not installed; {remedy}")


def _run(program: str, *arguments: str) -> str:
    shown = " ".join((program, *arguments))
    try:
        # The program inherits the lock.
        result = run_program(
            (_find_program(program), *arguments),
            timeout_s=RUN_S_MAX,
            env={"PATH": AGENT_PATH},
            keeps_descriptors=True,
        )
    except subprocess.TimeoutExpired:
        raise _refuse(f'"{shown}" timed out after {RUN_S_MAX} s; see: dmesg') from None
    if result.returncode:
        raise _refuse(f'"{shown}" failed: {collapse_to_line(result.stderr or result.stdout, 400)}')
    return result.stdout


def _refuse(text: str) -> RefusedError:
    return RefusedError(text, code="nodes-unfit")
