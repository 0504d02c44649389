"""The `directory` resources of a configuration, and the paths that must not be one."""

from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.checks.findings import Finding, SourcePosition, error
from standfast.conf.checks.quorum_services import index_definitions, walk_with_references
from standfast.conf.model import Cluster, ResourceElement, Service
from standfast.conf.syntax.values import read_integer
from standfast.ids import ServiceName

DIRECTORY = "directory"
MAX_LAG_S = 60
PORT_OFFSET = 10  # from the port of corosync's first link

# These hold the files of many programs, but one program's directory may lie below them.
_SHARED_PATHS = frozenset(
    [
        "/",
        "/etc",
        "/home",
        "/media",
        "/mnt",
        "/opt",
        "/root",
        "/srv",
        "/tmp",
        "/usr/local",
        "/usr/share",
        "/var",
        "/var/cache",
        "/var/lib",
        "/var/lib/private",
        "/var/log",
        "/var/spool",
        "/var/tmp",
    ]
)
_SYSTEM_TREES = [
    "/bin",
    "/boot",
    "/dev",
    "/etc/cluster",
    "/etc/corosync",
    "/etc/ssh",
    "/etc/systemd",
    "/lib",
    "/lib64",
    "/opt/standfast",
    "/proc",
    "/root/.ssh",
    "/run",
    "/sbin",
    "/sys",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/libexec",
    "/usr/sbin",
    "/var/lib/corosync",
    "/var/lib/dpkg",
    "/var/lib/rpm",
    "/var/lib/standfast",
    "/var/lib/systemd",
    "/var/lock",
    "/var/run",
]
_USE_DISK = "put them on a shared disk, or on one from: standfast replica mirror"
DATABASE_REMEDIES = {
    "PostgreSQL": "replicate it with: standfast service adopt postgresql --replicas NODES",
    "MariaDB or MySQL": _USE_DISK,
    "OpenLDAP": _USE_DISK,
    "virtual machines": _USE_DISK,
}
_DATABASE_TREES = {
    "/var/lib/postgresql": "PostgreSQL",
    "/var/lib/pgsql": "PostgreSQL",
    "/var/lib/mysql": "MariaDB or MySQL",
    "/var/lib/ldap": "OpenLDAP",
    "/var/lib/libvirt": "virtual machines",
}


class Directory(Struct, frozen=True, kw_only=True):
    """A directory that follows its service. `nodes` are those that keep a copy."""

    path: str
    service: ServiceName
    max_lag_s: int
    nodes: tuple[str, ...]


def index_directories(config: Cluster) -> dict[str, Directory]:
    """Return the directories by their normalized paths. `apply` depends on the result."""
    found = {}
    for service, element, path in _iter_elements(config):
        domains = [domain for domain in config.rm.domains if domain.name == service.domain]
        defaults = [other for other in config.rm.resource_defaults if other.type.lower() == DIRECTORY]
        lags = (read_integer(source.get("max_lag") or "") for source in (element, *defaults))
        found[path] = Directory(
            path=path,
            service=service.name,
            max_lag_s=next(filter(None, lags), MAX_LAG_S),
            nodes=tuple(node.name for node in config.nodes if all(d.allows(node.name) for d in domains)),
        )
    return found


def normalize_path(path: str) -> str:
    """Return an absolute path without empty and "." components."""
    return "/" + "/".join(part for part in path.strip().split("/") if part not in {"", "."})


def describe_unsuitable_path(path: str) -> str:
    """Return why a normalized path must not be copied between nodes, with a remedy, or "" if it may be."""
    if ".." in path.split("/"):
        return f'{path} contains ".."; name the directory itself'
    if path in _SHARED_PATHS or any(_overlaps(path, tree) for tree in _SYSTEM_TREES):
        return f"{path} is a system directory; name the application's own, such as /var/lib/shop"
    for tree, program in _DATABASE_TREES.items():
        if _is_within(path, tree):
            return describe_database(path, program)
    return ""


def describe_database(path: str, program: str) -> str:
    """Return the refusal of a directory with the data of a program in DATABASE_REMEDIES."""
    return f"{path} holds the data of {program}, which a copy of files corrupts; {DATABASE_REMEDIES[program]}"


def check_directories(config: Cluster) -> Iterator[Finding]:
    """Yield an error for each directory that is in a clone, or overlaps another."""
    earlier: list[str] = []
    for service, element, path in _iter_elements(config):
        spot = SourcePosition(element.line)
        if service.clone is not None:
            text = f"{service.name} is a clone, so its directory {path} has no single source"
            yield error(spot, "I480", f"{text}; move it to an ordinary service")
        for other in earlier:
            if _overlaps(path, other):
                yield error(
                    spot, "I481", f"directory {path} overlaps directory {other}; remove the inner one"
                )
        earlier.append(path)


def _iter_elements(config: Cluster) -> Iterator[tuple[Service, ResourceElement, str]]:
    definitions = index_definitions(config.rm)
    for service in config.rm.services:
        for element in walk_with_references(service.element, config.rm, definitions):
            if element.type.lower() == DIRECTORY and (path := element.get("path") or "").strip()[:1] == "/":
                yield service, element, normalize_path(path)


def _is_within(path: str, tree: str) -> bool:
    return f"{path}/".startswith(f"{tree.rstrip('/')}/")


def _overlaps(path: str, other: str) -> bool:
    return _is_within(path, other) or _is_within(other, path)
