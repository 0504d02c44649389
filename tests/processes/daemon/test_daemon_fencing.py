"""A node that dies, freezes or is cut off: it is fenced, and only then do its services start elsewhere."""

import os
import subprocess
from pathlib import Path

import pytest
from tests.processes.daemon.marked_processes import is_alive
from tests.processes.daemon.rig import TOKEN_MS, Rig, rig
from tests.support.waiting import eventually

from standfast.engine.local import link_faults
from standfast.ids import NodeId
from standfast.wire.control.protocol import Acknowledged, AcknowledgeFencing, Failure

pytestmark = pytest.mark.lab

PACKAGED = Path("/usr/sbin/fence_ack_manual")


def events(cluster: Rig, number: int) -> list[str]:
    """Return the names of what a node remembers."""
    return [line.event for line in cluster.nodes[number].history()]


def test_services_of_a_dead_node_start_on_the_survivor_after_it_was_fenced() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        owner.power_off()
        eventually(lambda: other.runs("web"))
        eventually(lambda: cluster.power.power[owner.name] == "on")  # off, and on again: a reboot
        assert f"off {owner.name}" in cluster.power.asked
        told = [line.event for line in other.history()]
        assert told.index("fence.done") < len(told) - told[::-1].index("service.starting") - 1


@pytest.mark.long
def test_fencing_begins_within_milliseconds_of_its_decision_and_the_takeover_follows_at_once() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        owner.power_off()
        eventually(lambda: other.runs("web"))
        eventually(lambda: (s := other.service("web")) is not None and s.state == "started")
        at_ms = {line.event: line.at_ms for line in other.history()}
        # No timer is waited for, however busy the machine is.
        assert at_ms["service.starting"] - at_ms["fence.done"] < 5_000


def test_victim_whose_agent_fails_is_tried_again_until_an_operator_acknowledges() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        cluster.power.answer = lambda action, name: "error the power switch is jammed"
        owner.power_off()
        eventually(lambda: "fence.failed" in [line.event for line in other.history()])
        eventually(lambda: "the power switch is jammed" in other.log)
        assert not other.runs("web")
        answer = other.ask(AcknowledgeFencing(owner.name))
        assert isinstance(answer, Acknowledged)
        eventually(lambda: other.runs("web"))


@pytest.mark.long
@pytest.mark.parametrize("place", ["", "override/file"])
def test_name_in_the_override_file_acknowledges_a_victim_whose_fencing_fails(place: str) -> None:
    with rig() as cluster:
        named = f'override_path="{cluster.folder / place}"' if place else ""
        cluster.start(cluster.conf(cluster.service("web"), daemon=named))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        path = cluster.folder / place if place else other.root / "run/cluster/fenced_override"
        cluster.power.answer = lambda action, name: "error the power switch is jammed"
        path.unlink()  # as by somebody who tidies up
        owner.power_off()
        eventually(path.is_fifo)
        path.write_text("nobody\n")
        eventually(lambda: "fence.override subject=nobody" in other.log)
        assert not other.runs("web")
        path.write_text(f"{owner.name.upper()}\n")
        eventually(lambda: other.runs("web"))
        assert (other.end(), path.exists()) == (0, False)


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0 or not PACKAGED.exists(), reason="it takes root, and fence-agents")
def test_fence_ack_manual_of_the_package_never_waits_for_a_later_fencing() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)

        def acknowledge() -> None:
            """The script sees the node's /run, not this machine's."""
            seeing = (
                "unshare",
                "--mount",
                "sh",
                "-ec",
                'mount --bind "$0" /run; exec "$@"',
                other.root / "run",
            )
            subprocess.run((*seeing, PACKAGED, owner.name), input=b"absolutely\n", check=True, timeout=30)

        acknowledge()
        eventually(lambda: "ignored a write to the override file" in other.log)
        cluster.power.answer = lambda action, name: "error the power switch is jammed"
        owner.power_off()
        eventually(lambda: "fence.failed" in other.log)
        assert not other.runs("web")
        acknowledge()
        eventually(lambda: other.runs("web"))


@pytest.mark.long
def test_file_that_is_in_the_place_of_the_override_file_is_not_touched() -> None:
    with rig() as cluster:
        path = cluster.folder / "notes"
        path.write_text("mine\n")
        cluster.start(cluster.conf(daemon=f'override_path="{path}"'))
        cluster.power.answer = lambda action, name: "error the power switch is jammed"
        cluster.nodes[1].power_off()
        eventually(lambda: "fence.no-override-file" in events(cluster, 0))
        assert path.read_text() == "mine\n"
        assert isinstance(cluster.nodes[0].ask(AcknowledgeFencing("vapp2")), Acknowledged)


@pytest.mark.long
def test_acknowledging_a_node_that_is_no_victim_is_refused() -> None:
    with rig() as cluster:
        cluster.start(cluster.conf())
        first = cluster.nodes[0]
        answer = first.ask(AcknowledgeFencing("vapp2"))
        unknown = first.ask(AcknowledgeFencing("vapp9"))
        assert isinstance(answer, Failure)
        assert isinstance(unknown, Failure)
        assert unknown.code == "node-unknown"


@pytest.mark.long
def test_victim_without_a_fence_method_is_reported_to_need_a_person() -> None:
    with rig() as cluster:
        conf = cluster.conf(cluster.service("web")).replace('<device name="power" plug="vapp1"/>', "")
        conf = conf.replace('<device name="power" plug="vapp2"/>', "")
        conf = conf.replace('<method name="power"></method>', "")
        cluster.start(conf)
        owner = cluster.owner("web")
        other = cluster.other(owner)
        owner.power_off()
        eventually(lambda: f'fence.failed subject={owner.name} text="it has no fence method' in other.log)
        assert not other.runs("web")


def test_password_of_a_fence_device_is_in_no_log_and_no_answer() -> None:
    with rig() as cluster:
        agent = cluster.folder / "fence_talker"
        agent.write_text("#!/bin/sh\ngrep passwd\nexit 1\n")
        agent.chmod(0o755)
        conf = cluster.conf().replace('agent="fence_lab"', f'agent="{agent}" passwd="hush-hush-7"')
        cluster.start(conf)
        cluster.nodes[1].power_off()
        eventually(lambda: "fence.failed" in events(cluster, 0))
        assert "fence_talker" in cluster.nodes[0].log
        assert "hush-hush-7" not in cluster.nodes[0].log + repr(cluster.nodes[0].history())


@pytest.mark.long
def test_fence_agent_that_never_ends_is_killed_once_its_victim_is_declared_off() -> None:
    with rig() as cluster:
        agent = cluster.folder / "fence_sleeper"
        mark = cluster.folder / "sleeps"
        agent.write_text(
            f"#!/bin/sh\ntrap '' TERM\necho $$ >{mark}.new; mv {mark}.new {mark}\nsleep 1000\nsleep 1000\n"
        )
        agent.chmod(0o755)
        cluster.start(cluster.conf().replace('agent="fence_lab"', f'agent="{agent}"'))
        cluster.nodes[1].power_off()
        eventually(mark.exists)
        assert isinstance(cluster.nodes[0].ask(AcknowledgeFencing("vapp2")), Acknowledged)
        eventually(lambda: not is_alive(int(mark.read_text())))


@pytest.mark.timing
def test_exactly_one_half_of_a_cut_pair_survives_and_serves() -> None:
    with rig(token_ms=TOKEN_MS) as cluster:
        cluster.start(cluster.conf(cluster.service("web")))
        cluster.owner("web")
        link_faults.cut(str(cluster.sequencer_path), NodeId(1), NodeId(2))
        survivor = eventually(
            lambda: next((n for n in cluster.nodes if cluster.other(n).daemon is None), None)
        )
        eventually(lambda: survivor.runs("web"))
        assert not cluster.other(survivor).runs("web")


@pytest.mark.long
def test_daemon_that_was_frozen_and_taken_over_from_stops_its_services_and_restarts() -> None:
    with rig(token_ms=TOKEN_MS) as cluster:
        cluster.power.answer = lambda action, name: "ok off" if action in {"off", "status"} else "ok on"
        cluster.start(cluster.conf(cluster.service("web")))
        owner = cluster.owner("web")
        other = cluster.other(owner)
        owner.freeze()
        # The power controller lies: it says "off" and does nothing, so that both have the service for a while.
        eventually(lambda: f'fence.done subject={owner.name} text="agent' in other.log)
        owner.thaw()
        eventually(lambda: not owner.runs("web"))
        eventually(lambda: owner.log.count("daemon.started") == 2)
        assert "daemon.woke" in owner.log
        cluster.wait_online(owner)
        assert (cluster.owner("web"), owner.runs("web")) == (other, False)
        assert owner.calls("web").count("start") == 1
