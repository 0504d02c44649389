"""The same OCF agent and fence agent are called alike by Pacemaker and, after a takeover, by Standfast."""

import re
import time
from collections.abc import Iterator
from itertools import groupby

import pytest
from msgspec import Struct
from tests.corosync.administered import BMC_PASSWORD
from tests.machines.pacemaker_cluster import PacemakerCluster, open_pacemaker_cluster, run_script
from tests.machines.recording_agents import Call, build_agents, read_calls
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

LIMIT_S = 300
OPERATIONS = "op start timeout=31s stop timeout=32s"
CONFIGURE = f"""
pcs resource disable site --wait={LIMIT_S}
pcs cluster cib /root/cib
for id in site bmc-vapp1 bmc-vapp2; do pcs -f /root/cib resource delete $id || pcs -f /root/cib stonith delete $id; done
for n in 1 2; do
    pcs -f /root/cib stonith create power$n fence_recorder ip=10.77.0.1$n lanplus=1 cipher=3 username=admin \
        password={BMC_PASSWORD} pcmk_host_list=vapp$n
done
pcs -f /root/cib resource create plain ocf:test:recorder given='a b' {OPERATIONS} \
    monitor interval=3s timeout=33s OCF_CHECK_LEVEL=10
pcs -f /root/cib constraint location plain prefers vapp1=100
pcs -f /root/cib resource create pair ocf:test:recorder {OPERATIONS} promote timeout=34s demote timeout=35s \
    notify timeout=36s monitor interval=3s timeout=37s role=Promoted monitor interval=4s timeout=38s role=Unpromoted \
    promotable notify=true
pcs cluster cib-push /root/cib --config
"""


class Step(Struct, frozen=True):
    """An event, the command that causes it under each manager, and the calls that show that it is over."""

    name: str
    pacemaker: str
    standfast: str
    last_calls: tuple[str, ...]


PLAIN_RUNS = ("plain vapp1 start", "plain vapp1 monitor")
SECONDARY_RUNS = ("pair vapp2 start", "pair vapp2 monitor")
FAIL = "echo 1 >/run/recorder.plain"
LOSE, BOOT = "lose vapp2", "boot vapp2"
STEPS = (
    Step("stop", "pcs resource disable plain", "standfast service disable plain", ("plain vapp1 stop",)),
    Step("start", "pcs resource enable plain", "standfast service enable plain", PLAIN_RUNS),
    Step("failure", FAIL, FAIL, PLAIN_RUNS),
    Step(
        "stop clone",
        "pcs resource disable pair-clone",
        "standfast service disable pair-clone",
        ("pair vapp1 stop", "pair vapp2 stop"),
    ),
    Step(
        "start clone",
        "pcs resource enable pair-clone",
        "standfast service enable pair-clone",
        (*SECONDARY_RUNS, "pair vapp1 monitor-primary", "pair vapp1 post-promote", "pair vapp2 post-promote"),
    ),
    Step(LOSE, "", "", ("pair vapp1 post-stop", "fence vapp1 {last_fence_action}")),
    Step(BOOT, "", "", (*SECONDARY_RUNS, "pair vapp1 post-start", "plain vapp2 probe")),
)
FENCE_ACTIONS = {"pacemaker": ["reboot"], "standfast": ["off", "on"]}  # Standfast verifies "off" in between

# The intended differences, as patterns for the names in Call.facts. docs/workloads/ocf-agents.md summarizes them.
META = r"\$OCF_RESKEY_CRM_meta_"
ONLY_PACEMAKER = (
    r"\$(PCMK_\w+|HA_(mcp|cluster_type|quorum_type)|VALGRIND_OPTS)",  # for Pacemaker's own programs
    r"\$(INVOCATION_ID|JOURNAL_STREAM|SYSTEMD_EXEC_PID|NOTIFY_SOCKET)",  # inherited from its unit
    r"\$(HA_(?i:debug|logfile|logfacility))",  # without them, agents log to standard error, which the daemon records
    r"\$(LANG|LC_ALL)",  # the locale is C either way
    META + "notify_key_(type|operation)",  # for the controller; agents read notify_type and notify_operation
)
ONLY_STANDFAST = (
    r"\$(STANDFAST_\w+|OCF_RESKEY_RGMANAGER_meta_\w+)",  # for the emulated commands, and for rgmanager's agents
    r"\$(HA_RSCTMP|HA_SBIN_DIR)",  # the agents' state, and the emulated commands
    r"\$OCF_CHECK_LEVEL",  # 0, which is what agents assume without it
    META
    + "(interval|name|ordered|promotable|notify_inactive_uname)",  # Pacemaker omits them in some or all calls
    r"<(agent|(power|login|shell)_timeout)",  # the timeouts replace Pacemaker's own, which PCMK_service selects
)
DIFFERENT = (
    "directory|umask",
    r"\$OCF_RESKEY_crm_feature_set",  # that of Pacemaker 3
    META + "clone",  # a copy's number is fixed by its node
)
DIFFERENT_IN_CALL = {
    ("pair", "probe"): META + "timeout",  # that of the secondary's monitor, not of the most frequent one
    ("fence", "off"): r"<action|\$OCF_OUTPUT_FORMAT",
    # Only the plan of the current phase is certain.
    **dict.fromkeys(
        (("pair", one) for one in ("pre-demote", "demote", "post-demote")), META + r"notify_stop_\w+"
    ),
    **dict.fromkeys((("pair", one) for one in ("start", "post-start")), META + r"notify_promote_\w+"),
}

Recording = dict[str, list[Call]]  # by step


def record_steps(cluster: PacemakerCluster, manager: str) -> Recording:
    """Perform all steps under a manager, and return the calls of each."""
    first, second = cluster.machines
    recording = {}
    for step in STEPS:
        since_ns = time.time_ns()
        if step.name == LOSE:
            second.close()
        elif step.name == BOOT:
            cluster.power_on(second)
        else:
            run_script(first, getattr(step, manager))

        def is_over(step: Step = step, since_ns: int = since_ns) -> bool:
            calls = read_calls(cluster.shared, since_ns)
            expected = {one.format(last_fence_action=FENCE_ACTIONS[manager][-1]) for one in step.last_calls}
            return expected <= {f"{one.resource} {one.node} {one.action}" for one in calls}

        eventually(is_over, what=f"{step.name} is over under {manager}", within_s=LIMIT_S)
        if manager == "pacemaker":
            run_script(first, f"crm_resource --wait --timeout={LIMIT_S}s")
        recording[step.name] = read_calls(cluster.shared, since_ns)
    return recording


def record_both_managers(cluster: PacemakerCluster) -> tuple[Recording, Recording]:
    """Return the calls under Pacemaker, and those after the takeover."""
    for machine in cluster.machines:
        for path, text in build_agents(cluster.shared).items():
            machine.write(path, text, 0o755)
    first = cluster.machines[0]
    run_script(first, CONFIGURE)
    cluster.wait_for_pacemaker()
    theirs = record_steps(cluster, "pacemaker")
    run_script(first, "pcs resource cleanup")
    cluster.wait_for_pacemaker()
    print(first.must("sh", "-c", "standfast cluster import pacemaker --takeover --yes 2>&1", timeout_s=900))
    return theirs, record_steps(cluster, "standfast")


@pytest.fixture(scope="module")
def recordings(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Recording, Recording]]:
    with open_pacemaker_cluster("web", tmp_path_factory.mktemp("contract")) as cluster:
        yield record_both_managers(cluster)


def list_actions(calls: list[Call]) -> dict[tuple[str, str], list[str]]:
    """Return the actions by resource and node, without repeats and without the checks, which depend on timing."""
    actions: dict[tuple[str, str], list[str]] = {}
    for call in calls:
        if not call.action.startswith(("monitor", "status")):
            actions.setdefault((call.resource, call.node), []).append(call.action)
    return {key: [action for action, _ in groupby(found)] for key, found in actions.items()}


def normalize_fact(name: str, value: str | None) -> object:
    """Return what matters of a value: not the order of nodes or directories, nor the numbers of copies."""
    if value is not None and re.fullmatch(META + r"notify_\w+_(uname|resource)", name):
        return sorted(word.partition(":")[0] for word in value.split())
    if value is not None and name == "$PATH":
        return {
            directory for directory in value.split(":") if re.fullmatch("(/usr(/local)?)?/s?bin", directory)
        }
    return value


def list_unintended_differences(theirs: Call, ours: Call) -> Iterator[str]:
    for name in sorted((theirs.facts.keys() | ours.facts.keys()) - {"status"}):  # that is the agent's answer
        before, after = theirs.facts.get(name), ours.facts.get(name)
        intended = ONLY_STANDFAST if before is None else ONLY_PACEMAKER if after is None else DIFFERENT
        patterns = (*intended, DIFFERENT_IN_CALL.get((ours.resource, ours.action), ""))
        if normalize_fact(name, before) != normalize_fact(name, after) and not re.fullmatch(
            "|".join(patterns), name
        ):
            yield f"{ours.action} of {ours.resource} on {ours.node}: {name} is {after!r}, not {before!r}"


@pytest.mark.parametrize("step", [step.name for step in STEPS])
def test_agents_get_the_same_calls(recordings: tuple[Recording, Recording], step: str) -> None:
    theirs, ours = (list_actions(recording[step]) for recording in recordings)
    if step == LOSE:
        assert (theirs.pop(("fence", "vapp1")), ours.pop(("fence", "vapp1"))) == tuple(FENCE_ACTIONS.values())
        theirs["pair", "vapp1"].remove("pre-stop")  # Standfast announces a lost copy only after its fencing
    assert ours == theirs


def test_agents_get_the_same_variables(recordings: tuple[Recording, Recording]) -> None:
    differences, compared = set(), set()
    for step in STEPS:
        # The last call of each kind; a fence agent's "off" corresponds to Pacemaker's "reboot".
        theirs, ours = (
            {
                (one.resource, one.node, one.action.replace("reboot", "off")): one
                for one in recording[step.name]
            }
            for recording in recordings
        )
        for key in theirs.keys() & ours.keys():
            differences.update(list_unintended_differences(theirs[key], ours[key]))
            compared.add(key[2])
    assert sorted(differences) == []
    assert compared >= {
        "probe",
        "start",
        "stop",
        "monitor",
        "monitor-primary",
        "promote",
        "demote",
        "post-stop",
        "off",
    }
