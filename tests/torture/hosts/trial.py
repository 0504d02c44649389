"""Three nodes with a service each, which a fault of another node must never interrupt."""

import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from random import Random

from tests.torture.hosts.faults import Host
from tests.torture.judge import Event, Judge, Violation
from tests.torture.recovery import RECOVERY_TIMEOUT_S
from tests.torture.trial import Trial
from tests.torture.workload import MARKER, Workload

from standfast.errors import StandfastError
from standfast.lab.client_protocol import DaemonAction
from standfast.wire.health import ADVISORY, ServiceCondition

ROAMER = "roamer"  # the service that the operator restarts and moves
RETIRED = "retired"  # the service that stays disabled
POLL_S = 1


class HostWorkload(Workload):
    """Each node NAME is the preferred node of a service with the servers script-NAME and process-NAME."""

    # A node that is merely slow must not be lost, because its fencing would be a violation.
    POST_JOIN_DELAY_S = 120
    TOKEN_MS = 10_000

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


class HostJudge(Judge):
    """Also forbids the fencing of a protected node, and any start or end of its servers."""

    def __init__(self) -> None:
        super().__init__(lambda server, _: "it is disabled" if self.protected and server == RETIRED else "")
        self.protected: set[str] = set()

    def check_event(self, event: Event) -> None:
        if event.kind == "fence" and event.node in self.protected:
            raise Violation(f"needless fencing: {event.node} was fenced")
        if event.kind in ("launch", "exit") and event.server.partition("-")[2] in self.protected:
            raise Violation(f"needless interruption: {event.kind} of {event.server} on {event.node}")
        super().check_event(event)


class HostTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = HostJudge()
        self.parts: tuple[str, ...] = ()  # the faults to inject, if not all

    def get_host(self, node: str) -> Host:
        return Host(
            self.nodes.lab,
            node,
            "/var/lib/standfast",
            lambda line: "impairable-daemon" in line or "fork_server" in line,
        )

    def await_start(self) -> None:
        self.await_absence("no recovery", lambda: self._find_wrong_status(self.names[0]))
        self.get_host(self.names[0]).run_shell(f"standfast service disable {RETIRED} --yes")
        self.await_recovery()

    def await_absence(
        self, violation: str, find: Callable[[], str], within_s: float = RECOVERY_TIMEOUT_S
    ) -> None:
        """Keep judging until `find` describes no more problem; raises Violation."""
        deadline = time.monotonic() + within_s
        self.observe()
        while problem := find():
            if time.monotonic() > deadline:
                raise Violation(f"{violation}: after {within_s} s, {problem}")
            self.watch(POLL_S)

    def await_recovery(self) -> None:
        """Start a node that has left, and wait until all servers are in place and no node has a warning."""

        def find_problem() -> str:
            for node in set(self.names) - self.judge.protected:
                if self.judge.protected and not self.nodes.find_daemon(node):
                    with suppress(StandfastError):  # it is already starting
                        self.nodes.lab.operate_daemon(node, DaemonAction.START)
            return self._find_wrong_server() or next(
                filter(None, map(self._find_wrong_status, self.names)), ""
            )

        self.await_absence("no recovery", find_problem)
        self.judge.protected = set(self.names)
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
        # The count of dropped log entries stays in the status for some minutes.
        problems = [one.line for one in status.health if one.check not in (*ADVISORY, "log-loss")]
        problems += [
            f"{one.name} is {one.condition}"
            for one in status.services
            if one.condition not in (ServiceCondition.RUNNING, ServiceCondition.DISABLED)
        ]
        return f"{node} reports: {'; '.join(problems)}" if problems else ""
