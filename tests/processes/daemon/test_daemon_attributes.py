"""`standfast node attribute` and the emulated Pacemaker commands, against real daemons."""

import io
import re
import shlex
import subprocess
from contextlib import suppress

import pytest
from tests.processes.daemon.rig import rig
from tests.support.waiting import eventually

from standfast.command_line.dispatch import dispatch_command

pytestmark = pytest.mark.lab


@pytest.fixture(name="cluster", scope="module")
def _cluster():
    with rig() as cluster:
        cluster.start(
            cluster.conf(join_s=300).replace("<fence>", '<attribute name="site" value="a"/><fence>', 1)
        )
        yield cluster


def run_attribute(node, line):
    out = io.StringIO()
    status = dispatch_command(
        "standfast node attribute", shlex.split(line), out, out, environ=node.environment
    )
    return status, out.getvalue().strip()


def call(node, line, action="monitor"):
    """Run a command as an agent would, and return its output, or its exit status if it fails."""
    environment = {
        "PATH": f"{node.run_dir}/pacemaker",
        "OCF_RESOURCE_INSTANCE": "pg",
        "OCF_RESKEY_CRM_meta_name": action,
        "OCF_RESKEY_CRM_meta_notify": "true",
    }
    done = subprocess.run(shlex.split(line), env=environment, capture_output=True, text=True, check=False)
    assert "Traceback" not in done.stderr
    return done.returncode or done.stdout.removesuffix("\n")


def restart(cluster, *nodes):
    for node in nodes:
        node.start()
    for node in nodes:
        cluster.wait_online(node)


@pytest.mark.parametrize(
    ("write", "read", "expected"),
    [
        ("crm_attribute -p -v -INFINITY", "crm_master -N VAPP1 -l reboot -G --quiet", "-INFINITY"),
        ("crm_attribute -p db:1 -v 5 -N vapp2", "crm_attribute -l reboot --name master-db --quiet", "5"),
        ("crm_master --lifetime forever --update 1001", "crm_attribute -N vapp1 -n master-pg -Gq", "1001"),
        ("crm_attribute --type crm_config --name info -s x -v 'a|b c'", "crm_attribute -n info -q", "a|b c"),
        (
            "attrd_updater -p -n lsn -U 1#5",
            "attrd_updater -n lsn -QN vapp1",
            'name="lsn" host="vapp1" value="1#5"',
        ),
        ("attrd_updater -n up -B 1 -d 5s", "attrd_updater -n up -Q", 'name="up" host="vapp2" value=""'),
        ("attrd_updater -n none -D", "crm_attribute -l reboot -n none -q -d off", "off"),
        (
            "attrd_updater -n mq -v '<a>'",
            """cibadmin -Q --xpath "//node_state[@crmd='online']//nvpair[@name='mq']" """,
            '<nvpair id="vapp1-mq" name="mq" value="&lt;a&gt;"/>',
        ),
    ],
)
def test_other_node_reads_what_an_agent_wrote(cluster, write, read, expected):
    first, second = cluster.nodes
    assert call(first, write) == ""
    eventually(lambda: call(second, read) == expected)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("crm_node -n", "vapp1"),
        ("crm_node -l -p", "vapp1 vapp2"),
        ("crm_node --list", "1 vapp1 member\n2 vapp2 member"),
        ("pacemakerd -$", "Pacemaker 2.1.7\nEmulated by Standfast"),
        ("crm_resource --resource pg --meta --get-parameter notify", "true"),
        ("crm_attribute -l forever -n site", "scope=nodes  name=site value=a"),
        ("crm_attribute -l reboot -n site -q", 105),
        ("crm_attribute -N vapp9 -n a -v 1", 105),
        ("crm_attribute -N vapp1 -n standby -v on", 3),
        ("attrd_updater -n 'a b' -v 1", 64),
        ("attrd_updater -n a -v 1 -d soon", 64),
        pytest.param("attrd_updater -n a -v \udcff", 64, id="invalid-utf-8"),
        ("cibadmin -Q -o constraints", 3),
    ],
)
def test_command_result(cluster, line, expected):
    assert call(cluster.nodes[0], line) == expected


def test_unsupported_call_is_shown_on_all_nodes(cluster):
    first, second = cluster.nodes
    assert call(first, "crm_simulate -Ls") == 3
    eventually(lambda: 'vapp1: pg called "crm_simulate -Ls": not supported' in str(second.status().worries))


def test_operator_overrides_and_restores_a_static_value(cluster):
    node = cluster.nodes[0]
    assert run_attribute(node, "set --transient site -- -c") == (0, "")
    assert "overrides it" in run_attribute(node, "set site b")[1]
    assert run_attribute(node, "get site") == (0, "-c")
    assert re.search(r"vapp1 +site +durable +b \(overridden\)", run_attribute(node, "list")[1])
    for line, value in [("delete site --transient", "b"), ("delete site", "a")]:
        assert run_attribute(node, line) == (0, "")
        assert run_attribute(node, "get site") == (0, value)


@pytest.mark.parametrize(
    ("line", "status", "message"),
    [
        ("delete site", 1, "remove it from cluster.conf"),
        ("get site --cluster", 1, "not set for the cluster"),
        ("set a 1 --node vapp9", 1, "choose one of: vapp1, vapp2"),
        ("set a 1 --cluster --transient", 2, "cannot be combined"),
        ("set a=1 1", 2, "not a valid attribute name"),
        ("set a \x1b", 2, "unprintable"),
        pytest.param(f"set a {'x' * 4097}", 2, "too long", id="long"),
    ],
)
def test_bad_input(cluster, line, status, message):
    result = run_attribute(cluster.nodes[0], line)
    assert result[0] == status
    assert message in result[1]


def test_lifetimes_and_writes_without_quorum():
    with rig("vapp1", "vapp2", "vapp3") as cluster:
        cluster.start(cluster.conf(join_s=300))
        first, *others = nodes = cluster.nodes
        for line in ("crm_master -v 7", "crm_master -l forever -v 1", "attrd_updater -n old -v 1"):
            assert call(first, line) == ""
        for node in nodes:
            node.kill()
        first.start()
        eventually(first.status)
        assert call(first, "crm_node -q") == "0"
        assert call(first, "crm_master -l forever -v 2") == 102
        assert run_attribute(first, "set a 1")[0] == 1
        for line in ("crm_master -l forever -v 3", "crm_master -N vapp2 -v 4", "attrd_updater -n old -D"):
            assert call(first, line, "stop") == ""
        assert call(first, "crm_master -l forever -q", "stop") == "3"
        restart(cluster, *others)
        eventually(lambda: [a.value for a in others[0].status().attributes] == ["1", "7"])
        eventually(lambda: call(first, "crm_master -l forever -q") == "1")
        assert first.end() == 0
        restart(cluster, first)
        eventually(lambda: [a.value for a in first.status().attributes] == ["1"])


def test_durable_write_fails_while_a_disk_does_not_store_it():
    with rig() as cluster:
        cluster.start(cluster.conf(join_s=300))
        first, second = cluster.nodes
        assert run_attribute(first, "set a 1") == (0, "")
        store = second.state_dir / "store.json"
        while not store.is_dir():  # the daemon may write the file again in between
            store.unlink(missing_ok=True)
            with suppress(FileExistsError):
                store.mkdir()
        for _ in range(2):  # also when the value is already in effect
            assert call(first, "crm_attribute -l forever -n a -v 2") == 102
        store.rmdir()
        eventually(lambda: call(first, "crm_attribute -l forever -n a -v 2") == "")
        assert '"=2"' in store.read_text()
