"""Standfast in the scorecard: default settings, units as Debian leaves them, a webhook, and the manual's recipes."""

import compileall
import json
import re
import shlex
import subprocess
import sys
from typing import override

from tests.corosync.booted import ROOT, BootedMachine
from tests.manual.rules import check_command
from tests.scorecard.failure_lab import Advice
from tests.scorecard.lab import Lab, run_in_parallel
from tests.scorecard.outside import WEBHOOK
from tests.support.daemon_calls import status_at
from tests.support.waiting import eventually

from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import FailoverRisk
from standfast.wire.health import Problem, ProblemKind, Severity


class Standfast:
    """See `Manager`."""

    name = "Standfast"
    sends_alerts = True
    move = "standfast service move {service} {node} --yes --wait --timeout 120"
    restart = "standfast service restart {service} --yes --wait --timeout 120"
    standby = "standfast node standby {node} --yes"
    unstandby = "standfast node unstandby {node} --yes"
    cleanup = "standfast service cleanup --all"
    status = "standfast status"

    def __init__(self) -> None:
        """Compile the source as the package does. The nodes cannot write to the checkout."""
        compileall.compile_dir(ROOT / "src", rx=re.compile("/tests/"), quiet=2)

    def install(self, lab: Lab, node: BootedMachine) -> None:
        _install_without_device(lab, node)
        node.put("/etc/cluster/alerts.toml", '[[hook]]\nurl = "http://{}:{}/"\n'.format(*WEBHOOK), 0o600)
        node.put(
            "/etc/systemd/system/standfast-alerts.service.d/checkout.conf",
            f"[Service]\nProtectHome=tmpfs\nBindReadOnlyPaths={ROOT} {sys.prefix}\n",
        )

    def create_services(self, lab: Lab) -> None:
        first, *others = lab.nodes
        eventually(lambda: _has_all_members(lab), what="the cluster")
        for node in others if any(one.is_replicated for one in lab.workloads) else ():
            code = json.loads(node.must("standfast", "node", "pair", "--json"))["code"]
            lab.run_script(
                first, f"echo {code} | {sys.executable} -m standfast.console.nodes.relay pair {node.name}"
            )
        for node in lab.nodes if self.sends_alerts else ():
            node.must("systemctl", "enable", "--now", "standfast-alerts")
        self.add_fencing(lab)
        # As in an installation, a unit stays enabled even if its start fails.
        units = [workload.unit for workload in lab.workloads if workload.unit]
        script = "".join(
            f"systemctl --quiet enable {unit}; systemctl start {unit} || true\n" for unit in units
        )
        run_in_parallel(lambda node: lab.run_script(node, script), lab.nodes)
        for workload in lab.workloads:
            lab.run_script(first, workload.recipe)

    def add_fencing(self, lab: Lab) -> None:
        """Add the lab's power switch. A machine that it has fenced stays off until the test boots it."""
        ports = " ".join(f"--node {node.name} port={node.name} action=off" for node in lab.nodes)
        lab.run_script(
            lab.nodes[0], f"standfast fence device add power fence_lab ipaddr={lab.directory}/power {ports}"
        )

    def forget_failures(self, lab: Lab) -> None:
        """Also empty the state of the alert service, which holds repeated alerts back."""
        lab.run_script(lab.spare, self.cleanup)
        reset = "systemctl stop {0}; rm -f /var/lib/standfast/alerts/*; systemctl start {0}".format(
            "standfast-alerts"
        )
        run_in_parallel(lambda node: lab.run_script(node, reset), lab.nodes)

    def is_healthy(self, lab: Lab) -> bool:
        status = _read_status(lab.spare)
        return (
            status is not None
            and not _list_faults(status)
            and not any(one.under_way for one in status.services or ())
            and all(one.failover is FailoverRisk.SAFE for one in status.replicas or ())
            and _has_all_members(lab)
        )

    def list_failed(self, node: BootedMachine) -> str:
        if (status := _read_status(node)) is None:
            return ""
        problems = _list_faults(status)
        names = [name for one in problems for name in (one.subject, *one.subjects, *one.affected)]
        return " ".join((*names, *(one.name for one in status.services or () if one.fail_count)))


class RecipeStandfast(Standfast):
    """See `FailureManager`. It has only the fencing that the recipe adds, and sends no alerts."""

    sends_alerts = False
    daemon = "standfastd"
    status = "sh -c 'standfast status --summary; standfast replica status'"

    @override
    def install(self, lab: Lab, node: BootedMachine) -> None:
        _install_without_device(lab, node)

    @override
    def add_fencing(self, lab: Lab) -> None:
        """Do nothing: a setup that needs fencing has it in its recipe."""

    @override
    def forget_failures(self, lab: Lab) -> None:
        """Also return the service to its preferred node, or the failback would fall into a later failure."""
        lab.run_script(lab.spare, f"{self.cleanup}\nstandfast service move --preferred --yes --wait")

    @override
    def is_healthy(self, lab: Lab) -> bool:
        """Also require that every secondary has caught up, so that each failure meets the same cluster."""
        status = _read_status(lab.spare)
        copies = [copy for replica in (status.replicas if status else ()) for copy in replica.copies]
        return all(copy.is_primary or copy.is_synchronous for copy in copies) and super().is_healthy(lab)

    def read_advice(self, node: BootedMachine) -> list[Advice]:
        status = _read_status(node)
        return [
            Advice(problem.text, _find_command(problem), problem.remedy.node if problem.remedy else "")
            for problem in (_list_faults(status) if status else ())
        ]


def _install_without_device(lab: Lab, node: BootedMachine) -> None:
    """Install a node with the cluster.conf that `standfast cluster setup` writes."""
    path = lab.directory / "cluster.conf"
    if not path.exists():
        names = [member.name for member in lab.nodes]
        setup = (f"{sys.prefix}/bin/standfast", "cluster", "setup", "scorecard", *names)
        subprocess.run((*setup, f"--file={path}"), check=True, capture_output=True)
    node.install(conf=path.read_text())


def _find_command(problem: Problem) -> str:
    """Return the problem's remedy, or else a complete command that ends a clause of its advice."""
    if problem.remedy:
        return shlex.join(problem.remedy.command)
    found = re.search(r"\bstandfast( [a-z0-9@=_-]+)+(?=$|[;,])", problem.advice)
    return found[0] if found and not check_command(found[0].split()[1:], is_complete=True) else ""


def _list_faults(status: Status) -> list[Problem]:
    """Return the urgent problems, except that the setup's BMCs have not been drilled."""
    urgent = (problem for problem in status.problems or () if problem.severity < Severity.HINT)
    return [problem for problem in urgent if problem.kind != ProblemKind.FENCE_DEVICE_UNTESTED]


def _read_status(node: BootedMachine) -> Status | None:
    return status_at(node.seen("/run/standfast/control.sock"))


def _has_all_members(lab: Lab) -> bool:
    return lab.spare.run("clustat").stdout.count(", rgmanager") == len(lab.nodes)
