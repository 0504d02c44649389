"""The stored data of every release open whole. The reference is the stored text, or what that release printed."""

import io
import json
import re
import sqlite3
import tarfile
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.samples.archives import (
    PREVIOUS,
    RELEASES,
    WITH_EVENT_LOG,
    WITH_STORE,
    extract_sample,
    is_preserved,
)

from standfast.agents.postgresql.instance import LocalState
from standfast.alerting.incidents import Incident
from standfast.alerting.mail_settings import MailSettings
from standfast.boot.apply_settings import generate_served_files
from standfast.boot.identity.admission import read_admission_tokens
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import boot_paths_under
from standfast.cluster.replicas.replica_set import ReplicationRecord
from standfast.cluster.store import durable_store
from standfast.command_line.dispatch import dispatch_command
from standfast.console.accounts.account import Account, OneTimeLogin, Session
from standfast.console.accounts.tokens import Token
from standfast.console.config.drafts import StoredDraft
from standfast.console.nodes.clusters import Cluster
from standfast.console.store.audit import AuditLog
from standfast.console.store.database import Database
from standfast.console.store.records import Records
from standfast.console.work.alert_watch import ClaimedIncidents, SentAlert
from standfast.console.work.event_watch import ReportedEvents
from standfast.console.work.hooks import Hook
from standfast.console.work.task import Task
from standfast.ids import BootId
from standfast.ledger.report import build_report
from standfast.node.fencing.fencelog import FenceLog
from standfast.node.files.boot_and_epoch import read_epoch
from standfast.node.files.event_history import NodeHistory
from standfast.node.files.node_paths import NodePaths, build_node_paths
from standfast.node.files.store_files import read_store
from standfast.node.services.trees import TreeStore
from standfast.operations.cluster.backup_archive import decode_backup
from standfast.operations.ledger_files import read_ledger
from standfast.wire.ledger import CALL_FAILED, CALL_RECEIVED

END_OF_TIME_MS = 2**50
FENCED = {"agent", "external"}
OBSOLETE_FIELDS = {("Incident", "is_open"), ("Incident", "worst")}  # the earliest consoles stored them
CONSOLE_KINDS = {
    kind.__name__: kind
    for kind in (
        *(Account, Session, OneTimeLogin, Token, Cluster, StoredDraft, Task),
        *(Hook, MailSettings, Incident, SentAlert, ClaimedIncidents, ReportedEvents),
    )
}


@pytest.fixture(name="sample")
def _sample(version: str, tmp_path: Path) -> Path:
    return extract_sample(version, tmp_path)


@pytest.fixture(name="node")
def _node(sample: Path) -> NodePaths:
    """The paths of the node that was running."""
    return build_node_paths(str(sample / "running"))


def read_answer(sample: Path, name: str) -> Any:
    return json.loads((sample / "answers" / name).read_text())


def read_json_lines(path: Path) -> list[Any]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def read_boot_id(sample: Path) -> BootId:
    return BootId((sample / "answers/boot-id").read_text().strip())


def to_json(value: object) -> Any:
    return json.loads(msgspec.json.encode(value, order="deterministic"))


def run(node: NodePaths, command: str, *arguments: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command(command, list(arguments), out, err, {"STANDFAST_PREFIX": node.prefix})
    return status, out.getvalue(), err.getvalue()


@pytest.mark.parametrize("version", RELEASES)
def test_configuration_versions_are_listed_with_their_changes(sample: Path, node: NodePaths) -> None:
    before = read_answer(sample, "config-history.json")

    status, out, err = run(node, "standfast config history", "--json")

    now = json.loads(out)
    assert (status, err) == (0, "")
    assert [entry["version"] for entry in now] == list(range(1, len(list(node.versions.glob("*.conf"))) + 1))
    assert len(before) > 2
    assert set(before[1]["changes"]) <= set(now[1]["changes"])


@pytest.mark.parametrize("version", RELEASES)
def test_history_and_fencings_are_complete(sample: Path, node: NodePaths) -> None:
    fencings = read_answer(sample, "fence-history.json")

    history = to_json(NodeHistory(node.history).list_last(10_000))
    records = to_json(FenceLog(node.fencings).records)

    assert is_preserved(history, read_json_lines(node.history))
    assert FENCED & {fencing["how"] for fencing in fencings}
    assert is_preserved(records[: len(fencings)], fencings)


@pytest.mark.parametrize("version", RELEASES)
def test_epoch_and_temporary_decisions_are_kept(sample: Path, node: NodePaths) -> None:
    store = read_store(node, read_boot_id(sample))

    assert read_epoch(node.epoch).number == int(node.epoch.read_text().split()[0]) > 1
    assert durable_store.get_record(store, durable_store.FREEZE, "service:mail").value == durable_store.YES


@pytest.mark.parametrize("version", RELEASES)
def test_running_services_keep_their_resources(sample: Path, node: NodePaths) -> None:
    stored = [json.loads(path.read_text()) for path in node.running_trees.glob("*.json")]

    trees = dict(TreeStore(node.running_trees, read_boot_id(sample)).load())

    assert stored
    assert {name: [child.type for child in root.children] for name, root in trees.items()} == {
        tree["service"]: [child["type"] for child in tree["root"]["children"]] for tree in stored
    }


@pytest.mark.parametrize("version", WITH_STORE)
def test_store_has_every_record(sample: Path, node: NodePaths) -> None:
    stored = json.loads(node.decisions.read_text())["records"]

    assert to_json(read_store(node, read_boot_id(sample))) == stored


@pytest.mark.parametrize("version", WITH_EVENT_LOG)
def test_event_log_has_every_line_with_its_fields(node: NodePaths) -> None:
    stored = [line for path in node.ledger.glob("*.ledger") for line in read_json_lines(path)]

    lines, _ = read_ledger(node.prefix, 0, END_OF_TIME_MS)

    expected = {line["id"] for line in stored if line["event"] not in (CALL_RECEIVED, CALL_FAILED)}
    assert expected <= {line.id for line in lines}
    assert FENCED & {line.outcome for line in lines if line.event == "fence.done"}
    requests = [line for line in lines if line.event == "operator.asked" and line.operation == "disable"]
    assert requests[0].subject == "service:web"
    assert requests[0].requester is not None
    assert requests[0].requester.command == "clusvcadm -d web"
    report = build_report(lines, 0, lines[-1].at_ms)
    assert [change.version for change in report.configs][:2] == [2, 3]
    assert any("asked to disable" in outage.why for outage in report.outages)


@pytest.mark.parametrize("version", WITH_EVENT_LOG)
def test_recording_has_every_request_and_decision_and_nothing_else(sample: Path, node: NodePaths) -> None:
    def identify(line: dict[str, Any]) -> tuple[object, ...]:
        return line["at_ms"], line["event"], line["subject"]

    before = [identify(line) for line in read_json_lines(sample / "answers/replay.jsonl")]

    status, out, _ = run(node, "standfast replay", "--json")

    lines = [json.loads(line) for line in out.splitlines()]
    now = [identify(line) for line in lines if line["at_ms"] <= before[-1][0]]
    assert status == 0
    assert set(now) <= set(before)
    for event in ("view", "asked", "decided"):
        assert (
            [line for line in now if line[1] == event] == [line for line in before if line[1] == event] != []
        )
    assert "an operator asked to disable it" in [line["because"] for line in lines]


@pytest.mark.parametrize("version", [PREVIOUS])
def test_recording_of_the_previous_release_replays_exactly(node: NodePaths) -> None:
    """This fails when PROTOCOL_VERSION_MIN is raised without a new sample."""
    status, out, err = run(node, "standfast replay", "--check")

    assert (status, err) == (0, "")
    assert out.endswith("all as recorded\n")


@pytest.mark.parametrize("version", WITH_STORE)
def test_backup_has_the_configuration_the_key_and_the_decisions(sample: Path) -> None:
    path = sample / "backup.tar.gz"

    files = decode_backup(path.name, path.read_bytes())

    with tarfile.open(path) as archive:
        assert len(archive.getnames()) == 3 + len(files.site_files)
    assert files.conf == (sample / "stopped/vapp1/etc/cluster/cluster.conf").read_text()
    assert files.key == (sample / "stopped/vapp1/etc/cluster/authkey").read_bytes()
    records = msgspec.json.decode(files.decisions, type=durable_store.StoreFile).records
    assert durable_store.get_record(records, durable_store.SERVICE, "service:batch").value == "disabled"


@pytest.mark.parametrize("version", WITH_STORE)
def test_replication_record_names_the_data_of_both_replicas(sample: Path) -> None:
    store = read_store(build_node_paths(str(sample / "stopped/vapp1")), BootId("a later boot"))
    stored = durable_store.get_record(store, durable_store.REPLICATION, "service:db")
    files = {name: next((sample / "stopped" / name).rglob("state.json")) for name in ("vapp1", "vapp2")}

    record = durable_store.decode_value(stored, ReplicationRecord)
    states = {name: msgspec.json.decode(file.read_bytes(), type=LocalState) for name, file in files.items()}

    assert record is not None
    assert is_preserved(to_json(record), json.loads(stored.value))
    assert {copy.node: copy.data_id for copy in (record.primary, *record.standbys)} == {
        name: state.data_id for name, state in states.items()
    }
    for name, state in states.items():
        assert is_preserved(to_json(state), json.loads(files[name].read_text()))


@pytest.mark.parametrize("version", WITH_EVENT_LOG)
def test_console_database_has_every_record(sample: Path) -> None:
    with closing(sqlite3.connect(sample / "console.db")) as connection:
        connection.executescript(f"PRAGMA synchronous = OFF; {(sample / 'console.sql').read_text()}")
        stored = connection.execute("SELECT kind, key, record FROM records").fetchall()
        actions = [
            action for (action,) in connection.execute("SELECT action FROM audit ORDER BY number DESC")
        ]

    with closing(Database(sample / "console.db")) as database:
        loaded = [to_json(Records(database, CONSOLE_KINDS[kind]).get(key)) for kind, key, _ in stored]
        page = AuditLog(database).list_entries()

    assert {"Account", "Cluster"} <= {kind for kind, _, _ in stored}
    for now, (kind, key, record) in zip(loaded, stored, strict=True):
        before = {
            name: value for name, value in json.loads(record).items() if (kind, name) not in OBSOLETE_FIELDS
        }
        assert is_preserved(sort_sets(now), sort_sets(before)), f"{kind} {key}"
    assert [line.action for line in page] == actions[: len(page)] != []


def sort_sets(record: dict[str, Any]) -> dict[str, Any]:
    """Return a console's record with the members of its sets in order."""
    record.get("lasting", []).sort()
    for rights in (record.get("grants") or {}).get("clusters", {}).values():
        rights.sort()
    return record


@pytest.mark.parametrize("version", WITH_EVENT_LOG)
def test_boot_server_serves_its_nodes_as_before(sample: Path) -> None:
    paths = boot_paths_under(str(sample / "boot-server"))
    dnsmasq_conf = f"{paths.state_dir}/dnsmasq.conf"

    site = load_site(paths)
    served = generate_served_files(paths, site)

    assert [(node.name, *node.macs, node.address, node.group) for node in site.nodes] == [
        ("vapp1", "00:0c:29:10:52:d4", "10.1.4.201", "web"),
        ("vapp2", "00:0c:29:10:52:d5", "10.1.4.202", "web"),
    ]
    assert (site.network, site.domain, site.tftp) == ("10.1.4.0/24", "example.com", "/srv/tftp")
    hosts = re.findall(r"(?m)^dhcp-host=.*", Path(dnsmasq_conf).read_text())
    assert re.findall(r"(?m)^dhcp-host=.*", served[dnsmasq_conf].decode()) == hosts != []
    assert {name: len(token) for name, token in read_admission_tokens(paths).items()} == {
        "vapp1": 32,
        "vapp2": 32,
    }
