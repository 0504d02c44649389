"""Keeps systemd from starting the units of cluster resources on this node, except while the cluster permits it.

The guards follow the configuration, in a thread, because they are written to the system disk. The permits are in /run,
and are changed at once, so that they exist before an agent runs. See standfast.linux.unit_guard.
"""

import asyncio
import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import override

from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.conf.instances import get_configured_name
from standfast.conf.model import ResourceManager
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.errors import EngineError
from standfast.ids import ServiceName
from standfast.linux import unit_guard
from standfast.linux.systemd import START_S_MAX, Systemd
from standfast.linux.unit_guard import Mark
from standfast.node.control.status_line import is_service_frozen
from standfast.node.daemon.exit_reason import ExitReason
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.services.all_services import LocalServiceManager
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.managed_units import find_own_unit, list_replaced_units
from standfast.resources.resource import ResourceNode, iter_subtree
from standfast.wire.health import Check, WarningFields

REFRESH_S = 300.0  # a package may add a part or a trigger to a unit at any time
RETRY_S = 10.0

logger = logging.getLogger(__name__)


class UnitGuardSubsystem(Subsystem):
    """Installs the guards of the configured units, and issues the permits of running and unmanaged services."""

    def __init__(self, runtime: DaemonRuntime, services: LocalServiceManager, systemd: Systemd) -> None:
        self._runtime = runtime
        self._services = services
        self._systemd = systemd
        self._config: ResourceManager | None = None  # what the following two were computed from
        self._guarded: dict[ServiceName, set[str]] = {}
        self._supervised: set[str] = set()
        self._unmanaged: set[str] = set()  # systemd restarts these as their own files say
        self._released: set[str] = set()  # no longer configured, but their guards may still be installed
        self._running: dict[ServiceName, set[str]] = {}
        self._marked = {mark: unit_guard.list_marked_units(mark) for mark in Mark}
        self._is_outdated = asyncio.Event()
        self._failures = 0  # consecutive attempts to install the guards
        self._failure = ""
        self._boot: asyncio.Task[None] | None = None  # waits for its end, once a service is unmanaged
        self._has_booted = False
        # Red Hat's unit of this name is one server. Debian's starts all servers of the machine.
        self._wrappers = {"postgresql.service"} if Path("/etc/postgresql").is_dir() else set()

    @override
    def start(self) -> None:
        """Issue the permits of the services that an earlier daemon has left running. Raises OSError."""
        self._running = {service: self._list_own_units(root) for service, root in self._services.store.load()}
        self._set_marks(Mark.STARTED, set().union(*self._running.values()))
        self._services.store.on_change = self._handle_tree_change
        self.handle_state_change()

    @override
    async def run(self) -> None:
        """Install the guards after each change of the configuration."""
        while True:
            self._is_outdated.clear()
            install = partial(
                unit_guard.install_guards,
                self._systemd,
                set().union(*self._guarded.values()),
                self._runtime.setup.paths.cluster_conf.absolute(),
                supervised=self._supervised - self._unmanaged,
            )
            try:
                await call_in_thread_with_timeout(install, 2 * START_S_MAX)
                self._failures = 0
                if self._released and not self._is_outdated.is_set():
                    self._released = set()
                    self.handle_state_change()
            except (OSError, EngineError, RuntimeError) as error:  # RuntimeError: no thread can be started
                self._failures, self._failure = self._failures + 1, str(error) or "timed out"
                if self._failures == 1:
                    logger.warning("units.not-guarded", extra={"reason": self._failure})
            with suppress(TimeoutError):
                await asyncio.wait_for(self._is_outdated.wait(), RETRY_S if self._failures else REFRESH_S)

    def list_warnings(self) -> Iterator[tuple[Check, WarningFields]]:
        """Yield a warning while the guards cannot be installed. One failure may be due to an upgrade of systemd."""
        if self._failures > 1:
            problem = f"systemd cannot be kept from starting the cluster's units: {self._failure}"
            yield Check.UNIT_GUARD, WarningFields(problem, "fix that; the daemon keeps trying")

    @override
    def handle_state_change(self) -> None:
        """Follow the configuration, maintenance mode and freezes."""
        if self._services.definitions.active is not self._config:
            self._load_config()
        if self._guarded or self._released or self._marked[Mark.UNMANAGED]:
            participant = self._runtime.get_participant()
            in_maintenance = get_maintenance(participant.session) is not None
            unmanaged = {
                unit
                for service, units in self._guarded.items()
                if in_maintenance or is_service_frozen(participant, service)
                for unit in units
            }
            if (unmanaged ^ self._unmanaged) & self._supervised:
                self._is_outdated.set()
            self._unmanaged = set(unmanaged)
            if unmanaged and not self._has_booted:
                self._boot = self._boot or self._runtime.tasks.create_task(self._await_boot())
                unmanaged &= self._marked[Mark.UNMANAGED]
            self._set_marks(Mark.UNMANAGED, self._released | unmanaged)

    @override
    async def close(self, _exit_reason: ExitReason) -> None:
        """End the permits of frozen services, because an unfreeze would not find them on a node that has left."""
        if get_maintenance(self._runtime.get_participant().session) is None:
            self._set_marks(Mark.UNMANAGED, set())

    async def _await_boot(self) -> None:
        """Give unmanaged units back only after the boot, which would start an enabled one that comes late in it."""
        with suppress(OSError, EngineError, RuntimeError):
            await call_in_thread_with_timeout(self._systemd.await_boot, START_S_MAX)
        self._has_booted = True
        self.handle_state_change()

    def _load_config(self) -> None:
        """Find the units to guard. Where a service may not run, the distribution's unit is the node's own server."""
        definitions = self._services.definitions
        self._config = config = definitions.active
        closed = {domain.name for domain in config.domains if not domain.allows(self._runtime.setup.me.name)}
        excluded = {service.name for service in config.services if service.domain in closed}
        guarded, supervised, replaced = dict[ServiceName, set[str]](), set[str](), set[str]()
        for service in definitions.services:
            if (tree := definitions.get_tree(service)) is None or tree.root is None:
                continue
            units = self._list_own_units(tree.root)
            for node in self._iter_builtin_resources(tree.root):
                if node.type != "script" and (unit := find_own_unit(node.type, dict(node.parameters))):
                    supervised.add(unit)
                if get_configured_name(service) not in excluded:
                    found = list_replaced_units(
                        node.type, dict(node.parameters), unit_guard.read_local_config
                    )
                    others = set(found) - self._wrappers
                    units.update(others)
                    replaced.update(others)
            if units:
                guarded[service] = units
        self._set_marks(Mark.REPLACED, replaced)
        if (guarded, supervised) != (self._guarded, self._supervised):
            self._released = self._released.union(*self._guarded.values()).difference(*guarded.values())
            self._guarded, self._supervised = guarded, supervised
            self._is_outdated.set()

    def _handle_tree_change(self, service: ServiceName, root: ResourceNode | None) -> None:
        units = set() if root is None else self._list_own_units(root)
        if units != self._running.pop(service, set()):
            self._set_marks(Mark.STARTED, units.union(*self._running.values()))
        if units:
            self._running[service] = units

    def _list_own_units(self, root: ResourceNode) -> set[str]:
        nodes = self._iter_builtin_resources(root)
        return {unit for node in nodes if (unit := find_own_unit(node.type, dict(node.parameters)))}

    def _iter_builtin_resources(self, root: ResourceNode) -> Iterable[ResourceNode]:
        """Leave out a site's agent with the name of a built-in one, which may start the distribution's unit."""
        agents = self._runtime.setup.agents.metadata
        return (node for node in iter_subtree(root) if agents.get(node.type) == BUILTIN_AGENTS.get(node.type))

    def _set_marks(self, mark: Mark, units: set[str]) -> None:
        """Apply only the difference from the last call, since an agent ends a permit as soon as its stop begins."""
        earlier, self._marked[mark] = self._marked[mark], units
        for unit in earlier - units:
            unit_guard.clear_mark(unit, mark)
        for unit in units - earlier:
            try:
                unit_guard.set_mark(unit, mark)
            except OSError as error:
                logger.error("unit.not-permitted", extra={"unit": unit, "reason": error.strerror})
