"""What the daemon keeps on disk: the trees that may run, the history; and its log's lines."""

import io
import logging
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.conf.load import load
from standfast.ids import BootId, ServiceName
from standfast.node.files.event_history import FILE_BYTES_MAX, NodeHistory
from standfast.node.files.log import EventFormatter
from standfast.node.services.trees import ServiceDefinitions, TreeStore
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.resources.resource import ResourceNode
from standfast.wire.paths import FILE_NAME_MAX, quote_file_name

WEB = ServiceName("service:web/../x")
CONF = b"""<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
<rm><service name="web"><ip address="10.1.4.150"/><script name="http" file="/etc/init.d/http"/></service></rm></cluster>"""


def tree() -> ResourceNode:
    loaded = load("cluster.conf", CONF)
    assert loaded.cluster is not None
    definitions = ServiceDefinitions(BUILTIN_AGENTS)
    definitions.activate(loaded.cluster)
    found = definitions.get_tree(next(iter(definitions.services)))
    assert found is not None
    assert found.root is not None
    return found.root


def test_tree_that_was_kept_is_found_in_the_same_boot(tmp_path: Path) -> None:
    root = tree()
    TreeStore(tmp_path, BootId("one")).save_tree(WEB, root)
    assert list(TreeStore(tmp_path, BootId("one")).load()) == [(WEB, root)]


def test_tree_of_another_boot_is_removed(tmp_path: Path) -> None:
    TreeStore(tmp_path, BootId("one")).save_tree(WEB, tree())
    assert list(TreeStore(tmp_path, BootId("two")).load()) == []
    assert list(tmp_path.iterdir()) == []


def empty(note: Path) -> None:
    note.write_bytes(b"")


def of_another_release(note: Path) -> None:
    note.write_text('{"boot_id": 7}')


def binary(note: Path) -> None:
    note.write_bytes(b"\xff\x00")


def cut(note: Path) -> None:
    note.write_bytes(note.read_bytes()[:50])


def folder(note: Path) -> None:
    note.unlink()
    (note / "below").mkdir(parents=True)


DAMAGES = (empty, of_another_release, binary, cut, folder)


@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_tree_still_says_that_its_service_may_run(
    tmp_path: Path, damage: Callable[[Path], None]
) -> None:
    store, root = TreeStore(tmp_path, BootId("one")), tree()
    store.save_tree(WEB, root)
    (note,) = tmp_path.iterdir()
    damage(note)
    assert list(store.load()) == []
    assert list(store.list_corrupt_files()) == [note]
    assert store.recover({WEB: root}) == {WEB: root}
    store.save_tree(WEB, root)
    assert list(store.load()) == [(WEB, root)]


@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_tree_of_a_service_that_stopped_is_forgotten(
    tmp_path: Path, damage: Callable[[Path], None]
) -> None:
    store = TreeStore(tmp_path, BootId("one"))
    store.save_tree(WEB, tree())
    damage(next(tmp_path.iterdir()))
    store.remove_tree(WEB)
    assert store.list_corrupt_files() == {}


def test_damaged_tree_of_what_is_not_configured_is_removed(tmp_path: Path) -> None:
    store = TreeStore(tmp_path, BootId("one"))
    store.save_tree(WEB, tree())
    empty(next(tmp_path.iterdir()))
    assert store.recover({}) == {}
    assert list(tmp_path.iterdir()) == []


def test_tree_that_was_forgotten_is_gone(tmp_path: Path) -> None:
    store = TreeStore(tmp_path, BootId("one"))
    store.save_tree(WEB, tree())
    store.remove_tree(WEB)
    store.remove_tree(WEB)
    assert list(store.load()) == []


def test_tree_that_an_earlier_release_kept_elsewhere_is_taken_over(tmp_path: Path) -> None:
    before, now = tmp_path / "before", tmp_path / "now"
    before.mkdir()
    now.mkdir()
    TreeStore(before, BootId("one")).save_tree(WEB, tree())
    store = TreeStore(now, BootId("one"))
    store.import_legacy_trees(before)
    assert list(store.load()) == [(WEB, tree())]
    store.remove_tree(WEB)
    store.import_legacy_trees(before)
    assert list(store.load()) == []


def test_services_whose_long_names_begin_alike_are_kept_apart(tmp_path: Path) -> None:
    store = TreeStore(tmp_path, BootId("one"))
    one, two = (
        ServiceName(f"service:財務会計システム本番環境データベース東京データセンター{n}号") for n in "一二"
    )
    store.save_tree(one, tree())
    store.save_tree(two, tree())
    assert {name for name, _ in store.load()} == {one, two}
    store.remove_tree(two)
    assert {name for name, _ in store.load()} == {one}


def test_no_services_name_leads_out_of_its_directory() -> None:
    assert "/" not in quote_file_name(WEB)


@given(st.text(), st.text())
def test_different_texts_have_different_file_names(one: str, two: str) -> None:
    long = "財" * FILE_NAME_MAX
    texts = {one, two, long + one, long + two, quote_file_name(long + one), quote_file_name(long + two)}
    names = {quote_file_name(text) for text in texts}
    assert len(names) == len(texts)
    assert max(map(len, names)) == FILE_NAME_MAX


def test_history_is_read_by_the_next_daemon_even_if_its_last_line_is_torn(tmp_path: Path) -> None:
    path = tmp_path / "history.log"
    history = NodeHistory(path)
    history.add("one", "vapp1", "")
    history.add("two", "vapp1", "why")
    with path.open("ab") as file:
        file.write(b'{"at_ms": 1, "ev')
    lines = NodeHistory(path).list_last(10)
    assert [(line.event, line.text) for line in lines] == [("one", ""), ("two", "why")]


def test_history_gives_the_last_lines(tmp_path: Path) -> None:
    history = NodeHistory(tmp_path / "history.log")
    for number in range(5):
        history.add(str(number), "vapp1", "")
    assert [line.event for line in history.list_last(2)] == ["3", "4"]
    assert history.list_last(0) == history.list_last(-1) == ()


def test_history_file_is_put_aside_when_it_is_long(tmp_path: Path) -> None:
    path = tmp_path / "history.log"
    path.write_bytes(b"x" * (FILE_BYTES_MAX + 1))
    history = NodeHistory(path)
    history.add("one", "vapp1", "")
    assert path.stat().st_size < 200
    assert (tmp_path / "history.log.1").stat().st_size > FILE_BYTES_MAX


@pytest.mark.parametrize("event", ["config.not-written", "engine.notice"])
def test_event_that_needs_attention_is_logged_as_a_warning(
    event: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    NodeHistory(tmp_path / "history.log").add(event, "vapp1", "why")
    assert [record.levelname for record in caplog.records] == ["WARNING"]


def test_history_that_cannot_be_written_is_reported_once_and_still_remembered(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    history = NodeHistory(tmp_path / "missing" / "history.log")
    with caplog.at_level(logging.WARNING):
        history.add("one", "vapp1", "")
        history.add("two", "vapp1", "")
    assert [record.getMessage() for record in caplog.records] == ["history.not-written"]
    assert [line.event for line in history.list_last(10)] == ["one", "two"]


def test_log_line_has_the_event_and_its_fields_and_no_line_end_inside() -> None:
    stream = io.StringIO()
    handler = logging.StreamHandler(stream)
    handler.setFormatter(EventFormatter())
    logger = logging.getLogger("standfast.test-of-the-log")
    logger.addHandler(handler)
    logger.warning("agent.failed", extra={"service": "service:web", "output": 'one\n"two"', "empty": ""})
    assert stream.getvalue().endswith(
        ' WARNING agent.failed service=service:web output="one\\n\\"two\\"" empty=""\n'
    )


def test_endless_value_is_cut_in_the_log() -> None:
    record = logging.makeLogRecord({"msg": "x", "output": "y" * 100_000})
    assert len(EventFormatter().format(record)) < 2_200
