"""Nodes with a service each, which a fault of another node must never interrupt."""

import shutil
from random import Random

from tests.torture.judge import Event, Judge
from tests.torture.trial import Trial
from tests.torture.workload import MARKER, Workload

from standfast.wire.health import ServiceCondition

ROAMER = "roamer"  # the service that the operator restarts and moves
RETIRED = "retired"  # the service that stays disabled


class HostWorkload(Workload):
    """Each node NAME is the preferred node of a service with the servers script-NAME and process-NAME."""

    def create_services(self, rng: Random) -> str:
        for node in self.variant.nodes:
            shutil.copy(self.directory / "init-script", self.directory / f"script-{node}")
        return rng.choice(('recovery="restart"', 'recovery="relocate"'))

    def describe_services(self, services: str) -> str:
        return services

    def render_services(self, services: str) -> str:
        domains = "".join(
            f'<failoverdomain name="{node}" ordered="1"><failoverdomainnode name="{node}" priority="1"/></failoverdomain>'
            for node in self.variant.nodes
        )
        text = f"<failoverdomains>{domains}</failoverdomains>\n"
        for node in self.variant.nodes:
            text += f"""<service name="on-{node}" domain="{node}" {services}>{self._render_process(f"process-{node}")}
<script name="{node}" file="{self.directory}/script-{node}"><action name="status" interval="10"/></script></service>
"""
        return text + "".join(
            f'<service name="{name}" {services}>{self._render_process(name)}</service>\n'
            for name in (ROAMER, RETIRED)
        )

    def _render_process(self, server: str) -> str:
        return f'<process name="{server}" command="{self.directory}/server {server}"/>'


class HostTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self._disabled = ""
        self.judge = Judge(lambda server, _: "it is disabled" * (server == self._disabled))

    def check_interruption(self, event: Event) -> None:
        """A node's own servers start and end only with that node, which includes their failback."""
        home = event.server.partition("-")[2]
        if event.kind in ("launch", "exit") and home in self.names:
            self.causes.check_interruption(event.server, home, ())
        elif (event.kind, event.server) == ("exit", ROAMER):
            self.causes.check_interruption(ROAMER, event.node, self.causes.services)

    def await_start(self) -> None:
        self.await_absence("no recovery", lambda: self._find_wrong_status(self.names[0]))
        self.start_command(RETIRED, self.names[0], f"standfast service disable {RETIRED} --yes")
        self.await_recovery()
        self._disabled = RETIRED

    def await_recovery(self) -> None:
        """Wait until all servers are in place."""
        self.await_absence(
            "no recovery",
            lambda: (
                self._find_wrong_server() or next(filter(None, map(self._find_wrong_status, self.names)), "")
            ),
        )
        self.log("recovered")

    def _find_wrong_server(self) -> str:
        for command in self.pending.values():
            return f"{command.text} has not returned"
        running = self.list_running()
        versions = [int(one.removeprefix(MARKER)) for one in running if one.startswith(MARKER)]
        is_right = (
            all(
                running.get(f"{kind}-{node}") == node for node in self.names for kind in ("script", "process")
            )
            and running.keys() & {ROAMER, RETIRED} == {ROAMER}
            and len(versions) == 1
            and versions[0] >= self.expected.acknowledged
        )
        return "" if is_right else f"these servers run: {running}"

    def _find_wrong_status(self, node: str) -> str:
        status = self.nodes.read_status(node)
        if status is None or not status.services:
            return f"{node} reports no services"
        problems = [
            f"{one.name} is {one.condition}"
            for one in status.services
            if one.condition not in (ServiceCondition.RUNNING, ServiceCondition.DISABLED)
        ]
        return f"{node} reports: {'; '.join(problems)}" if problems else ""
