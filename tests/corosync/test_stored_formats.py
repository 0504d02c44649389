"""Everything that the previous release stores is read: its daemons are all killed at once, and the checkout's start.

So no daemon is left to tell the new ones anything: what they know comes from the files.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
from msgspec import Struct
from tests.corosync.mixed_rig import MixedRig, mixed_rig
from tests.corosync.storm_rig import SERVICE
from tests.support.releases import CURRENT, PREVIOUS
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]

AGENT = """#!/bin/sh
# Agrees to everything, but hangs in an operation for which there is a file /run/hang-OPERATION.
[ ! -e "/run/hang-$1" ] || exec sleep "$(cat "/run/hang-$1")"
[ "$1" != meta-data ] || cat <<'XML'
<resource-agent name="stubborn" version="1.0">
  <parameters><parameter name="name" primary="1" required="1"><content type="string"/></parameter></parameters>
  <actions><action name="start"/><action name="stop"/><action name="status" interval="1"/></actions>
</resource-agent>
XML
"""
SERVICES = """
<service name="mule"><stubborn name="mule"/></service>
<service name="frozen"><process name="frozen" command="/bin/sleep 4321"/></service>
<service name="enabled" autostart="0"><process name="enabled" command="/bin/sleep 4322"/></service>
<service name="disabled"><process name="disabled" command="/bin/sleep 4323"/></service>
"""
UPDATE = """
sed 's/config_version="{0}"/config_version="{1}"/; s,</rm>,<!-- für {1} --><service name="added{1}" autostart="0"/>&,' \\
  /etc/cluster/cluster.conf >/run/next.conf
ccs_tool update /run/next.conf
"""
PLACES = "/etc/cluster/ /etc/corosync/ /var/lib/standfast/ /run/standfast/"
STORED = {
    "/etc/cluster/authkey",
    "/etc/cluster/cluster.conf",
    "/etc/cluster/cluster.conf.old",
    "/etc/corosync/corosync.conf",
    "/run/standfast/agents/*",
    "/run/standfast/booted",
    "/run/standfast/decisions.json",
    "/run/standfast/descriptions.json",
    "/run/standfast/output/*",
    "/run/standfast/processes/*",
    "/run/standfast/running/*",
    "/run/standfast/scripts/*",
    "/run/standfast/status.json",
    "/var/lib/standfast/.epoch.spare",
    "/var/lib/standfast/epoch",
    "/var/lib/standfast/fencings.log",
    "/var/lib/standfast/history.log",
    "/var/lib/standfast/versions/*",
    "/var/lib/standfast/ledger/*",
    "/var/lib/standfast/record/*",
    "/var/lib/standfast/store.json",
    "/var/lib/standfast/.store.json.mirror",
    "/var/lib/standfast/config-stamp",
    "/run/standfast/workplaces/*",
    "/run/standfast/script-copies/*",
}
"""What the previous release has written by then, except for lock files."""

QUESTIONS = ("config history", "fence history", "report --events -n 1000", "status", "why --node vapp3")
HANGS = "sleep 4444"


class Takeover(Struct, frozen=True, kw_only=True):
    """The cluster afterwards, and what was so before: on each node the answers, the files, and the services' processes."""

    mixed: MixedRig
    answers: dict[str, dict[str, Any]]
    files: set[str]
    epoch: int
    processes: dict[str, list[int]]
    last_word: str
    mule: str


def answers(mixed: MixedRig, on: str) -> dict[str, Any]:
    return {words: json.loads(mixed.typed(on, f"standfast {words} --json")) for words in QUESTIONS}


def processes(mixed: MixedRig) -> dict[str, list[int]]:
    rig = mixed.rig
    return {
        name: [
            *rig.web_servers(name),
            *(pid for pid, _, text in rig.processes(name) if "sleep 432" in text),
        ]
        for name in rig.names
    }


def epoch(mixed: MixedRig) -> int:
    return int(mixed.rig.shell("vapp1", "cat /var/lib/standfast/epoch").split()[0])


def is_hanging(mixed: MixedRig, on: str) -> bool:
    return any(text == HANGS for _, _, text in mixed.rig.processes(on))


def services(status: dict[str, Any]) -> dict[str, tuple[str, str | None, bool]]:
    return {one["name"]: (one["state"], one["owner"], one["frozen"]) for one in status["services"]}


def is_last_request_shared(mixed: MixedRig) -> bool:
    """Whether all nodes describe the last request alike.

    Only the node that received it records the previous value, and it sends that to the others up to 0.5 s later.
    """
    texts = []
    for name in mixed.rig.names:
        lines = json.loads(mixed.typed(name, "standfast report --events --json"))["lines"]
        texts.append([line["text"] for line in lines if line["event"] == "operator.asked"][-1:])
    return all(text == texts[0] for text in texts)


def live(mixed: MixedRig) -> None:
    """Three versions of cluster.conf, a fencing, and one of each decision of an operator."""
    mixed.typed("vapp1", UPDATE.format(1, 2) + UPDATE.format(2, 3) + "fence_node vapp3")
    mixed.comes_back("vapp3")
    mixed.typed("vapp2", "clusvcadm -e enabled; clusvcadm -d disabled; standfast node standby vapp3 --yes")
    mixed.typed("vapp2", "clusvcadm -Z frozen; clusvcadm -l")
    eventually(lambda: is_last_request_shared(mixed), what="the sharing of the last request")


@pytest.fixture(name="takeover", scope="module")
def _takeover() -> Iterator[Takeover]:
    with mixed_rig(PREVIOUS, agent=AGENT, more=SERVICES) as mixed:
        rig = mixed.rig
        live(mixed)
        before = {name: answers(mixed, name) for name in rig.names}
        _, mule, _ = services(before["vapp1"]["status"])["service:mule"]
        assert mule is not None
        rig.shell(mule, "echo 4444 >/run/hang-status")
        eventually(lambda: is_hanging(mixed, mule), what="a check that hangs")
        running, last_epoch = processes(mixed), epoch(mixed)
        for name in rig.names:  # none of them sees another one end
            rig.signal("standfast.node.daemon", name, "STOP")
        mixed.put("vapp1", CURRENT)
        last_word = mixed.typed("vapp1", "clustat 2>&1 || true")
        for name in rig.names:
            rig.lab.operate_daemon(name, DaemonAction.KILL)
        files = {
            path
            for name in rig.names
            for path in rig.shell(name, f"find {PLACES} -type f ! -name '*.lock'").split()
        }
        rig.shell(mule, "rm /run/hang-status", "echo 4445 >/run/hang-meta-data")
        rig.begin()
        mixed.start(CURRENT)
        rig.owner()
        yield Takeover(
            mixed=mixed,
            answers=before,
            files=files,
            epoch=last_epoch,
            processes=running,
            last_word=last_word,
            mule=mule,
        )
        print(rig.log())


def holds(now: Any, before: Any) -> bool:
    """Whether all that was said is still said; fields may have been added."""
    if isinstance(before, dict):
        return all(name in now and holds(now[name], value) for name, value in before.items())
    if isinstance(before, list):
        return len(now) == len(before) and all(map(holds, now, before, strict=False))
    return type(now) is type(before) and now == before


def test_cluster_has_stored_one_of_each_format(takeover: Takeover) -> None:
    found = {
        re.sub(
            r"(/(agents|output|running|versions|scripts|script-copies|processes|ledger|record|workplaces))/.*",
            r"\1/*",
            path,
        )
        for path in takeover.files
    }
    assert found == STORED or not takeover.mixed.releases.are_distinct


@pytest.mark.parametrize("node", ["vapp1", "vapp2", "vapp3"])
def test_versions_fencings_and_history_are_all_there(takeover: Takeover, node: str) -> None:
    before, now = takeover.answers[node], answers(takeover.mixed, node)
    assert [one["version"] for one in before["config history"]] == [1, 2, 3]
    assert holds(now["config history"], before["config history"])
    assert "external" in [one["how"] for one in before["fence history"]]
    assert holds(now["fence history"][: len(before["fence history"])], before["fence history"])
    assert holds(now["why --node vapp3"], before["why --node vapp3"])
    lines, told = before["report --events -n 1000"]["lines"], now["report --events -n 1000"]["lines"]
    assert "config.activated" in [line["event"] for line in lines]
    assert [line for line in lines if not any(holds(one, line) for one in told)] == []
    assert "für 3" in takeover.mixed.typed(node, "standfast config show 3")


def test_ledger_and_record_are_read(takeover: Takeover) -> None:
    mixed = takeover.mixed
    assert mixed.typed("vapp2", "standfast replay")
    assert "clusvcadm -d disabled" in mixed.typed("vapp2", "standfast report --json")


def test_services_are_adopted_and_nothing_is_stopped_to_be_sure(takeover: Takeover) -> None:
    assert sum(map(len, takeover.processes.values())) == 3
    assert processes(takeover.mixed) == takeover.processes
    assert re.findall(r".*operation=(?:start|stop).*", takeover.mixed.rig.log()) == []


def test_operator_decisions_survive(takeover: Takeover) -> None:
    before, now = takeover.answers["vapp1"]["status"], answers(takeover.mixed, "vapp1")["status"]
    assert services(now) == services(before)
    assert [node["name"] for node in now["nodes"] if node["drained"]] == ["vapp3"]
    assert (before["locked"], now["locked"]) == (True, True)


def test_epochs_go_on(takeover: Takeover) -> None:
    eventually(lambda: epoch(takeover.mixed) != takeover.epoch, what="a new epoch")
    assert epoch(takeover.mixed) > takeover.epoch > 2


def test_agent_that_was_at_work_is_ended(takeover: Takeover) -> None:
    assert not is_hanging(takeover.mixed, takeover.mule)


def test_agent_that_is_silent_now_is_known_by_what_it_said_then(takeover: Takeover) -> None:
    assert "using its previous metadata" in takeover.mixed.rig.log()


def test_clustat_tells_the_last_word_of_a_daemon_that_hangs(takeover: Takeover) -> None:
    assert f"service:{SERVICE}" in takeover.last_word


def test_nothing_is_called_damaged(takeover: Takeover) -> None:
    takeover.mixed.rig.check_log(explained=("agent.late", "agent.left-over"))


def test_service_started_by_the_earlier_release_is_stopped(takeover: Takeover) -> None:
    """The last test: it ends what the others look at."""
    takeover.mixed.typed("vapp3", "clusvcadm -u; clusvcadm -U frozen")
    takeover.mixed.typed("vapp3", f"clusvcadm -d frozen; clusvcadm -d enabled; clusvcadm -d {SERVICE}")
    assert processes(takeover.mixed) == {"vapp1": [], "vapp2": [], "vapp3": []}
    assert takeover.mixed.rig.holders() == ()
