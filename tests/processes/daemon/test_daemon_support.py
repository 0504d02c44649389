"""`standfast report --bundle` on real daemons: what all nodes tell, without a password, and who does not answer."""

import gzip
import io
import signal
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from tests.processes.daemon.rig import TOKEN_MS, Node, Rig, rig
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

THREE = ("vapp1", "vapp2", "vapp3")
CANARY = "c4n4ry"
SUPPORT = "import sys; from standfast.cli.start import standfast; sys.exit(standfast())"
ASK = """
import sys
from standfast.linux.control_client import send_daemon_request
from standfast.wire.control.protocol import LockServices
send_daemon_request(LockServices(locked=False), socket_path=sys.argv[1])
"""


def support(node: Node, *words: str, typed: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", SUPPORT, "report", "--bundle", *words],
        capture_output=True,
        check=False,
        env=node.environment,
        input=typed,
        text=True,
        timeout=110,
    )


def contents(archive: Path) -> dict[str, bytes]:
    """Every file of an archive by its path in its folder, with what is packed in it unpacked."""
    with tarfile.open(archive) as found:
        files = {entry.name.partition("/")[2]: found.extractfile(entry).read() for entry in found}
    return {
        name: gzip.GzipFile(fileobj=io.BytesIO(data)).read() if name.endswith(".gz") else data
        for name, data in files.items()
    }


def support_in_time(node: Node, archive: Path, *wanted: str) -> subprocess.CompletedProcess[str]:
    """Ask until the archive has these files: the nodes gather at a low priority, and leave out what takes too long."""

    def attempt() -> subprocess.CompletedProcess[str] | None:
        archive.unlink(missing_ok=True)
        done = support(node, "--yes", str(archive))
        assert (done.returncode, done.stderr) == (0, "")
        found = contents(archive)
        assert {name for name, data in found.items() if CANARY.encode() in data} == set()
        assert CANARY not in done.stdout
        return done if found.keys() >= set(wanted) else None

    return eventually(attempt, what="an archive with the files of all nodes")


def secret_conf(cluster: Rig) -> str:
    """A cluster.conf with a password at every place where one can be."""
    told = cluster.folder / "tell-password"
    told.write_text(f"#!/bin/sh\necho {CANARY}-told\n")
    told.chmod(0o755)
    kept = cluster.folder / "password"
    kept.write_text(f"{CANARY}-kept\n")
    chatty = f'[ "$1" = start ] && echo "login with {CANARY}-told, then {CANARY}-device" >&2 && exit 1'
    conf = cluster.conf(cluster.service("web") + cluster.service("chatty", chatty))
    conf = conf.replace(
        'agent="fence_lab"', f'agent="fence_lab" passwd="{CANARY}-device" community="{CANARY}-snmp"'
    )
    conf = conf.replace(
        "</fencedevices>",
        f'<fencedevice name="other" agent="fence_lab" passwd_script="{told}" token="{CANARY}-token"/>'
        f'<fencedevice name="third" agent="fence_lab" passwd_file="{kept}"/></fencedevices>'
        f'<!-- until May: password="{CANARY}-comment" -->',
    )
    return conf.replace('name="power" plug="vapp1"', f'name="power" secret="{CANARY}-node" plug="vapp1"')


def test_archive_has_what_all_nodes_tell_and_no_password() -> None:
    with rig(*THREE) as cluster:
        cluster.start(secret_conf(cluster))
        owner = cluster.owner("web")
        asker = cluster.other(owner)
        program = cluster.folder / "ask"
        program.write_text(ASK)
        typed = ("--secret", f"{CANARY}-typed", f"community={CANARY}-typed")
        socket = str(asker.run_dir / "control.sock")
        subprocess.run([sys.executable, str(program), socket, *typed], check=True, env=asker.environment)
        eventually(lambda: asker.service("chatty").state in ("stopped", "failed"), what="its failure")
        # As an agent that writes into the log by itself.
        with (cluster.folder / f"{owner.name}.log").open("a") as log:
            log.write(f"fence_other: Authorization: Basic {CANARY}-header, tried {CANARY}-told\n")
        archive = cluster.folder / "help.tar.gz"

        files = ("versions.txt", "status.txt", "{0}.log", "etc/cluster/cluster.conf")
        support_in_time(asker, archive, *(f"{name}/{file.format(name)}" for name in THREE for file in files))

        assert archive.stat().st_mode & 0o777 == 0o600
        found = contents(archive)
        assert {name.partition("/")[0] for name in found} == {
            "README.txt",
            "record.gz",
            "report.html",
            "report.txt",
            *THREE,
        }
        for name in THREE:
            assert b"standfast" in found[f"{name}/versions.txt"]
            assert b"Member Status: Quorate" in found[f"{name}/status.txt"]
            assert b"daemon.started" in found[f"{name}/{name}.log"]
            assert b"passwd_script=" in found[f"{name}/etc/cluster/cluster.conf"]
        assert b"operator.asked" in b"".join(data for name, data in found.items() if name.endswith(".ledger"))


@pytest.mark.long
def test_node_that_does_not_answer_is_named_on_the_screen_and_in_the_archive() -> None:
    with rig(*THREE, token_ms=TOKEN_MS) as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        one, _, three = cluster.nodes
        cluster.power.answer = lambda _action, _name: "error the power switch is jammed"
        three.freeze()
        eventually(lambda: not one.sees("vapp3").online, what="vapp1 to miss vapp3")

        done = support(one, "--yes", str(cluster.folder))

        assert (done.returncode, done.stderr) == (0, "")
        (archive,) = cluster.folder.glob("standfast-rig-*.tar.gz")
        found = contents(archive)
        assert "vapp3: not included: " in done.stdout
        assert b"vapp3  not included: " in found["README.txt"]
        if "vapp2/versions.txt" not in found:
            support_in_time(one, archive, "vapp2/versions.txt")
        three.thaw()


@pytest.mark.long
def test_bundle_covers_this_node_without_a_daemon_or_quorum() -> None:
    with rig(*THREE, token_ms=TOKEN_MS) as cluster:
        cluster.power.answer = lambda _action, _name: (
            "error no current"
        )  # or the command is fenced with its node
        cluster.start(cluster.conf())
        one, two, three = cluster.nodes
        for node in (two, three):
            node.freeze()
        eventually(lambda: not one.status().quorate, what="the loss of quorum")
        alone = cluster.folder / "alone.tar.gz"
        assert support(one, "--yes", str(alone)).returncode == 0
        assert b"Inquorate" in contents(alone)["vapp1/status.txt"]
        for node in (two, three):
            node.thaw()

        one.daemon.send_signal(signal.SIGKILL)
        one.daemon.wait()
        down = cluster.folder / "down.tar.gz"
        done = support(one, "--yes", str(down))
        assert done.returncode == 0
        assert "the daemon is not running" in done.stdout
        assert "vapp1/doctor.txt" in contents(down)
