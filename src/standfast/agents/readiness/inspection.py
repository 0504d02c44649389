"""Collects the findings for one service, and checks the files, directories and accounts that its resources need.

Files below a mount point of the cluster are read only for a service that has started on this node.
"""

import grp
import hashlib
import os
import pwd
import shlex
import stat
from collections.abc import Callable, Hashable
from pathlib import Path
from typing import cast

from standfast.agents.contract import OperationError
from standfast.conf.agent_traits import OCF_FILE_SYSTEM, Trait, has_trait, select_builtin_types
from standfast.conf.redact import redact_agent_output, redact_value
from standfast.decoding import collapse_to_line
from standfast.linux.files import read_file
from standfast.linux.mount_table import list_mounts
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.readiness import (
    CERTIFICATE_PREFIX,
    FINDING_LENGTH_MAX,
    LOCAL_DATA_PREFIX,
    CheckRequest,
    FactKind,
    FindingKind,
    Listener,
    NodeFact,
    Readiness,
    ReadinessFinding,
    ResourceToCheck,
    ServiceToCheck,
)

Account = pwd.struct_passwd | None
"""The user who needs a file. None is the daemon's own."""

COPY_REMEDY = "copy it from a node that has it"
SYSTEM_DIRECTORIES = ("/etc/", "/usr/", "/bin/", "/sbin/", "/lib/")

_LINKS_MAX = 40
_PROGRAM_DIRECTORIES = frozenset(("bin", "sbin", "init.d"))  # any other empty one may be a mount point
# Steps that prepare a start, and may write configuration files. The last two stand for parts of a unit.
_PREPARING_TYPES = frozenset(("hook", "ExecStartPre", "oneshot"))
_ARBITRARY_TYPES = _PREPARING_TYPES | {"script", "systemd", "process"}  # their start can create anything
_SHARED_STORAGE_TYPES = select_builtin_types(Trait.FILE_SYSTEM) | {OCF_FILE_SYSTEM}
_DATABASE_TYPES = frozenset(
    ("mariadb", "mysql", "openldap", "postgres-8")
)  # a copy of their files is not usable
_SHARED_TYPES = frozenset(
    ("9p", "ceph", "cifs", "gfs2", "lustre", "nfs", "nfs4", "ocfs2", "smb3", "virtiofs")
)
_LOCAL_FUSE_TYPES = frozenset(("fuse.fuse-overlayfs", "fuse.lxcfs"))
_ACCESS_VERBS = {os.R_OK: "read", os.W_OK: "write to", os.X_OK: "access"}


class Batch:
    """The look-ups that all services of a request share."""

    def __init__(self, request: CheckRequest) -> None:
        self.request = request
        self._results: dict[Hashable, object] = {}
        resources = (
            resource for service in request.services for resource in (*service.providers, *service.resources)
        )
        points = {*request.mount_points, *map(get_mount_point, resources)}
        self._mount_points = {os.path.normpath(point) for point in points if point.startswith("/")} - {"/"}

    def look_up[T](self, function: Callable[..., T], *arguments: Hashable) -> T:
        """Return the result of a function, which is called once for these arguments."""
        key = (function, arguments)
        if key not in self._results:
            self._results[key] = function(*arguments)
        return cast("T", self._results[key])

    def find_cluster_mount(
        self, path: str, aliases: frozenset[str] = frozenset(), ignored: frozenset[str] = frozenset()
    ) -> str:
        """Return the first of the cluster's mount points and `aliases` on a path that is not `ignored`, or ""."""
        current, links = "/", 0
        parts = path.split("/")[::-1] if self._mount_points else []
        while parts and links < _LINKS_MAX:
            step = os.path.normpath(f"{current.rstrip('/')}/{parts.pop()}")
            if (step in self._mount_points or step in aliases) and step not in ignored:
                return step
            if target := self.look_up(_read_link, step):
                parts += target.split("/")[::-1]
                current, links = "/" if target.startswith("/") else current, links + 1
            else:
                current = step
        return ""


class Inspection:
    """The check of one service. `resource` is being checked, and `earlier` resources start before it."""

    def __init__(self, batch: Batch, service: ServiceToCheck) -> None:
        self.batch = batch
        self.service = service
        self.resource = ResourceToCheck(type="", name="")
        self.earlier = list(service.providers)
        self.findings: dict[str, ReadinessFinding] = {}  # by cause
        self.facts: set[NodeFact] = set()
        self.listeners = set(service.listeners)
        self.addresses = [
            resource.name.partition("/")[0] for resource in service.resources if resource.type == "ip"
        ]
        resources = (*service.providers, *service.resources)
        points = {
            os.path.normpath(point): os.path.realpath(point)
            for point in map(get_mount_point, resources)
            if point.strip("/")
        }
        self._real_mount_points = frozenset(points.values())
        self.is_running_here = service.name in batch.request.running_here
        # Nodes below a prefix share the machine's units and guests.
        self.is_running_elsewhere = (
            service.name in batch.request.running_elsewhere and not batch.request.prefix
        )
        mounted = (
            {mount.point for mount in batch.look_up(list_mounts)}
            if points and self.is_running_here
            else set()
        )
        self._readable_mount_points = frozenset(
            name for point, real in points.items() if real in mounted for name in (point, real)
        )
        self.has_shared_storage = any(
            resource.type.lower() in _SHARED_STORAGE_TYPES and resource.get("fstype") != "tmpfs"
            for resource in service.resources
        )

    def get(self, parameter: str) -> str:
        """Return a parameter of the current resource, or ""."""
        return self.resource.get(parameter)

    def build_agent_environment(self) -> dict[str, str]:
        """Return the variables from which the current resource's agent reads its parameters."""
        return {
            "PATH": self.batch.request.path,
            PREFIX_VARIABLE: self.batch.request.prefix,
            "OCF_RESOURCE_TYPE": self.resource.type,
            "OCF_RESOURCE_INSTANCE": get_instance_name(self.resource),
            **{f"OCF_RESKEY_{name}": value for name, value in self.resource.parameters},
        }

    def report_fault(self, cause: str, remedy: str = "", provider: str = "") -> None:
        """Record that the service is not ready, or that this is unknown if the start of `provider` may repair it."""
        if provider:
            self.report_unknown(f"{cause}, unless {provider} provides it")
        else:
            self._add_finding(Readiness.NOT_READY, cause, remedy)

    def report_error(self, error: OperationError, provider: str = "") -> None:
        """Record the error with which an agent would refuse to start, which includes its remedy."""
        text = str(error).replace(" on this node", "")  # it is read on other nodes, beside this node's name
        if provider:
            self.report_unknown(f"before {provider} has started: {text}")
        else:
            self.report_fault(text)

    def report_rejected_config(self, cause: str, remedy: str = "correct it") -> None:
        """Record that the server rejects its configuration, at a start and at a reload."""
        self._add_finding(Readiness.NOT_READY, cause, remedy, FindingKind.INVALID_CONFIG)

    def report_missing_image(self, cause: str) -> None:
        """Record that a container's image has yet to be pulled."""
        self._add_finding(Readiness.UNKNOWN, cause, "", FindingKind.MISSING_IMAGE)

    def report_static_address(self, cause: str) -> None:
        """Record that a proposed virtual IP is an address of the node itself."""
        self._add_finding(Readiness.NOT_READY, cause, "choose another address", FindingKind.STATIC_ADDRESS)

    def report_duplicate(self, subject: str, stop_command: str) -> None:
        """Record that the resource runs on this node while another node owns its service. The daemon may stop it."""
        cause = f"{subject} was started outside the cluster"
        self._add_finding(Readiness.NOT_READY, cause, f"run: {stop_command}", FindingKind.DUPLICATE)

    def report_possible_duplicate(self, cause: str, remedy: str) -> None:
        """Record a second instance that the daemon must not stop, because it may be the machine's own."""
        self._add_finding(Readiness.NOT_READY, cause, remedy, FindingKind.POSSIBLE_DUPLICATE)

    def report_unknown(self, cause: str, remedy: str = "") -> None:
        """Record that a requirement cannot be checked. A `remedy` means that this is not normal."""
        self._add_finding(Readiness.UNKNOWN, cause, remedy)

    def find_provider(self, *types: str) -> str:
        """Return an earlier resource that has one of these types or runs arbitrary code, or ""."""
        found = (
            resource
            for resource in self.earlier
            if resource.agent or resource.type in _ARBITRARY_TYPES or resource.type in types
        )
        return next((f"{resource.type}:{resource.name}" for resource in found), "")

    def find_preparing_step(self) -> str:
        """Return an earlier step that may write configuration files, or ""."""
        return next(
            (
                f"{resource.type}:{resource.name}"
                for resource in self.earlier
                if resource.type in _PREPARING_TYPES
            ),
            "",
        )

    def defer_if_mounted(self, path: str) -> bool:
        """Return whether a path is on a cluster's mount that cannot be read here, and record it as unknown if so."""
        if point := self.batch.find_cluster_mount(path, self._real_mount_points, self._readable_mount_points):
            self.report_unknown(f"{path} cannot be checked, because the cluster mounts {point}")
        return bool(point)

    def require_path(self, path: str, remedy: str = COPY_REMEDY, *, is_program: bool = False) -> int:
        """Return the mode of a file of any type, or 0 after recording why it is unavailable."""
        if self.defer_if_mounted(path):
            return 0
        try:
            return Path(path).stat().st_mode
        except FileNotFoundError, NotADirectoryError:
            target = _read_link(path)
            cause = f"{path} is a link to {target}, which is missing" if target else f"{path} is missing"
            self.report_fault(cause, remedy, self.find_path_provider(path, is_program=is_program))
        except OSError as error:
            self.report_fault(f"{path} cannot be accessed: {error.strerror}", "repair or replace it")
        return 0

    def find_path_provider(self, path: str, *, is_program: bool = False) -> str:
        """Return an earlier resource that may create a missing path, or "".

        Programs and system files are installed, unless a resource names their directory or may mount something there.
        A step that prepares the start may also write system files.
        """
        if not (provider := self.find_provider()):
            return ""
        if not is_program and (step := self.find_preparing_step()):
            return step
        real = Path(os.path.realpath(path))
        named = (
            value
            for resource in self.earlier
            if resource.agent
            for _, value in resource.parameters
            if len(value) > 1
        )
        if any(real.is_relative_to(value) or Path(path).is_relative_to(value) for value in named):
            return provider
        is_installed = is_program or (path.startswith(SYSTEM_DIRECTORIES) and not _read_link(path))
        if not is_installed or not real.parent.is_dir():
            return provider
        return "" if real.parent.name in _PROGRAM_DIRECTORIES or any(real.parent.iterdir()) else provider

    def require_file(self, path: str, account: Account = None) -> bool:
        """Check that a user can read a file."""
        if not (mode := self.require_path(path)):
            return False
        if stat.S_ISDIR(mode):
            self.report_fault(f"{path} is a directory, not a file", COPY_REMEDY)
            return False
        return self.require_access(path, account, os.R_OK)

    def require_directory(self, path: str, account: Account = None) -> bool:
        """Check that a user can enter a directory."""
        if not (mode := self.require_path(path, "create the directory")):
            return False
        if not stat.S_ISDIR(mode):
            self.report_fault(f"{path} is not a directory", "replace it with one")
            return False
        return self.require_access(path, account, os.X_OK)

    def require_data_directory(self, path: str, account: Account = None) -> bool:
        """Check that a user can store data in a directory."""
        if not (self.require_directory(path, account) and self._require_writable(path, account)):
            return False
        room = os.statvfs(path)
        free = room.f_bavail if account and account.pw_uid else room.f_bfree
        if (room.f_blocks and not free) or (room.f_files and not room.f_ffree):
            self.report_fault(f"the file system of {path} is full", "free some space")
        return True

    def require_log_file(self, path: str, account: Account = None) -> None:
        """Check that a user can create or append to a file. Directories in /run are created at the start."""
        if not path.startswith("/") or path.startswith(("/dev/", "/proc/", "/run/", "/var/run/")):
            return
        if not self.defer_if_mounted(path) and self.require_directory(parent := str(Path(path).parent)):
            self._require_writable(path if Path(path).exists() else parent, account)

    def has_access(self, path: str, account: pwd.struct_passwd, mode: int) -> bool:
        """Return whether a user has one permission for a file."""
        return self.batch.look_up(_has_access, path, account, mode)

    def require_access(self, path: str, account: Account, mode: int) -> bool:
        """Check one permission of a user for an existing file."""
        if account is None or self.has_access(path, account, mode):
            return True
        self.report_fault(
            f'user "{account.pw_name}" cannot {_ACCESS_VERBS[mode]} {path}',
            f"correct the owner or mode; see: namei -l {path}",
        )
        return False

    def require_user(self, name: str) -> Account:
        """Return the account of a user, or None if it is missing, numeric or not given."""
        if not name or name.lstrip("#").isdigit():
            return None
        try:
            account = self.batch.look_up(pwd.getpwnam, name)
        except KeyError:
            self.report_fault(
                f'user "{name}" does not exist', "create it with the same ID as on the other nodes"
            )
            return None
        if self.has_shared_storage:
            self.facts.add(NodeFact(FactKind.USER, name, str(account.pw_uid)))
            self.facts.add(NodeFact(FactKind.GROUP, _find_group_name(account), str(account.pw_gid)))
        return account

    def require_group(self, name: str) -> None:
        """Check that a group exists, unless it is numeric or not given."""
        if not name or name.lstrip("#-").isdigit():
            return
        try:
            number = self.batch.look_up(grp.getgrnam, name).gr_gid
        except KeyError:
            self.report_fault(
                f'group "{name}" does not exist', "create it with the same ID as on the other nodes"
            )
            return
        if self.has_shared_storage:
            self.facts.add(NodeFact(FactKind.GROUP, name, str(number)))

    def require_port(self, port: str, address: str = "") -> None:
        """Note a TCP port that must be free, by default on the service's addresses."""
        if port.isascii() and port.isdigit():
            self.listeners.update(
                Listener(listen_address, int(port))
                for listen_address in ([address] if address else self.addresses or [""])
            )

    def read_config(self, path: str, account: Account = None) -> str | None:
        """Return a required configuration file and record its digest. Return None if it is unavailable."""
        if not self.require_file(path, account):
            return None
        data = read_file(Path(path)) if Path(path).is_file() else b""
        self.record_digest(path, data)
        return os.fsdecode(data)

    def record_digest(self, name: str, data: bytes) -> None:
        """Record a digest for comparison between nodes, unless they share the file."""
        if name.startswith("/") and self.batch.find_cluster_mount(name, self._real_mount_points):
            return
        self.facts.add(NodeFact(FactKind.FILE, _make_printable(name), hashlib.sha256(data).hexdigest()[:8]))

    def record_certificate(self, path: str, key: str, notice_s: int, expiry_s: int) -> None:
        """Record a certificate's key file, its expiry, and from when that is a problem."""
        name = _make_printable(f"{CERTIFICATE_PREFIX}{path}")
        self.facts.add(NodeFact(FactKind.FILE, name, f"{notice_s} {expiry_s} {_make_printable(key)}"))

    def require_data_to_follow(self, path: str) -> None:
        """Record that the service would serve other data here, unless a directory is shared, copied or disposable."""
        # Nodes below a prefix share the machine's files.
        if not self.service.needs_data or self.batch.request.prefix or self.may_follow(path):
            return
        choices = (
            f"copy them with the resource: directory path={shlex.quote(path)}"
            if self.resource.type.lower() not in _DATABASE_TYPES
            else "replicate the database"
        )
        self._add_finding(
            Readiness.NOT_READY,
            f"the data in {path} stay on each node's own disk",
            f"{choices}; or put them on a shared disk; or give the service the setting local_data=disposable",
            FindingKind.LOCAL_DATA,
        )

    def may_follow(self, path: str) -> bool:
        """Return whether a directory, or a part of it, is or may be the same on the service's next node."""
        resources = (*self.service.providers, *self.service.resources)
        if any(map(_may_mount_anything, resources)) or self.batch.find_cluster_mount(
            path, self._real_mount_points
        ):
            return True
        copied = (resource.get("path") for resource in resources if resource.type == "directory")
        shared = (mount.point for mount in self.batch.look_up(list_mounts) if _is_shared_type(mount.kind))
        real = Path(os.path.realpath(path))
        return any(
            real.is_relative_to(place) or Path(place).is_relative_to(real)
            for place in (*map(os.path.realpath, filter(None, copied)), *self._real_mount_points, *shared)
        )

    def record_local_data(self, path: Path, read: Callable[[Path], bytes]) -> None:
        """Record a digest of data that a server writes, if its service has a disk and a failover would not move the data.

        A node whose digest differs from the owner's is not ready, because it would serve other data.
        """
        if self.has_shared_storage and not self.batch.find_cluster_mount(str(path), self._real_mount_points):
            self.record_digest(f"{LOCAL_DATA_PREFIX}{path}", read(path))

    def _require_writable(self, path: str, account: Account) -> bool:
        if os.statvfs(path).f_flag & os.ST_RDONLY and not Path(path).is_char_device():
            self.report_fault(f"{path} is on a read-only file system", "remount it; see: dmesg")
            return False
        return self.require_access(path, account, os.W_OK)

    def _add_finding(self, readiness: Readiness, cause: str, remedy: str, kind: str = "") -> None:
        resource = self.resource
        cause, remedy = (
            _make_printable(redact_agent_output(text, resource.parameters, resource.type))
            for text in (redact_value(cause), remedy)  # only a cause quotes other programs and their files
        )
        name = resource.type and f"{resource.type}:{resource.name}"
        self.findings.setdefault(
            cause,
            ReadinessFinding(readiness=readiness, resource=name, cause=cause, remedy=remedy, kind=str(kind)),
        )


def get_mount_point(resource: ResourceToCheck) -> str:
    """Return the directory on which a resource mounts a file system, or ""."""
    return resource.get("directory" if resource.type.lower().endswith(".filesystem") else "mountpoint")


def _may_mount_anything(resource: ResourceToCheck) -> bool:
    """Return whether a resource may bring a service's data, at a place that its parameters do not tell."""
    is_storage_agent = bool(resource.agent) and has_trait(resource.type, Trait.STORAGE)
    return (
        is_storage_agent
        or resource.type == "script"
        or resource.get("unit").endswith((".mount", ".automount"))
    )


def _is_shared_type(kind: str) -> bool:
    """Return whether a type of file system shows the same files on several machines, as GlusterFS or an S3 bucket do."""
    return kind in _SHARED_TYPES or (kind.startswith("fuse.") and kind not in _LOCAL_FUSE_TYPES)


def get_instance_name(resource: ResourceToCheck) -> str:
    """Return the name under which the agent stores a resource's state."""
    return resource.instance or f"{resource.type}:{resource.name}"


def _make_printable(text: str) -> str:
    return collapse_to_line(os.fsencode(text).decode(errors="replace"), FINDING_LENGTH_MAX)


def _read_link(path: str) -> str:
    try:
        return str(Path(path).readlink())
    except OSError:
        return ""


def _find_group_name(account: pwd.struct_passwd) -> str:
    try:
        return grp.getgrgid(account.pw_gid).gr_name
    except KeyError:
        return account.pw_name


def _has_access(path: str, account: pwd.struct_passwd, mode: int) -> bool:
    """Ask the kernel, so that ACLs count. access(2) uses the real IDs, which root can change and restore."""
    if os.geteuid() != 0 or account.pw_uid == 0:
        return os.access(path, mode)
    group, groups = os.getgid(), os.getgroups()
    os.setgroups(os.getgrouplist(account.pw_name, account.pw_gid))
    try:
        os.setresgid(account.pw_gid, -1, -1)
        os.setresuid(account.pw_uid, -1, -1)
        return os.access(path, mode)
    finally:
        os.setresuid(0, -1, -1)
        os.setresgid(group, -1, -1)
        os.setgroups(groups)
