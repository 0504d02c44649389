"""`standfast report --bundle` on machines with systemd: it includes their journals, and reports unusable paths."""

import io
import tarfile
from collections.abc import Iterator

import pytest
from tests.corosync.booted import CONF, ROOT, BootedMachine, two_machines
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300), pytest.mark.long]

SECRET = "c4n4ry-9"
SERVICE = '<service name="chatty"><script name="chatty" file="/etc/init.d/chatty"/></service>'
CHATTY = f"""#!/bin/sh
[ "$1" != start ] || {{ echo "the switch did not take {SECRET}"; exit 1; }}
"""


@pytest.fixture(scope="module", name="node")
def _node() -> Iterator[BootedMachine]:
    """The first of two machines that are up."""
    with two_machines() as machines:
        for machine in machines:
            conf = CONF.replace('agent="fence_manual"', f'agent="fence_manual" passwd="{SECRET}"')
            machine.install(SERVICE, conf)
            machine.put("/etc/init.d/chatty", CHATTY, 0o755)
            machine.power_on()
        node, other = machines
        eventually(
            lambda: all(m.run("clustat").stdout.count("rgmanager\n") == 2 for m in (node, other)),
            what="both are there",
        )
        yield node


def test_journals_of_both_nodes_are_in_it_without_passwords(node: BootedMachine) -> None:
    eventually(lambda: SECRET in node.journal(), what="an agent says the password")
    said = node.must("standfast", "report", "--bundle", "--yes", "/root/help.tar.gz", timeout_s=120)
    with tarfile.open(fileobj=io.BytesIO(node.seen("/root/help.tar.gz").read_bytes())) as archive:
        files = {
            entry.name.partition("/")[2]: archive.extractfile(entry).read().decode(errors="replace")
            for entry in archive
        }
    for name in ("vapp1", "vapp2"):
        assert "daemon.started" in files[f"{name}/journal.txt"], said
        assert "corosync[" in files[f"{name}/journal.txt"]
        assert "connected" in files[f"{name}/links.txt"]
        assert "keyfile" in files[f"{name}/etc/corosync/corosync.conf"]
    assert not [name for name, text in files.items() if SECRET in text]


def test_full_disk_and_a_user_without_rights_get_a_sentence_and_nothing_else(node: BootedMachine) -> None:
    node.must("mkdir", "-p", "/full")
    node.must("mount", "-t", "tmpfs", "-o", "size=4k", "none", "/full")
    full = node.run("standfast", "report", "--bundle", "--yes", "/full/help.tar.gz", timeout_s=120)
    assert (full.returncode, full.stderr.count("\n")) == (1, 1)
    assert "No space left on device; it needs " in full.stderr
    assert node.must("ls", "-A", "/full") == ""

    node.must("chmod", "a+x", *map(str, ROOT.parents))  # the checkout may lie in root's home
    other = node.run(
        "setpriv",
        "--reuid=nobody",
        "--clear-groups",
        "standfast",
        "report",
        "--bundle",
        "--yes",
        "/tmp/help.tar.gz",
    )
    assert other.returncode == 1
    assert other.stderr == (
        "standfast report --bundle: only root can read the logs and the configuration; run it as root\n"
    )
