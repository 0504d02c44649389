"""The failure table's rows for diskless nodes, on the emulated machines of `./run lab up --diskless`.

The client is outside the cluster. The administrator works on the boot server, and runs only the commands that it prints.
"""

import re
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from msgspec.structs import replace
from tests.scorecard.failure_results import Outcome, Recovery
from tests.scorecard.outside import Client, run_client
from tests.scorecard.workloads import WORKLOADS
from tests.support.waiting import eventually

from standfast.boot.server.boot_overview import SETTLE_S
from standfast.devtools.emulated import boot_site
from standfast.devtools.emulated.boot_site import WAIT_S
from standfast.devtools.emulated.diskless_lab import CLIENT_NAMESPACE, DisklessLab
from standfast.devtools.emulated.host_network import find_init_pid
from standfast.lab.layout import CORE

NODES = ("vapp1", "vapp2")
PATIENCE_S = 20  # for a node to begin a boot by itself
FAILOVER_S_MAX = 180
FIRMWARE_GAVE_UP = "No bootable device"
BREAK_APACHE = "/etc/cluster/image.d/90-broken.sh"
_WORKLOAD = next(workload for workload in WORKLOADS if workload.name == "apache")._replace(
    address=boot_site.ADDRESS
)


@contextmanager
def run_outside_client(lab: DisklessLab) -> Iterator[Client]:
    """Request the page at the virtual IP continuously, from the lab's client."""
    namespace = f"--net=/proc/{find_init_pid(lab.site.core)}/root{CLIENT_NAMESPACE}"
    command = ("nsenter", namespace, "sh", "-c", "echo entered; exec cat")
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout
        assert holder.stdout.readline() == b"entered\n"
        with run_client(holder.pid, _WORKLOAD) as client:
            yield client


def fetch_page(lab: DisklessLab) -> str:
    """Return the last word of the page that the client gets, which names the node, or "" without an answer."""
    command = lab.build_command("client", ("curl", "-fs", "-m", "5", f"http://{boot_site.ADDRESS}/"))
    return "".join(lab.site.core.run(command).stdout.split()[-1:])


class DisklessTrial:
    """Causes one failure on a healthy two-node cluster, and leaves it healthy."""

    def __init__(self, lab: DisklessLab, client: Client) -> None:
        self._lab, self._site, self._client = lab, lab.site, client
        self._owner = self._await_service()
        self._began_s, self._began_at = time.monotonic(), time.time()

    def lose_power(self) -> Outcome:
        self._lab.switch_off(self._owner)
        outcome = self._observe_failover()
        return self._observe_repair(outcome, self._owner)

    def lose_power_without_boot_server(self) -> Outcome:
        self._lab.switch_off(CORE)
        with self._await_firmware_giving_up(self._owner):
            self._lab.switch_off(self._owner)
            outcome = self._observe_failover()
        self._lab.switch_on(CORE)
        return self._observe_repair(outcome, self._owner)

    def cut_all_power(self) -> Outcome:
        for name in (*NODES, CORE):
            self._lab.switch_off(name)
        with self._await_firmware_giving_up(*NODES):
            for name in NODES:
                self._lab.switch_on(name)
        self._lab.switch_on(CORE)
        remedies = self._follow_boot_status(*NODES)
        repaired_s = time.monotonic()
        self._await_healthy_cluster(*NODES)
        return Outcome(
            recovery=Recovery.REMEDY if remedies else Recovery.UNAIDED,
            outage_s=self._measure_outage_s(self._began_s),
            later_outage_s=self._measure_outage_s(repaired_s),
            remedies=remedies,
        )

    def roll_out_broken_image(self) -> Outcome:
        """The service runs on the last node, so the first has booted the image before the rollout can notice it."""
        site, good = self._site, self._site.list_boots(NODES[0])[-1].image
        site.write_server_file(BREAK_APACHE, "echo NoSuchDirective >>/etc/apache2/apache2.conf\n")
        broken = site.build_image()
        site.run_quietly("rm", BREAK_APACHE)
        if self._owner != NODES[-1]:
            site.narrator.run(site.nodes[NODES[0]], "clusvcadm", "-r", boot_site.SERVICE, "-m", NODES[-1])
            self._await_service()
        began_s = time.monotonic()
        site.run_and_show("standfast", "boot", "image", "use", str(broken))
        status, message = self._run_on_boot_server("standfast boot rollout")
        assert status == 1, "the rollout has not noticed that the image is broken"
        self._await_service()
        outage_s, repaired_s = self._measure_outage_s(began_s), time.monotonic()
        remedies = (f"standfast boot image use {good}", "standfast boot rollout")
        assert " && ".join(remedies) in message
        assert " && ".join(remedies) in self._run_on_boot_server("standfast boot status")[1]
        assert [self._run_on_boot_server(command)[0] for command in remedies] == [0, 0]
        self._await_healthy_cluster()
        return Outcome(
            recovery=Recovery.UNAIDED,
            outage_s=outage_s,
            later_outage_s=self._measure_outage_s(repaired_s),
            later_remedies=("standfast boot image use NUMBER", "standfast boot rollout"),
            is_restored=all(site.list_boots(name)[-1].image == good for name in NODES),
        )

    def _observe_failover(self) -> Outcome:
        has_moved = self._await_service() != self._owner
        outage_s = self._measure_outage_s(self._began_s)
        assert not self._site.lab.is_on(self._owner), "the fencing has switched a machine on that was off"
        self._lab.switch_on(self._owner)
        return Outcome(
            recovery=Recovery.UNAIDED,
            outage_s=outage_s,
            has_moved=has_moved,
            fenced=("active node",),
        )

    def _observe_repair(self, outcome: Outcome, victim: str) -> Outcome:
        repaired_s = time.monotonic()
        remedies = self._follow_boot_status(victim)
        self._await_healthy_cluster(victim)
        return replace(outcome, later_outage_s=self._measure_outage_s(repaired_s), later_remedies=remedies)

    @contextmanager
    def _await_firmware_giving_up(self, *names: str) -> Iterator[None]:
        """On exit, wait until these machines have tried to boot during or after the block, in vain."""
        machines = self._site.lab
        counts = {name: machines.read_console_output(name).count(FIRMWARE_GAVE_UP) for name in names}
        yield
        for name, count in counts.items():
            machines.wait_for_console(name, FIRMWARE_GAVE_UP, within_s=WAIT_S, times=count + 1)

    def _follow_boot_status(self, *names: str) -> tuple[str, ...]:
        """Run the commands that the boot server names for the nodes that do not begin to boot, and return them."""

        def list_stuck_nodes() -> list[str]:
            return [name for name in names if self._site.list_boots(name)[-1].stages[0].at < self._began_at]

        deadline_s = time.monotonic() + PATIENCE_S
        eventually(lambda: not list_stuck_nodes() or time.monotonic() > deadline_s)
        if not (stuck := list_stuck_nodes()):
            return ()
        status = eventually(self._read_settled_boot_status, what="a verdict", within_s=2 * SETTLE_S)
        commands = re.findall(r"standfast boot node (?:reboot|on)(?: --force)?(?: vapp\d)+", status)
        assert [name for name in stuck if name not in " ".join(commands)] == [], "no step is named"
        assert [self._run_on_boot_server(command)[0] for command in commands] == [0] * len(commands)
        return tuple(dict.fromkeys(re.sub(r"( vapp\d)+", " NODE", command) for command in commands))

    def _read_settled_boot_status(self) -> str:
        """Return the boot status, or "" while it waits for a node that had joined just before the failure."""
        _, status = self._run_on_boot_server("standfast boot status")
        return "" if "has not answered yet" in status else status

    def _await_service(self) -> str:
        """Wait until the client is served, and return the name of the node."""
        since_s = time.monotonic()
        eventually(lambda: self._client.is_served(since_s), what="an answer", within_s=FAILOVER_S_MAX)
        return eventually(lambda: fetch_page(self._lab))

    def _await_healthy_cluster(self, *rebooted: str) -> None:
        if rebooted:
            self._site.await_boots(*rebooted, since=self._began_at)
        self._site.await_members(*NODES)
        self._await_service()

    def _measure_outage_s(self, since_s: float) -> float:
        return round(self._client.measure_outage_s(since_s), 1)

    def _run_on_boot_server(self, command: str) -> tuple[int, str]:
        result = self._site.core.run(shlex.split(command), timeout_s=2 * WAIT_S)
        output = result.stdout + result.stderr
        print(f"{time.strftime('%T')} $ {command}  # exit {result.returncode}\n{output}", flush=True)
        return result.returncode, output


class DisklessFailure(NamedTuple):
    """One row of the table."""

    name: str
    title: str
    measure: Callable[[DisklessTrial], Outcome]
    needs_boot: bool = False  # no node is left, so it is enough that the boot server names the step


DISKLESS_FAILURES = (
    DisklessFailure("power-loss", "The active node loses power", DisklessTrial.lose_power),
    DisklessFailure(
        "power-loss-without-server",
        "The active node loses power while the boot server is off",
        DisklessTrial.lose_power_without_boot_server,
    ),
    DisklessFailure(
        "power-cut",
        "All machines lose power, and the boot server returns last",
        DisklessTrial.cut_all_power,
        needs_boot=True,
    ),
    DisklessFailure(
        "broken-image",
        "A rollout deploys an image whose Apache cannot start",
        DisklessTrial.roll_out_broken_image,
    ),
)
