"""The resource trees of the active configuration, and the stored trees of services that may be running on this node.

A tree is stored for the next daemon before the first agent of a start runs, and removed once the service has stopped
completely. It is valid only for one boot, so it need not survive a power failure. An unreadable file still means that
its service may be running.
"""

import logging
import shutil
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from enum import StrEnum
from functools import partial
from pathlib import Path
from urllib.parse import unquote

from msgspec import Struct, structs

from standfast.conf.instances import get_configured_name, make_copy_name, make_primary_name
from standfast.conf.model import Cluster, ResourceManager
from standfast.conf.policy_model import Role
from standfast.conf.resource_identity import Identity
from standfast.decoding import UnreadableError
from standfast.ids import BootId, ServiceName
from standfast.linux import file_replacement, files
from standfast.resources.agent import Agents
from standfast.resources.builtin import BUILTIN_AGENTS, OVERRIDABLE_TYPES
from standfast.resources.identity import collect_resource_identities
from standfast.resources.resource import (
    ResourceNode,
    ServiceTrees,
    Tree,
    describe_missing_resources,
    get_startable_root,
)
from standfast.resources.tree import build_trees
from standfast.wire.agent_calls import NO_ROOM
from standfast.wire.checksum import encode_with_checksum
from standfast.wire.paths import quote_file_name

_SUFFIX = ".json"

LoadTree = Callable[[], Awaitable[tuple[ResourceNode | None, str]]]
"""Returns the tree by which a service starts, or None and the reason why it cannot start on this node."""

logger = logging.getLogger(__name__)


class TreePhase(StrEnum):
    """What was happening to a service when its tree was stored."""

    UNKNOWN = "unknown"  # stored by an earlier release, restored from the configuration, or migrating
    CHANGING = "changing"  # a start or stop had begun and not succeeded
    STARTED = "started"
    FAILED = "failed"  # a status check had failed, and the recovery policy is still to be applied


class CopyRole(Struct, frozen=True):
    """The role of a clone's copy, and the primary instance that it may hold.

    The role is ANY from the beginning of a promotion or demotion until it succeeds.
    """

    role: Role
    primary: ServiceName | None


class StoredTree(Struct, frozen=True, kw_only=True):
    """The tree with which a service was started on this machine during boot `boot_id`."""

    boot_id: BootId
    service: ServiceName
    root: ResourceNode
    phase: TreePhase = TreePhase.UNKNOWN
    role: CopyRole | None = None  # None unless the service may be promoted


class TreeStore:
    """The directory that stores the tree of each service that may be running on this node."""

    def __init__(self, directory: Path, boot_id: BootId) -> None:
        self._directory = directory
        self._boot_id = boot_id
        # Called with the tree that may be running from now on, or with None once the service has stopped.
        self.on_change: Callable[[ServiceName, ResourceNode | None], None] = lambda _service, _root: None

    def save_tree(
        self,
        service: ServiceName,
        root: ResourceNode,
        phase: TreePhase = TreePhase.UNKNOWN,
        role: CopyRole | None = None,
    ) -> None:
        """Store the tree of a service that may be running on this node from now on. Raises OSError."""
        data = encode_with_checksum(
            StoredTree(boot_id=self._boot_id, service=service, root=root, phase=phase, role=role)
        )
        path = self._get_tree_path(service)
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if path.is_dir():
            _remove_tree_file(path)
        try:
            file_replacement.replace_file(path, data)
        except OSError as failure:
            spare = files.get_spare_path(path)
            if failure.errno not in NO_ROOM or not (path.exists() or spare.exists()):
                raise
            if not path.exists():
                spare.rename(path)
            files.replace_or_overwrite_file(path, data)
        self.on_change(service, root)

    def remove_tree(self, service: ServiceName) -> None:
        """Record that no resource of the service is running on this node. Raises OSError.

        The file is renamed to keep its space allocated, because /run may be full at the next start.
        """
        self.on_change(service, None)
        path = self._get_tree_path(service)
        if path.is_dir():
            _remove_tree_file(path)
        elif path.exists():
            path.replace(files.get_spare_path(path))

    def release_space(self, service: ServiceName) -> None:
        """Free the space that `remove_tree` has kept for the next start."""
        file_replacement.remove_file(files.get_spare_path(self._get_tree_path(service)))

    def load(self) -> Iterator[tuple[ServiceName, ResourceNode]]:
        """Yield each service that may run in this boot, with its resources. Raises OSError."""
        return ((stored.service, stored.root) for stored in self.load_trees())

    def load_trees(self) -> Iterator[StoredTree]:
        """Yield the trees stored during this boot, and remove those of other boots. Raises OSError.

        Unreadable files are skipped; see `list_corrupt_files`.
        """
        for path in self._list_tree_files():
            stored = _read_tree_file(path)
            if isinstance(stored, str):
                continue
            if stored.boot_id == self._boot_id:
                yield stored
            else:
                file_replacement.remove_file(path)

    def list_services(self) -> set[str]:
        """Return the services that may be running in this boot, also those with an unreadable file. Raises OSError."""
        return {str(name) for name, _ in self.load()} | {
            unquote(path.stem) for path in self.list_corrupt_files()
        }

    def list_corrupt_files(self) -> dict[Path, str]:
        """Return the unreadable tree files with their errors. Their services may be running. Raises OSError."""
        return {
            path: why for path in self._list_tree_files() if isinstance(why := _read_tree_file(path), str)
        }

    def recover(self, roots: Mapping[ServiceName, ResourceNode]) -> dict[ServiceName, ResourceNode]:
        """Return the configured tree from `roots` for each service whose stored tree is unreadable. Raises OSError.

        The daemon that wrote the files had the same configuration. A file that matches no configured service cannot be
        recovered and is removed. If that service is configured again, every node stops it first.
        """
        services = {self._get_tree_path(service): service for service in roots}
        found = {}
        for path, why in self.list_corrupt_files().items():
            service = services.get(path)
            fields = {"file": str(path), "reason": why}
            if service is None:
                logger.error("tree.unreadable", extra={**fields, "text": "no such service is configured"})
                _remove_tree_file(path)
            else:
                text = "it may be running here; probing it as configured in cluster.conf"
                logger.warning("tree.unreadable", extra={**fields, "service": service, "text": text})
                found[service] = roots[service]
        return found

    def import_legacy_trees(self, directory: Path) -> None:
        """Import the trees that a daemon of an earlier release stored in another directory. Raises OSError."""
        for service, root in TreeStore(directory, self._boot_id).load():
            if not self._get_tree_path(service).exists():
                self.save_tree(service, root)
        for path in directory.glob(f"*{_SUFFIX}"):
            file_replacement.remove_file(path)

    def _list_tree_files(self) -> list[Path]:
        return sorted(self._directory.glob(f"*{_SUFFIX}"))

    def _get_tree_path(self, service: ServiceName) -> Path:
        return self._directory / f"{quote_file_name(service)}{_SUFFIX}"


def _remove_tree_file(path: Path) -> None:
    """Remove a tree file, or a directory that has taken its place."""
    if path.is_dir():
        shutil.rmtree(path, ignore_errors=True)
    else:
        file_replacement.remove_file(path)


def _read_tree_file(path: Path) -> StoredTree | str:
    """Return the tree stored in a file, or the reason why it is unreadable."""
    try:
        return files.read_typed_json(path, StoredTree)
    except OSError as failure:
        return failure.strerror or str(failure)
    except UnreadableError as failure:
        return str(failure)


class ServiceDefinitions:
    """The resource tree of each service in the active configuration. A clone appears as this node's copy."""

    def __init__(
        self, agents: Agents, find_agents: Callable[[], Awaitable[None]] | None = None, nodename: str = ""
    ) -> None:
        """`find_agents` searches for newly installed agents, and has the trees rebuilt if it finds any."""
        self._agents = agents
        self._find_agents = find_agents
        self._nodename = nodename
        self.active = ResourceManager()
        self.primaries: tuple[ServiceName, ...] = ()  # the primary roles of all clones, which have no trees
        self._trees: dict[ServiceName, Tree] = {}
        self._built: tuple[ResourceManager, Agents, ServiceTrees] | None = None  # last build, with its inputs

    @property
    def services(self) -> Collection[ServiceName]:
        """The configured services, in the file's order."""
        return self._trees.keys()

    def activate(self, cluster: Cluster) -> None:
        """Activate the trees of this configuration, and log their warnings."""
        forest = self.build(cluster)
        self.active = cluster.rm
        self.primaries = tuple(
            make_primary_name(service.name, number + 1)
            for service in cluster.rm.services
            if service.clone
            for number in range(service.clone.primaries)
        )
        trees = (
            structs.replace(tree, service=self.get_local_copy(tree.service)) if service.clone else tree
            for service, tree in zip(cluster.rm.services, forest.trees, strict=True)
        )
        self._trees = {tree.service: tree for tree in trees}
        for finding in (*forest.findings, *(finding for tree in forest.trees for finding in tree.findings)):
            logger.warning("config.resource", extra={"line": finding.line, "finding": finding.text})

    def build(self, cluster: Cluster) -> ServiceTrees:
        """Build the trees of a configuration and cache them for `activate`. May be called from a thread."""
        built, agents = self._built, dict(self._agents)
        if built is None or built[:2] != (cluster.rm, agents):
            built = self._built = (cluster.rm, agents, build_trees(cluster.rm, agents))
        return built[2]

    def build_forest(self, cluster: Cluster) -> ServiceTrees:
        """Build the trees of any configuration with this node's agents, without activating them."""
        theirs = tuple(
            kind for kind in sorted(OVERRIDABLE_TYPES) if self._agents.get(kind) != BUILTIN_AGENTS[kind]
        )
        return structs.replace(build_trees(cluster.rm, self._agents), overridden_types=theirs)

    def get_local_copy(self, name: ServiceName) -> ServiceName:
        """Return the name of this node's copy, given the name of a clone or of one of its instances."""
        return make_copy_name(get_configured_name(name), self._nodename)

    def get_tree(self, service: ServiceName) -> Tree | None:
        """Return the service's tree, or None if the service is not configured."""
        return self._trees.get(service)

    def find_unloadable_definitions(self) -> Mapping[ServiceName, str]:
        """Return, for each service that cannot start on this node, which parts of its definition cannot be loaded."""
        return {name: describe_missing_resources(tree) for name, tree in self._trees.items() if tree.missing}

    def identify_resources(self, root: ResourceNode) -> tuple[Identity, ...]:
        """Return the identities of the resources in a tree, as the cluster compares them."""
        return collect_resource_identities(root, self._agents)

    def make_pinned_tree_loader(self, service: ServiceName) -> LoadTree:
        """Return a function that loads the service's tree as it is defined now, whatever is configured by then."""
        return partial(self._load_tree, service, self.get_tree(service), self.active)

    async def _load_tree(
        self, service: ServiceName, tree: Tree | None, rm: ResourceManager
    ) -> tuple[ResourceNode | None, str]:
        root, why = get_startable_root(tree)
        if root is None and self._find_agents is not None:
            await self._find_agents()
            if rm is self.active:
                root, why = get_startable_root(self.get_tree(service))
        return root, f"it cannot be loaded from cluster.conf here: {why}" if why else ""
