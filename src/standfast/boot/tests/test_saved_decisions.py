"""What a boot server keeps of the durable store, and what an outdated copy can do."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.boot.cluster_conf_sync import NodeOffer, OfferReceiver
from standfast.boot.saved_decisions import adopt_primary_decisions, read_decisions, save_decisions
from standfast.boot.settings_store import create_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import Site
from standfast.cluster.store import durable_store
from standfast.cluster.store.boot_decisions import BootDecisions, make_decisions_receipt, select_boot_records
from standfast.cluster.store.durable_store import (
    ATTRIBUTE,
    SERVICE,
    RecordVersion,
    StoredRecord,
    merge_stores,
)
from standfast.wire.boot_receipt import make_receipt
from standfast.wire.checksum import encode_with_checksum

CONF = '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>'
OLD = BootDecisions((7, 10))
NEW = BootDecisions((7, 11), (StoredRecord(SERVICE, "service:web", permanent="disabled"),))
VERSIONS = st.builds(RecordVersion, st.integers(1, 99), st.integers(0, 99))


@pytest.fixture
def paths(tmp_path):
    paths = boot_paths_under(str(tmp_path))
    Path(paths.state_dir).mkdir(parents=True)
    create_site(
        paths,
        Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", www=f"{tmp_path}/www"),
    )
    return paths


def test_copy_says_nothing_about_nodes_or_data() -> None:
    kinds = (durable_store.REPLICATION, durable_store.UNVERIFIED, durable_store.ABSENT, durable_store.NODE)
    decisions = ["a #ban:service:web", "a #maintenance", " #acknowledged:1f", " #accepted-file:2e"]
    names = ("a master-db", "a pgsql-data-status", " #replacement:db", *decisions)
    store = (
        *(StoredRecord(kind, "a", permanent="1") for kind in kinds),
        *(StoredRecord(ATTRIBUTE, name, permanent="=1") for name in names),
    )
    assert [record.name for record in select_boot_records(store)] == decisions


def test_drills_are_kept_together_with_the_evidence_against_devices() -> None:
    kinds = [durable_store.DISTRUST, durable_store.DRILLED, durable_store.METHOD_DRILLS]
    store = tuple(StoredRecord(kind, "1", permanent="x") for kind in kinds)
    assert [record.kind for record in select_boot_records(store)] == kinds


def test_temporary_decision_is_not_stored_and_needs_no_receipt() -> None:
    records = select_boot_records((StoredRecord(SERVICE, "service:web", temporary="disabled"),))
    assert (records[0].value, make_decisions_receipt(records)) == ("", make_decisions_receipt(()))


@given(VERSIONS, VERSIONS)
def test_copy_never_overrides_a_write_of_the_running_cluster(copied, written) -> None:
    copy = select_boot_records((StoredRecord(SERVICE, "service:web", copied, "disabled"),))
    running = (StoredRecord(SERVICE, "service:web", written),)
    assert merge_stores([copy, running]) == running


@pytest.mark.system  # needs ssh-keygen
def test_late_offer_is_neither_stored_nor_confirmed_until_all_nodes_have_gone(paths) -> None:
    receiver = OfferReceiver(paths, print)
    with receiver.track_connection():
        assert make_decisions_receipt(NEW.records) in receiver.store_offer(NodeOffer(1, CONF, NEW))
        assert make_decisions_receipt(OLD.records) not in receiver.store_offer(NodeOffer(1, CONF, OLD))
        assert read_decisions(paths) == NEW
    receiver.store_offer(NodeOffer(1, CONF, OLD))
    assert read_decisions(paths) == OLD


@pytest.mark.system  # needs ssh-keygen
def test_node_of_an_earlier_release_leaves_the_decisions_alone(paths) -> None:
    save_decisions(paths, NEW)
    assert OfferReceiver(paths, print).store_offer(NodeOffer(1, CONF)) == make_receipt(CONF.encode())
    assert read_decisions(paths) == NEW


@pytest.mark.parametrize(
    ("ours", "theirs"), [(OLD, encode_with_checksum(NEW)), (NEW, encode_with_checksum(OLD)), (NEW, b"")]
)
def test_second_server_keeps_the_newer_decisions(paths, ours, theirs) -> None:
    save_decisions(paths, ours)
    adopt_primary_decisions(paths, theirs)
    assert read_decisions(paths) == NEW


def test_damaged_copy_is_not_served(paths) -> None:
    Path(paths.decisions).write_bytes(encode_with_checksum(NEW).replace(b"web", b"wec"))
    assert read_decisions(paths).records == ()
