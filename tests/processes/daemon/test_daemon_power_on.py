"""What a fencing has switched off is switched on again, although the attempt fails or its daemon ends."""

from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_daemon_boot_server import run
from tests.support.fake_power_switch import Plugs
from tests.support.waiting import eventually


@pytest.mark.parametrize("ending", ["restart", "crash", "power failure"])
def test_interrupted_power_on_is_resumed(tmp_path: Path, ending: str) -> None:
    names = ("vapp1", "vapp2", "vapp3")
    plugs = Plugs(tmp_path, *names)
    plugs.has_fault("late")
    with rig(*names) as cluster:
        conf = cluster.conf().replace("fence_lab", str(tmp_path / "fence_plugs"))
        if ending == "power failure":  # the witness needs quorum alone
            conf = conf.replace('"vapp3" votes="1"', '"vapp3" votes="3"')
        cluster.start(conf)
        fencer, victim, witness = cluster.nodes

        def explain() -> str:
            return "".join(
                run(node, "standfast", "why", "--node", "vapp2").stdout for node in (fencer, witness)
            )

        victim.power_off()
        eventually(lambda: not (tmp_path / "fault").exists())
        eventually(lambda: explain().count("switching it on again is not confirmed") == 2)
        assert plugs.asked.count("reboot vapp2") == 1
        if ending == "restart":
            assert run(fencer, "standfast", "node", "restart-daemon").returncode == 0
        elif ending == "crash":
            fencer.kill()
            fencer.start()
        else:
            fencer.power_off()
        eventually(lambda: plugs.is_on("vapp2"))
        eventually(lambda: "the power-on by vapp1 was interrupted; vapp" in explain())
        assert plugs.asked.count("off vapp2") == 1


@pytest.mark.parametrize(
    "ending",
    [
        "victim rejoins",
        pytest.param("fencer crashes", marks=pytest.mark.long),
        pytest.param("another retries", marks=pytest.mark.long),
    ],
)
def test_outlet_of_an_incomplete_fencing_is_restored(tmp_path: Path, ending: str) -> None:
    names = ("vapp1", "vapp2", "vapp3")
    left, right = Plugs(tmp_path / "left", *names), Plugs(tmp_path / "right", *names)
    right.has_fault("hangs")
    with rig(*names) as cluster:
        conf = cluster.conf().replace("fence_lab", f"{left.folder}/fence_plugs")
        conf = conf.replace(
            "</fencedevices>",
            f'<fencedevice name="right" agent="{right.folder}/fence_plugs"/></fencedevices>',
        )
        cluster.start(conf.replace('plug="vapp2"/>', 'plug="vapp2"/><device name="right" plug="vapp2"/>'))
        fencer, victim, _ = cluster.nodes

        victim.power_off()
        eventually(lambda: "off vapp2" in right.asked)
        assert not left.is_on("vapp2")
        if ending == "another retries":
            fencer.kill()
            right.has_fault("")
            fencer.start()
            eventually(lambda: "reboot vapp2" in right.asked)
        else:
            if ending == "fencer crashes":
                fencer.kill()
            victim.power_on()
            victim.start()
            eventually(victim.takes_part)
            if ending == "fencer crashes":
                fencer.start()

        eventually(lambda: left.is_on("vapp2") and right.is_on("vapp2"))
        eventually(
            lambda: (
                "switched on again after an incomplete fencing"
                in run(fencer, "standfast", "report", "--events").stdout
            )
        )
