"""An endpoint of a real web server on three nodes, whose owner stops answering the other machines."""

import json
import shlex

import pytest
from tests.corosync.machines import short_folder
from tests.corosync.storm_lab import ADDRESS, SERVICE, configuration
from tests.support.daemon_calls import status_at
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

NAMES = ("vapp1", "vapp2", "vapp3")


def test_blocked_service_is_reported_everywhere_and_moved_on_request() -> None:
    def run(command: str, status: int = 0) -> str:
        done = lab.node("vapp1").run(["standfast", *command.split()], timeout_s=100)
        assert done.returncode == status, done.stdout + done.stderr
        assert "hunter2" not in done.stdout + done.stderr
        return done.stdout + done.stderr

    def await_endpoint(condition: str, cause: str = "") -> list[str]:
        """Return the checking nodes, the owner first."""

        def look() -> list[str]:
            status = status_at(lab.place.control_socket("vapp1"))
            found = (one for row in (status and status.services) or () for one in row.endpoints)
            return [
                c.node
                for one in found
                if one.condition == condition and cause in one.cause
                for c in one.checks
            ]

        return eventually(look, what=f"the condition {condition}", within_s=60)

    with short_folder() as directory:
        folder = directory.parent
        endpoint = f'<endpoint name="front" url="http://me:hunter2@{ADDRESS}/" interval="1" timeout="1" recover="0"/>'
        text = configuration(NAMES, str(folder / "lab/power.sock"), totem="")
        (folder / "cluster.conf").write_text(text.replace("</service>", f"{endpoint}</service>"))
        with Lab.up(LabOptions(directory=folder / "lab", config=folder / "cluster.conf")) as lab:
            owner, *_ = await_endpoint("answers")
            assert "url is malformed" in run(
                f"resource add {SERVICE} endpoint name=b url=htp://a:hunter2@b", 1
            )

            lab.node(owner).run(["ip", "rule", "add", "sport", "80", "blackhole"], check=True)
            await_endpoint("local-only", "connection timed out")
            assert "endpoint front answers only locally" in run("wait --timeout 0", 1)
            assert 'name="front"} 0' in run("metrics --print")
            problem = json.loads(run("status --json"))["problems"][0]
            assert (problem["kind"], problem["severity"], problem["node"]) == ("endpoint-failed", 0, owner)

            run(f"resource set {SERVICE} front recover=1 recover_after=1 --yes")
            assert await_endpoint("answers")[0] != owner
            (outage,) = json.loads(run("report --json"))["outages"]
            assert outage["why"].startswith("endpoint front answers only locally")
            assert outage["until_ms"]
            assert "hunter2" not in lab.place.log("all").read_text()


def test_server_that_a_change_restarts_may_warm_up_again() -> None:
    with short_folder() as directory:
        server = directory.parent / "server"
        server.write_text('#!/bin/sh\nrm -f "$0.ready"; sleep "$1"; touch "$0.ready"; sleep 7000\n')
        server.chmod(0o755)
        commands = (
            (
                f"service create slow --resource process command='{server} 0' "
                f"--resource endpoint command='/usr/bin/test -e {server}.ready' interval=1"
            ),
            f"resource set slow process command='{server} 7'",
        )
        with Lab.up(LabOptions(directory=directory.parent / "lab", nodes=1)) as lab:
            for command in ("wait", *(f"{one} --yes --wait" for one in commands)):
                lab.node("vapp1").run(["standfast", *shlex.split(command)], timeout_s=100, check=True)
            assert server.with_suffix(".ready").exists()


@pytest.mark.long
def test_restarted_subtree_may_warm_up_before_a_recovery() -> None:
    with short_folder() as directory:
        server = directory.parent / "server"
        server.write_text(
            '#!/bin/sh\necho $$ >>"$0.pids"\n'
            'if [ -e "$0.slow" ]; then rm -f "$0.ready"; sleep 8; rm "$0.slow"; fi\n'
            'touch "$0.ready"; exec sleep 7000\n'
        )
        server.chmod(0o755)
        pids, slow = server.with_suffix(".pids"), server.with_suffix(".slow")
        create = (
            f"service create slow --resource process command={server} __independent_subtree=1 --resource endpoint "
            f"command='/usr/bin/test -e {server}.ready' interval=1 recover=1 recover_after=1 --yes --wait"
        )
        with Lab.up(LabOptions(directory=directory.parent / "lab", nodes=1)) as lab:
            for command in ("wait", create):
                lab.node("vapp1").run(["standfast", *shlex.split(command)], timeout_s=100, check=True)
            slow.touch()
            lab.node("vapp1").run(["sh", "-c", f"kill {int(pids.read_text())}"], check=True)
            eventually(lambda: not slow.exists(), what="the end of the warm-up", within_s=60)
            assert len(pids.read_text().split()) == 2
            assert "part.restarted" in lab.place.log("all").read_text()
