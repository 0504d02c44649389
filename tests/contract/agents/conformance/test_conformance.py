"""The contract of standfast.agents.contract, for every built-in agent, on a node that has only just booted.

Each module entries_FAMILY.py has the ENTRIES of one family. An agent's declaration decides which rules apply to it.
"""

import time
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path

import pytest
from tests.contract.agents.conformance.entry import Entry, Node, Reload, Sample, boot_node
from tests.contract.agents.conformance.kernel_entries import KERNEL_ENTRIES
from tests.corosync.booted import reason_against
from tests.processes.agents.applications import file
from tests.support.waiting import eventually

from standfast.resources.builtin import DECLARATIONS
from standfast.resources.declaration import RELOAD_ACTION
from standfast.wire.paths import paths_under

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

ENTRIES: list[Entry] = [
    entry
    for file in sorted(Path(__file__).parent.glob("entries_*.py"))
    for entry in import_module(f"tests.contract.agents.conformance.{file.stem}").ENTRIES
]


def for_entries(applies: Callable[[Entry], object], in_lab: Callable[[Entry], bool]) -> pytest.MarkDecorator:
    """Run a test for the entries to which it applies: in the lab tier if `in_lab`, and otherwise in the long tier."""
    cases = [
        pytest.param(
            one, id=f"{one.type}-{one.variant}".rstrip("-"), marks=() if in_lab(one) else pytest.mark.long
        )
        for one in filter(applies, ENTRIES)
    ]
    return pytest.mark.parametrize("entry", cases)


def list_depths(entry: Entry) -> list[int]:
    """Return the depths of the agent's monitors, deepest first."""
    return sorted(
        (one.depth for one in DECLARATIONS[entry.type].actions if one.name == "status"), reverse=True
    )


@pytest.fixture(name="node")
def _node(entry: Entry) -> Iterator[Node]:
    if reason := reason_against():
        pytest.skip(reason)
    with boot_node(entry) as node:
        yield node


def check_start(node: Node, entry: Entry) -> None:
    node.require(entry, "start")
    node.run_script(entry.serves)
    for depth in list_depths(entry):
        node.require(entry, "status", depth)


def check_quiet_monitor(node: Node, entry: Entry) -> None:
    """Check that the logs grow by less than a line per monitor; a server may still be logging its start."""
    count, monitors = f"$(cat {entry.logs} | wc -l)", 5
    node.run_script(f"ls {entry.logs}; echo {count} >/run/log-lines")
    for _ in range(monitors):
        node.require(entry, "status", max(list_depths(entry)))
    node.run_script(f"test $(({count} - $(cat /run/log-lines))) -lt {monitors - 1}")


def check_stop(node: Node, entry: Entry, idle: set[str]) -> None:
    node.require(entry, "stop")
    assert entry.linger_s or node.list_processes_and_mounts() - idle == set()
    if not entry.is_stateless:
        assert not node.succeeds(entry.serves)
        assert node.run_agent(entry, "status", min(list_depths(entry)))[0] != 0
    if entry.linger_s:
        eventually(lambda: node.list_processes_and_mounts() <= idle, within_s=entry.linger_s)


def check_reload(node: Node, entry: Entry, reload: Reload) -> None:
    record = node.machine.seen(paths_under("").get_resource_pid_file(f"{entry.type}:one"))
    main_process = record.read_text()
    assert not node.succeeds(reload.is_changed)
    node.run_script(reload.change)
    node.require(entry, RELOAD_ACTION.name)
    eventually(lambda: node.succeeds(reload.is_changed), what="clients get the change")

    if not reload.invalidate:  # the agent does not know the program's files
        return
    node.run_script(reload.invalidate)
    status, output = node.run_agent(entry, RELOAD_ACTION.name)
    assert (status in {1, 6}, "is not valid" in output or "failed to reload" in output) == (True, True), (
        output
    )
    node.require(entry, "status", max(list_depths(entry)))
    node.run_script(f"{entry.serves}\n{reload.is_changed}\n{reload.repair}")
    assert record.read_text() == main_process

    if reload.make_inapplicable:
        node.run_script(reload.make_inapplicable)
        status, output = node.run_agent(entry, RELOAD_ACTION.name)
        assert (status, "still serves its old configuration" in output) == (1, True), output


def check_sample(node: Node, entry: Entry, sample: Sample) -> None:
    node.run_script(f"cp {sample.path} /root/original\n" + file(f">{sample.path}", f"{sample.text}\n"))
    verdict = node.check_readiness(entry)
    status, output = node.run_agent(entry, "start")
    expected = ("ready" if sample.starts else "not-ready", sample.starts)
    assert (verdict.partition(":")[0], status == 0) == expected, (sample.text, verdict, output)
    node.require(entry, "stop")
    node.run_script(f"cp /root/original {sample.path}; systemctl reset-failed")


def test_every_agent_has_an_entry() -> None:
    assert {entry.type for entry in (*ENTRIES, *KERNEL_ENTRIES)} == set(DECLARATIONS)


def test_every_declared_reload_has_an_entry() -> None:
    declared = {kind for kind, agent in DECLARATIONS.items() if RELOAD_ACTION in agent.actions}
    assert {entry.type for entry in ENTRIES if entry.reload} == declared


@for_entries(lambda _: True, lambda entry: not entry.is_long)
def test_started_resource_serves_and_stopped_resource_leaves_nothing(node: Node, entry: Entry) -> None:
    node.require(entry, "stop")
    idle = node.list_processes_and_mounts()
    check_start(node, entry)
    node.require(entry, "start")
    if entry.logs:
        check_quiet_monitor(node, entry)
    if entry.reload:
        check_reload(node, entry, entry.reload)
    check_stop(node, entry, idle)
    if entry.fault:
        check_start(node, entry)
        running = node.list_processes_and_mounts()
        node.run_script(entry.fault)
        check_stop(node, entry, idle | (node.list_processes_and_mounts() - running))


@for_entries(lambda entry: entry.samples, lambda entry: not entry.is_long)
def test_readiness_check_predicts_the_start(node: Node, entry: Entry) -> None:
    assert node.check_readiness(entry) == "ready"  # the test above starts these files
    for sample in entry.samples:
        check_sample(node, entry, sample)


@for_entries(lambda entry: entry.type == "apache" and not entry.variant, lambda _: True)
def test_running_server_is_not_ready_while_its_new_port_is_in_use(node: Node, entry: Entry) -> None:
    node.require(entry, "start")
    node.run_script("echo Listen 8001 >>/etc/apache2/ports.conf")
    assert node.check_readiness(entry, is_running=True) == "ready"
    node.run_script("systemd-run /usr/bin/python3 -m http.server 8001")
    eventually(lambda: node.succeeds("ss -ltn | grep :8001"), what="it listens")
    assert node.check_readiness(entry, is_running=True) == "not-ready: port 8001 is in use by python3"


@pytest.mark.parametrize(
    "entry", [Entry(type="systemd", parameters={"unit": "frail"}, serves="true")], ids=["systemd"]
)
def test_reload_that_ends_a_unit_fails_even_if_systemd_restarts_it(node: Node, entry: Entry) -> None:
    server = """sh -c 'trap "sleep 0.3; exit 1" USR2; touch /run/frail; sleep 999 & wait'"""
    for restart in ("no", "always"):
        unit = f"[Service]\nExecStart={server}\nExecReload=kill -USR2 $MAINPID\nRestart={restart}\nRestartSec=0\n"
        node.run_script(file("/etc/systemd/system/frail.service", unit) + "systemctl daemon-reload")
        node.require(entry, "start")
        eventually(lambda: node.succeeds("rm /run/frail"), what="it handles the signal")
        status, output = node.run_agent(entry, RELOAD_ACTION.name)
        assert (status, "frail.service exited during the reload" in output) == (1, True), output
        node.require(entry, "stop")


@for_entries(lambda entry: entry.slow_down, lambda entry: entry.type == "redis")
def test_probe_gets_the_configured_timeout(node: Node, entry: Entry) -> None:
    node.require(entry, "start")
    begun_at = time.monotonic()
    node.run_script(entry.slow_down)
    node.require(entry, "status", max(list_depths(entry)))
    assert time.monotonic() - begun_at > 5, "the probe was not delayed"
    node.require(entry, "stop")


@for_entries(lambda entry: entry.own_unit, lambda _: False)
def test_clients_get_the_same_under_the_distributions_unit(node: Node, entry: Entry) -> None:
    node.machine.must("systemctl", "start", entry.own_unit)
    eventually(lambda: node.succeeds(entry.serves), what="clients are served")
