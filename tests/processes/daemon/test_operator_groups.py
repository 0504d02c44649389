"""What the members of the operator groups can read and change, as real users who cannot read cluster.conf."""

import os
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Rig, rig

pytestmark = [pytest.mark.lab, pytest.mark.skipif(os.geteuid() != 0, reason="only root can switch users")]

USER, ADMINS, OPERATORS, OTHERS = 61000, 61001, 61002, 61003
SECRET = "canary-password"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Rig]:
    """A node whose daemon sees a group file of its own."""
    with rig("vapp1") as made:
        (node,), groups = made.nodes, made.folder / "group"
        groups.write_text(f"root:x:0:\nstandfast:x:{ADMINS}:\nstandfast-services:x:{OPERATORS}:\n")
        device = f'<fencedevice name="bmc" agent="fence_ipmilan" passwd="{SECRET}"/></fencedevices>'
        conf = made.conf(f'<!-- passwd="{SECRET}" -->{made.service("web")}')
        node.conf.write_text(conf.replace("</fencedevices>", device))
        node.conf.chmod(0o640)
        node.power_on()
        script = f'mount --bind {groups} /etc/group && exec "$@"'
        with (made.folder / "vapp1.log").open("ab") as log:
            command = ["unshare", "--mount", "sh", "-c", script, "sh", *made.command(node.name)]
            node.daemon = subprocess.Popen(command, env=node.environment, stdout=log, stderr=log)
        made.owner("web")
        yield made


def run_as(cluster: Rig, group: int, line: str, status: int = 0) -> str:
    done = subprocess.run(
        [Path(sys.executable).with_name("standfast"), *shlex.split(line)],
        env=cluster.nodes[0].environment,
        cwd="/",
        user=USER,
        group=USER,
        extra_groups=[group],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    output = done.stdout + done.stderr
    assert (done.returncode, SECRET in output, "Traceback" in output) == (status, False, False), output
    return output


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("service list", "web"),
        ("service list --json", '"condition":"running"'),
        ("service show web", "web.sh"),
        ("constraint list", ""),
        ("fence device list", "bmc"),
        ("config show", 'passwd="****"'),
        ("config history", " 1 "),
        ("config diff", ""),
        ("names services", "web"),
    ],
)
def test_operator_sees_the_configuration_without_secrets(cluster: Rig, line: str, expected: str) -> None:
    assert expected in run_as(cluster, OPERATORS, line)


def test_user_outside_the_groups_is_told_which_group_to_join(cluster: Rig) -> None:
    assert "standfast-services" in run_as(cluster, OTHERS, "service list", 1)
    assert "standfast-services" in run_as(cluster, OTHERS, "config show", 1)


def test_operator_cannot_define_an_endpoint(cluster: Rig) -> None:
    line = "resource add web endpoint name=front command=/bin/true --yes"
    assert "group standfast" in run_as(cluster, OPERATORS, line, 1)


def test_operator_can_neither_edit_nor_test_a_guess(cluster: Rig) -> None:
    assert "group standfast" in run_as(cluster, OPERATORS, "service set web max_restarts=3 -n", 1)
    assert "group standfast" in run_as(cluster, OPERATORS, "config rollback -n 1", 1)
    assert "Permission denied" in run_as(cluster, OPERATORS, "config check", 2)
    file, outputs = cluster.folder / "guess.conf", []
    for guess in (SECRET, "wrong-password"):
        file.write_text(cluster.nodes[0].conf.read_text().replace(SECRET, guess))
        file.chmod(0o644)
        lines = (f"config plan {file}", f"config apply --auto-version -n {file}")
        outputs.append([run_as(cluster, OPERATORS, line, 1) for line in lines])
    assert outputs[0] == outputs[1]


def test_administrator_changes_the_configuration_and_the_secrets_survive(cluster: Rig) -> None:
    conf = cluster.nodes[0].conf
    assert "Configuration validates" in run_as(cluster, ADMINS, "config check")
    assert "Version 2 is active" in run_as(
        cluster, ADMINS, "service set web max_restarts=3 restart_expire_time=60"
    )
    assert ('max_restarts="3"' in conf.read_text(), conf.read_text().count(SECRET)) == (True, 2)
    assert "max_restarts" in run_as(cluster, OPERATORS, "config diff 1 2", 1)
    assert "stored versions: 1, 2" in run_as(cluster, OPERATORS, "config show 9", 1)
    run_as(cluster, ADMINS, "config rollback 1 --yes")
    assert ("max_restarts" in conf.read_text(), conf.read_text().count(SECRET)) == (False, 2)


def test_node_maintenance_changes_nothing_for_an_operator_who_may_only_freeze(cluster: Rig) -> None:
    def read_state() -> tuple[object, ...]:
        status = cluster.nodes[0].status()
        return status.services[0].frozen, status.nodes[0].drained, status.attributes

    for verb, is_frozen in (("on", False), ("off", True)):
        before = read_state()
        assert before[0] == is_frozen
        for option in ("--dry-run", "--yes"):
            assert "permission denied" in run_as(
                cluster, OPERATORS, f"node maintenance {verb} vapp1 {option}", 1
            )
        assert read_state() == before
        run_as(cluster, ADMINS, f"node maintenance {verb} vapp1 --yes")
