"""A drill tests every fence method, and a plan checks a changed device."""

import pytest
from tests.corosync.storm_lab import need_corosync, storm_rig
from tests.corosync.storm_rig import SERVICE
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(400)]


class TwoSupplies:
    """Adds the outlets "a" and "b" to the lab's switch. vapp2 runs for as long as one of them is on."""

    def __init__(self):
        self.outlets = {"a": "on", "b": "on"}

    def answer(self, action, plug, switch):
        if plug not in self.outlets:
            return switch(action, plug)
        if action != "status":
            had_power = "on" in self.outlets.values()
            self.outlets[plug] = action
            if had_power != ("on" in self.outlets.values()):
                switch(action, "vapp2")
        return f"ok {self.outlets[plug]}"


def test_each_supply_alone_fails_its_drill_and_both_together_are_proven() -> None:
    need_corosync()
    supplies = TwoSupplies()
    with storm_rig(2, switch=supplies.answer) as rig:
        socket = rig.lab.place.directory.parent / "switch.sock"

        def run(command):
            result = rig.node("vapp1").run(("standfast", *command.split()), timeout_s=180)
            return result.returncode, result.stdout + result.stderr

        def check():
            rows = map(str.split, run("fence check vapp2")[1].splitlines())
            return {row[2]: row[5] for row in rows if row[:1] == ["vapp2"]}

        for mistake, cause in (
            (f"ip={socket}.wrong --node vapp2 plug=a", "No such file"),
            (f"ip={socket} --node vapp2 plug=vapp1", 'labels plug vapp1 "vapp1"'),
            (f"ip={socket} --node vapp1 plug=vapp2", 'labels plug vapp2 "vapp2"'),
            (f"ip={socket} delay=-5 --node vapp2 plug=a", "is negative"),
        ):
            status, output = run(f"fence device add a fence_lab {mistake}")
            assert (status, cause in output, "nothing was changed" in output) == (1, True, True), output
        for plug in "ab":
            status, output = run(f"fence device add {plug} fence_lab ip={socket} --node vapp2 plug={plug}")
            assert (status, output.endswith("standfast fence drill NODE\n")) == (0, True), output
        assert check() == {"power": "unproven", "a": "unproven", "b": "unproven"}
        assert "has not passed a drill" in run("status")[1]

        rig.shell("vapp1", f"clusvcadm -d {SERVICE}")
        status, output = run("fence drill vapp2 --yes")
        assert (status, output.count("vapp2 could not be fenced")) == (1, 2), output
        assert supplies.outlets == {"a": "on", "b": "on"}
        assert check() == {"power": "proven", "a": "failed", "b": "failed"}
        assert "its services wait until the device works" in run("forecast")[1]  # that is, the first one

        assert run("fence device remove b --yes")[0] == 0
        assert run(f"fence device add b fence_lab ip={socket} --method a --node vapp2 plug=b")[0] == 0
        status, output = run("fence drill vapp2 --method a --yes")
        assert (status, output.count("vapp2 rejoined")) == (0, 1), output

        for action in (DaemonAction.STOP, DaemonAction.START):
            for name in rig.names:
                rig.lab.operate_daemon(name, action)
        eventually(lambda: all(map(rig.takes_part, rig.names)))
        assert check() == {"power": "proven", "a": "proven", "b": "proven"}
        assert run("fence device set b power_timeout=30")[0] == 0
        assert check() == {"power": "proven", "a": "unproven", "b": "unproven"}
