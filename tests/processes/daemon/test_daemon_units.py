"""A systemd unit that fails is noticed at once: in these tests no regular check comes in time."""

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from tests.processes.daemon.rig import WAIT_S_MAX
from tests.processes.daemon.small_systemd import READY
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab import isolation
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, Node
from standfast.node.services.dbus import BUS_VARIABLE
from standfast.node.services.unitwatch import SystemdUnitMonitor
from standfast.resources.resource import ResourceKey, ResourceNode

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(
        shutil.which("dbus-daemon") is None, reason="the package dbus-daemon is not installed"
    ),
]

SYSTEMD = (sys.executable, str(Path(__file__).with_name("small_systemd.py")))
BUS = """<busconfig><type>system</type><listen>%s</listen><auth>EXTERNAL</auth>
<policy context="default"><allow own="*"/><allow send_destination="*"/>
<allow receive_type="method_call"/><allow receive_type="method_return"/><allow receive_type="error"/>
<allow receive_type="signal"/></policy></busconfig>
"""
CONF = """<?xml version="1.0"?>
<cluster name="units" config_version="1"><clusternodes><clusternode name="vapp1" nodeid="1"/></clusternodes>
<rm status_poll_interval="36000"><service name="nap"><systemd name="nap" unit="rest"/></service></rm></cluster>
"""


@pytest.fixture(name="folder")
def _folder() -> Iterator[Path]:
    path = Path(tempfile.mkdtemp(prefix="sf-units-", dir="/tmp"))
    yield path
    shutil.rmtree(path)


@contextmanager
def running(*words: str, says: str, environment: dict[str, str]) -> Iterator[None]:
    """A program that runs during the block, from the moment in which it says this."""
    with subprocess.Popen(
        words, stdout=subprocess.PIPE, text=True, env={**os.environ, **environment}
    ) as program:
        assert program.stdout is not None
        try:
            assert says in program.stdout.readline()
            yield
        finally:
            program.kill()


@contextmanager
def systemd(folder: Path, address: str) -> Iterator[None]:
    """A bus at this address with a small systemd on it."""
    (folder / "bus.conf").write_text(BUS % address)
    bus = ("dbus-daemon", "--nofork", "--print-address", f"--config-file={folder}/bus.conf")
    with ExitStack() as stack:
        stack.enter_context(running(*bus, says=address, environment={}))
        stack.enter_context(running(*SYSTEMD, "manage", says=READY, environment={BUS_VARIABLE: address}))
        yield


def started_at(node: Node) -> str:
    """Since when the unit is active, "" where it is not."""
    shown = node.run(
        ["systemctl", "show", "--property=ActiveState,StateChangeTimestamp", "--", "nap.service"], check=True
    )
    state, since = shown.stdout.split()
    return since if state == "ActiveState=active" else ""


def test_unit_without_a_process_that_fails_is_started_again_at_once(folder: Path) -> None:
    if reason := isolation.find_namespace_problem():
        pytest.skip(f"namespaces are forbidden here: {reason}")
    (folder / "cluster.conf").write_text(CONF)
    (folder / "bus.conf").write_text(BUS % "unix:path=/run/dbus/system_bus_socket")
    (folder / "systemctl").write_text(f'#!/bin/sh\nexec {" ".join(SYSTEMD)} "$@"\n')
    (folder / "systemctl").chmod(0o755)
    with (
        Lab.up(
            LabOptions(directory=folder / "lab", config=folder / "cluster.conf", start_daemons=False)
        ) as lab,
        report_lab_logs(folder / "lab"),
    ):
        node = lab.node("vapp1")
        prepare = f"""mkdir -p /run/dbus; mount --bind {folder}/systemctl "$(readlink -f /usr/bin/systemctl)"
dbus-daemon --config-file={folder}/bus.conf --fork; setsid {" ".join(SYSTEMD)} manage >/run/systemd.log 2>&1 &
until grep -q there /run/systemd.log; do sleep 0.05; done"""
        node.run(["sh", "-ec", prepare], check=True, timeout_s=WAIT_S_MAX)
        lab.operate_daemon("vapp1", DaemonAction.START)
        first = eventually(lambda: started_at(node), what="a start")
        eventually(lambda: "started" in node.run(["clustat"]).stdout, what="the service's start")
        node.run(["systemctl", "kill", "--", "nap.service"], check=True)
        eventually(lambda: started_at(node) not in {"", first}, what="another start")


def test_systemd_is_heard_again_after_its_bus_was_restarted(folder: Path) -> None:
    address = f"unix:path={folder}/bus"
    key = ResourceKey("service:nap/systemd:nap")
    unit = ResourceNode(key=key, type="systemd", name="nap", parameters=(("unit", "rest"),))

    async def listen() -> None:
        fell: asyncio.Queue[str] = asyncio.Queue()
        async with asyncio.timeout(WAIT_S_MAX), asyncio.TaskGroup() as tasks:
            watch = SystemdUnitMonitor(address, tasks, fell.put_nowait)
            with systemd(folder, address):
                watch.watch_units(unit)
                assert await fell.get() == "rest.service"
            with systemd(folder, address):
                assert await fell.get() == "rest.service"
            raise _HeardError

    with pytest.raises(ExceptionGroup) as ended:
        asyncio.run(listen())
    assert ended.group_contains(_HeardError)


class _HeardError(Exception):
    """Ends the watch."""
