"""A web server with an endpoint, and an outside client whose results are compared with `standfast status`."""

import sys
import time
from random import Random

from tests.torture.judge import Event, Judge, Violation
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial
from tests.torture.workload import Workload

from standfast.errors import StandfastError
from standfast.lab.layout import CORE, ISOLATED_NETWORK

ADDRESS, PORT = ISOLATED_NETWORK.service_address, 8080
REPORT_S = 30  # after clients have been refused for this long, no node may say "healthy"


class EndpointWorkload(Workload):
    """Its "services" are the attributes of the one service, whose policies vary."""

    def create_services(self, rng: Random) -> str:
        return rng.choice(('recovery="restart"', 'recovery="relocate"', 'on_fail="fence"'))

    def describe_services(self, services: str) -> str:
        return services

    def render_services(self, services: str) -> str:
        return f"""<service name="web" {services}><ip address="{ADDRESS}"/>
<process name="web" command="{sys.executable} -IS {self.directory}/web-server {PORT}"/>
<endpoint name="front" url="http://{ADDRESS}:{PORT}/" pattern="served by" startup_wait="10"
 recover="{self.variant.recover:d}"/>
</service>"""


class ClientJudge(Judge):
    """Follows what the client gets, and the launches of the web server."""

    QUIET_KINDS = (*Judge.QUIET_KINDS, "served", "refused")

    def __init__(self) -> None:
        super().__init__(lambda *_: "")
        self.owner = ""  # the node of the last launch
        self.launches = 0
        self.is_served = False
        self.since_s = time.time()  # of the last change of `is_served`

    def check_event(self, event: Event) -> None:
        if event.kind in ("served", "refused") and self.is_served != (event.kind == "served"):
            self.is_served, self.since_s = not self.is_served, float(event.time)
        elif (event.kind, event.server) == ("launch", "web"):
            self.owner = event.node
            self.launches += 1
        super().check_event(event)


class EndpointTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = ClientJudge()

    def check_interruption(self, event: Event) -> None:
        if (event.kind, event.server) == ("launch", "web") and self.judge.owner:
            self.causes.check_interruption("web", self.judge.owner, self.causes.services)
            if self.judge.owner in self.causes.vacated:  # it returns when the standby ends
                self.causes.services.add("web")

    def check_fencing(self, victim: str, fencer: str) -> None:
        """A daemon that is restarted here returns within its grace period, so that excuses no fencing."""
        if victim not in self.causes.unpowered | self.causes.blocking:
            raise Violation(f"needless fencing: {fencer} fenced {victim}, which was not reset")
        super().check_fencing(victim, fencer)

    def run_shell(self, node: str, script: str) -> None:
        """Run a command that has no reason to fail."""
        self.log(f"{node}# {script}")
        result = self.nodes.run_command(node, "sh", "-c", script)
        if result.returncode:
            raise Violation(f"refused: {script}: {result.stdout}{result.stderr}")
        self.counts["acknowledged"] += script.startswith("standfast")

    def await_start(self) -> None:
        client = f"{sys.executable} -IS {self.workload.directory}/web-client {ADDRESS} {PORT}"
        self.watch(RECOVERY_TIMEOUT_S, until=lambda: self.judge.owner)
        self.judge.since_s = time.time()
        self.run_shell(CORE, f"setsid {client} >/dev/null 2>&1 </dev/null &")
        self.await_health()

    def check_summary(self, node: str) -> str:
        """Return the node's status screen. Raises Violation if it is "healthy" during a lasting outage."""
        asked_s = time.time()
        try:
            screen = self.nodes.run_command(node, "standfast", "status", "--summary").stdout
        except OSError, StandfastError:  # the node is off
            screen = ""
        self.observe()
        refused_s = 0 if self.judge.is_served else asked_s - self.judge.since_s
        if refused_s > REPORT_S and screen:
            self.counts["statement"] += 1
            if is_healthy(screen):
                raise Violation(
                    f"false health: the client was refused for {refused_s:.0f} s, and {node} says:\n{screen}"
                )
        return screen

    def await_health(self) -> None:
        """Wait until the client is served and every node says "healthy"; raises Violation."""
        deadline = time.monotonic() + RECOVERY_TIMEOUT_S
        while True:
            screens = (self.check_summary(node) for node in self.names)
            wrong = next((one or "no status" for one in screens if not is_healthy(one)), "")
            if self.judge.is_served and not wrong:
                self.log(f"healthy, and served by {self.judge.owner}")
                return
            if time.monotonic() > deadline:
                kind = "false alarm" if self.judge.is_served else "no recovery"
                raise Violation(f"{kind}: {RECOVERY_TIMEOUT_S} s after the faults ended:\n{wrong}")
            self.watch(2)


def is_healthy(screen: str) -> bool:
    """Return True if the first line of a status screen says "healthy"."""
    return "healthy" in screen.partition("\n")[0]
