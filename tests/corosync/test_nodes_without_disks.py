"""Clusters whose machines forget everything with their power, and boot with whatever cluster.conf they are then given."""

import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import pytest
from tests.corosync.storm_audit import lost
from tests.corosync.storm_lab import need_corosync, storm_rig
from tests.corosync.storm_rig import Rig
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

FORGOTTEN = ("var/lib/standfast", "var/lib/corosync", "etc/corosync", "etc/cluster")
KEY = "authkey"  # of the files there, a boot server gives this one, and cluster.conf


class BootServer:
    """What machines boot with: a cluster.conf for each, which may be an old one."""

    def __init__(self) -> None:
        self.copies: dict[str, str] = {}
        self.rig: Rig | None = None

    def answer(self, action: str, name: str, lab: Callable[[str, str], str]) -> str:
        """Switch a machine as it is asked for by fencing; without power it forgets."""
        if action not in ("off", "reboot"):
            return lab(action, name)
        said = lab("off", name)
        self.forget(name)
        return lab("on", name) if action == "reboot" else said

    def forget(self, name: str) -> None:
        """Take everything from a machine that is off, and lay out what it will boot with."""
        assert self.rig is not None
        root = self.rig.lab.place.get_machine_root(name)
        key = (root / "etc/cluster" / KEY).read_bytes()
        for folder in FORGOTTEN:
            shutil.rmtree(root / folder, ignore_errors=True)
        conf = self.rig.lab.place.cluster_conf(name)
        conf.parent.mkdir(parents=True)
        conf.write_text(self.copies[name])
        (conf.parent / KEY).write_bytes(key)
        (conf.parent / KEY).chmod(0o600)


@contextmanager
def diskless_rig(nodes: int) -> Iterator[tuple[Rig, BootServer]]:
    need_corosync()
    server = BootServer()
    with storm_rig(nodes, switch=server.answer) as rig:
        server.rig = rig
        server.copies = dict.fromkeys(rig.names, rig.lab.place.cluster_conf(rig.names[0]).read_text())
        yield rig, server


def update(rig: Rig) -> str:
    """Put the next version in force, and return its text."""
    conf = rig.lab.place.cluster_conf(rig.names[0])
    old = conf.read_text()
    version = int(re.findall(r'config_version="(\d+)"', old)[0])
    new = old.replace(f'config_version="{version}"', f'config_version="{version + 1}"')
    conf.write_text(new)
    rig.shell(rig.names[0], "ccs_tool update /etc/cluster/cluster.conf")
    return new


def cut_power(rig: Rig, server: BootServer) -> None:
    """All machines lose their power at once."""
    for name in rig.names:
        rig.lab.kill(name)
    for name in rig.names:
        server.forget(name)
    rig.begin()


def versions(rig: Rig) -> list[int]:
    return [rig.config_version(name) for name in rig.names]


def files(rig: Rig) -> set[str]:
    return {rig.lab.place.cluster_conf(name).read_text() for name in rig.names}


@pytest.mark.long
@pytest.mark.parametrize("first", [("vapp1", "vapp2", "vapp3"), ("vapp3", "vapp1", "vapp2")], ids=" ".join)
def test_three_that_are_switched_on_again_have_the_newest_file_that_one_has(first: Sequence[str]) -> None:
    with diskless_rig(3) as (rig, server):
        newest = server.copies["vapp3"] = update(rig)
        cut_power(rig, server)
        for name in first:
            rig.lab.power_on(name)
        rig.audit()
        eventually(lambda: (versions(rig), files(rig)) == ([2, 2, 2], {newest}), what="the newest file")


@pytest.mark.long
def test_two_of_three_with_an_old_file_continue_and_take_the_newer_one_of_the_third() -> None:
    with diskless_rig(3) as (rig, server):
        newest = server.copies["vapp3"] = update(rig)
        cut_power(rig, server)
        for name in ("vapp1", "vapp2"):
            rig.lab.power_on(name)
        rig.power_on_after_fencing("vapp3")
        rig.audit()
        eventually(lambda: (versions(rig), files(rig)) == ([2, 2, 2], {newest}), what="the newest file")
        assert rig.events("vapp1").count(("fence.done", "vapp3")) == 1


@pytest.mark.long
def test_one_of_two_with_an_old_file_continues_and_takes_the_newer_one_of_the_other() -> None:
    with diskless_rig(2) as (rig, server):
        newest = server.copies["vapp2"] = update(rig)
        cut_power(rig, server)
        rig.lab.power_on("vapp1")
        rig.power_on_after_fencing("vapp2")
        rig.audit()
        eventually(lambda: (versions(rig), files(rig)) == ([2, 2], {newest}), what="the newest file")
        assert rig.events("vapp1").count(("fence.done", "vapp2")) == 1


def test_node_that_is_fenced_comes_back_with_an_old_file_and_gets_the_active_one() -> None:
    with diskless_rig(3) as (rig, _):
        newest = update(rig)
        victim = rig.owner()
        rig.begin().lab.kill(victim)
        rig.power_on_after_fencing(victim)
        rig.audit(explained=lost(victim))
        eventually(lambda: (versions(rig), files(rig)) == ([2, 2, 2], {newest}), what="the newest file")


@pytest.mark.long
def test_newer_file_that_corosync_cannot_take_while_it_runs_is_kept_and_reported() -> None:
    with diskless_rig(2) as (rig, server):
        old = server.copies["vapp1"]
        server.copies["vapp2"] = old.replace('version="1"', 'version="2"').replace(
            "<totem ", '<totem netmtu="1400" '
        )
        cut_power(rig, server)
        rig.lab.power_on("vapp1")
        rig.power_on_after_fencing("vapp2")
        rig.logs("config.not-taken subject=vapp2")
        rig.audit(explained=("config.not-taken subject=vapp2",))
        assert (versions(rig), files(rig)) == ([1, 1], {old})
        kept = rig.lab.place.cluster_conf("vapp2").with_name("cluster.conf.rejected-2")
        assert kept.read_text() == server.copies["vapp2"]
