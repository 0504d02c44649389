"""Nodes that an earlier release has stopped start on this release, with their decisions, history and records."""

import json
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from msgspec import Struct, to_builtins
from tests.corosync.machines import Machine
from tests.corosync.storm_lab import need_corosync
from tests.samples.archives import RELEASES, WITH_STORE, extract_sample, is_preserved
from tests.samples.sample_lab import open_sample_lab
from tests.support.daemon_calls import history_at, status_at
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

IN_CI = WITH_STORE[0]  # the oldest with every kind of record; other tests upgrade from the previous release


class Upgraded(Struct, frozen=True):
    """The running machines, and the directory with the files from which they have started."""

    version: str
    machines: tuple[Machine, ...]
    files: Path

    def list_services(self) -> dict[str, tuple[str, str | None]]:
        status = status_at(self.machines[0].lab.place.control_socket("vapp1"))
        return {
            service.name: (service.state, service.owner) for service in (status and status.services) or ()
        }

    def read_stored(self, node: str, name: str) -> list[Any]:
        path = self.files / node / "var/lib/standfast" / name
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


@pytest.fixture(name="upgraded")
def _upgraded(version: str, tmp_path: Path) -> Iterator[Upgraded]:
    need_corosync()
    files = extract_sample(version, tmp_path) / "stopped"
    with open_sample_lab(len(list(files.iterdir()))) as machines:
        for machine in machines:
            for name in ("etc", "var/lib/standfast"):
                shutil.copytree(files / machine.name / name, machine.root / name, dirs_exist_ok=True)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda m: m.must("standfast", "node", "start", "--wait-quorum", "60"), machines))
        upgraded = Upgraded(version, machines, files)
        eventually(lambda: upgraded.list_services().get("service:web", ("",))[0] == "started", what="web")
        yield upgraded


def check_history(upgraded: Upgraded) -> None:
    for machine in upgraded.machines:
        before = upgraded.read_stored(machine.name, "history.log")
        now = json.loads(json.dumps(to_builtins(history_at(machine.lab.place.control_socket(machine.name)))))
        assert before
        assert [line for line in before if not any(is_preserved(other, line) for other in now)] == []
        assert list((machine.root / "var/lib/standfast").rglob("*damaged*")) == []
    fencings = json.loads(upgraded.machines[0].must("standfast", "fence", "history", "--json"))
    stored = upgraded.read_stored("vapp1", "fencings.log")
    assert {(record["victim"], record["ended_s"]) for record in stored} <= {
        (record["victim"], record["ended_s"]) for record in fencings
    }


def check_decisions(upgraded: Upgraded) -> None:
    services = upgraded.list_services()
    assert services["service:batch"][0] == "disabled"
    assert services["service:web"] == ("started", "vapp2")  # it is banned from vapp1
    words = ("standfast", "node", "attribute", "get", "site", "--node", "vapp2")
    assert upgraded.machines[0].must(*words).strip() == "a"


def check_replication_record(upgraded: Upgraded) -> None:
    """The sample has no data directories, so the cluster must wait for the copies that its record names."""
    (store,) = upgraded.read_stored("vapp1", "store.json")
    before = json.loads(next(r["permanent"] for r in store["records"] if r["kind"] == "replication"))
    (shown,) = json.loads(upgraded.machines[0].run("standfast", "replica", "status", "--json").stdout)
    assert (shown["identity"], shown["term"]) == (before["identity"], before["term"])
    assert is_preserved(shown["promotions"], before.get("promotions", []))
    assert not any(copy["is_primary"] for copy in shown["copies"])


@pytest.mark.parametrize(
    "version", [pytest.param(v, marks=() if v == IN_CI else pytest.mark.long) for v in RELEASES]
)
def test_stopped_nodes_start_with_all_that_they_stored(upgraded: Upgraded) -> None:
    check_history(upgraded)
    if upgraded.version in WITH_STORE:
        check_decisions(upgraded)
        check_replication_record(upgraded)
