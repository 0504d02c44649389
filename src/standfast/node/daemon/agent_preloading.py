"""Tells the fork server which built-in agents the configuration uses, so that it loads only those in advance."""

from typing import override

from standfast.conf.model import Cluster, walk_resources
from standfast.conf.storage import iscsi
from standfast.node.agents.forkserver import ForkServer
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.wire.agent_calls import LOOK_AROUND, READINESS_CHECKER


def list_needed_agents(config: Cluster) -> set[str]:
    """Return what the fork server may have to run, including the agents of services that now run on other nodes."""
    elements = (*config.rm.resources, *(service.element for service in config.rm.services))
    types = {element.type.lower() for element in walk_resources(elements)}
    if config.iscsi_imports:
        types.add(iscsi.IMPORT)
    return {LOOK_AROUND, READINESS_CHECKER, *(types & BUILTIN_AGENTS.keys())}


class AgentPreloader(Subsystem):
    """Follows the active configuration, beginning with the file that the daemon has started with."""

    def __init__(self, runtime: DaemonRuntime, server: ForkServer) -> None:
        self._runtime = runtime
        self._server = server
        self._config = runtime.setup.config
        server.preload(list_needed_agents(self._config))

    @override
    def handle_state_change(self) -> None:
        """Preload the agents that a new version adds."""
        if (config := self._runtime.get_participant().session.config) is not self._config:
            self._config = config
            self._server.preload(list_needed_agents(config))
