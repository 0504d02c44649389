"""The trial of each workload applies the rules for causes and availability, on written journals."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from threading import Event
from types import SimpleNamespace

import pytest
from tests.support.waiting import WAIT_S_MAX
from tests.torture.causes import Causes
from tests.torture.hosts.impairment import Impairment
from tests.torture.hosts.operations import await_service
from tests.torture.judge import Violation
from tests.torture.postgresql.workload import ADDRESS
from tests.torture.seeds import get_kind
from tests.torture.trial import Transcript, Trial
from tests.torture.workload import WORKLOADS, Variant

from standfast.wire.health import HealthWarning

PROMOTED = "end-start vapp1 db boot/0; end-promote vapp1 db boot/0"


class IdleNodes:
    """Machines that are on, and report the warnings in `health`."""

    def __init__(self, names: tuple[str, ...]) -> None:
        self.causes, self.lab, self.health = Causes(names), None, []

    def collect_resets(self) -> list[str]:
        return []

    def read_boot_id(self, node: str) -> str:
        return "boot"

    def read_status(self, node: str) -> SimpleNamespace:
        return SimpleNamespace(health=self.health)


def create_trial(directory: Path, *modes: str) -> Trial:
    variant = Variant.from_seed(0, *modes)
    workload = get_kind(variant).workload(directory / "shared", variant)
    trial = get_kind(variant).trial(
        nodes=IdleNodes(variant.nodes),
        workload=workload,
        services=workload.create_services(Random(0)),
        transcript=Transcript(print),
        counts=Counter(),
        executor=ThreadPoolExecutor(1),
        interrupt=Event(),
    )
    trial.causes.begin_round(time.monotonic())
    return trial


def judge_lines(trial: Trial, lines: str) -> None:
    for line in lines.split(";"):
        trial.workload.record_event(*line.split())
    trial.observe()


@pytest.mark.parametrize(
    ("mode", "lines"),
    [
        ("services", "exit vapp1 script1"),
        ("hosts", "exit vapp1 script-vapp1"),
        ("clones", f"{PROMOTED}; begin-demote vapp1 db boot/0"),
        ("endpoints", "launch vapp1 web; launch vapp2 web"),
        ("postgresql", "writable vapp1 first 1-2; writable vapp2 second 3-4"),
    ],
)
def test_command_on_another_service_excuses_no_interruption(tmp_path: Path, mode: str, lines: str) -> None:
    trial = create_trial(tmp_path, mode)
    trial.causes.note_command("vapp1", "standfast service restart other")
    with pytest.raises(Violation, match="needless interruption"):
        judge_lines(trial, lines)


@pytest.mark.parametrize("mode", WORKLOADS)
def test_impairment_excuses_only_the_fencing_of_its_node(tmp_path: Path, mode: str) -> None:
    trial = create_trial(tmp_path, mode, "hosts")
    for fault, node in (("no-fork", "vapp1"), ("wrong-clock", "vapp2")):
        impairment = Impairment(trial, fault)
        impairment.node = node
        impairment.allow_fencing(needs_stop=True)
    judge_lines(trial, "fence vapp1 vapp2")
    with pytest.raises(Violation, match="needless fencing"):
        judge_lines(trial, "fence vapp2 vapp1")


def test_end_of_a_standby_excuses_moves_only_in_its_round(tmp_path: Path) -> None:
    trial = create_trial(tmp_path)
    trial.causes.note_command("vapp1", "standfast node unstandby vapp2")
    judge_lines(trial, "exit vapp1 script1")
    trial.causes.begin_round(time.monotonic())
    with pytest.raises(Violation, match="needless interruption"):
        judge_lines(trial, "exit vapp1 script1")


def test_warning_is_judged_while_a_node_is_away(tmp_path: Path) -> None:
    trial = create_trial(tmp_path)
    trial.causes.note_command("vapp2", "standfast node stop")
    trial.nodes.health.append(HealthWarning(node="vapp1", check="network-path", text="link 0 loses packets"))
    with pytest.raises(Violation, match="false alarm"):
        trial.watch(WAIT_S_MAX)


@pytest.mark.parametrize(
    ("mode", "started", "served"),
    [
        ("clones", PROMOTED, "end-start vapp1 vip boot/0"),
        ("endpoints", "launch vapp1 web", "served core"),
        ("postgresql", "writable vapp1 first 1-2", f"acknowledged {ADDRESS} 1"),
    ],
)
def test_service_is_held_up_until_it_serves_clients_outside_standby(
    tmp_path: Path, mode: str, started: str, served: str
) -> None:
    trial = create_trial(tmp_path, mode, "hosts")
    operator = get_kind(trial.workload.variant).operator(trial, Impairment(trial, "no-fork"))
    judge_lines(trial, started)
    with pytest.raises(Violation, match=r"held up: .* by no node"):
        await_service(operator, "a crash", 0)
    judge_lines(trial, served)
    assert await_service(operator, "a crash", 0) == "vapp1"
    with pytest.raises(Violation, match=r"held up: .* by vapp1"):
        await_service(operator, "a standby", 0, "vapp1")


@pytest.mark.parametrize(
    ("fencing", "violation"), [("watchdogs", "needless reset"), ("disks", "needless fencing")]
)
def test_fault_excuses_only_the_reset_of_its_node(tmp_path: Path, fencing: str, violation: str) -> None:
    trial = create_trial(tmp_path, fencing)
    trial.causes.faulty.add("vapp1")
    judge_lines(trial, "reset vapp1")
    with pytest.raises(Violation, match=violation):
        judge_lines(trial, "reset vapp2")
