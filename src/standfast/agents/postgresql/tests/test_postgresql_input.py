"""Damaged files, and the limits of the health check server."""

import os
import pwd
import socket
import threading
from contextlib import ExitStack

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from standfast.agents.contract import OperationError
from standfast.agents.postgresql import file_settings, health, shared_config, standby
from standfast.agents.postgresql.instance import JSON_BYTES_MAX, Instance
from standfast.agents.postgresql.timelines import parse_history


@pytest.fixture
def instance(tmp_path):
    copy = Instance(
        {"OCF_RESKEY_directory": f"{tmp_path}/data", "OCF_RESKEY_user": pwd.getpwuid(os.getuid()).pw_name}
    )
    (copy.data / "conf.d").mkdir(parents=True)
    copy.work.mkdir()
    return copy


@pytest.mark.parametrize("bundle", [b"{}", b'{"postgresql.conf', b"\xff"])
def test_damaged_bundle_leaves_the_configuration_unchanged(instance, bundle):
    instance.config.write_text("keep")
    (instance.data / "standfast_config.json").write_bytes(bundle)
    with pytest.raises(OperationError, match="damaged"):
        shared_config.install_config(instance)
    assert instance.config.read_text() == "keep"


def test_digest_changes_with_every_file_that_the_server_would_read(instance):
    instance.config.write_text(
        "#include 'no'\r\n include_dir = 'conf.d' # comment\r\ninclude_if_exists '../more'\r\n"
    )
    digests = [file_settings.compute_digest(instance)]
    for name, text in (
        ("conf.d/a.conf", "include_if_exists 'b'\nb=1"),
        ("conf.d/b", "b=2"),
        ("../more", "a=1"),
        ("postgresql.auto.conf", "a=1"),
    ):
        (instance.data / name).write_text(text)
        digests.append(file_settings.compute_digest(instance))
    assert len(set(digests) - {""}) == 5
    (instance.data / "no").touch()
    assert file_settings.compute_digest(instance) == digests[-1]


@pytest.mark.parametrize(
    "text", ["INCLUDE other", "include 'it''s'", "include 'postgresql.conf'", "include_dir 'missing'"]
)
def test_unreadable_includes_have_no_digest(instance, text):
    instance.config.write_text(text)
    assert not file_settings.compute_digest(instance)


def test_file_name_in_another_encoding_is_reported(instance):
    (instance.data / os.fsdecode(b"conf.d/caf\xe9.conf")).touch()
    with pytest.raises(OperationError, match="rename"):
        shared_config.publish_config(instance, 0)


@pytest.mark.parametrize(("text", "percent"), [("42", 42), ("101", 100), ("-1", 0), ("\0\0", 0)])
def test_progress_is_always_a_percentage(instance, text, percent):
    (instance.work / "progress").write_text(f"seeding {text}")
    assert standby.report_rebuild(instance).progress == percent


@seed(1)
@given(st.lists(st.integers(0, 2**63 - 1), max_size=5), st.sampled_from(["\n", "\r\n\r\n ", "\n# 1 0/0\n"]))
def test_history_preserves_every_switch_position(positions, separator):
    text = separator.join(f"{n}\t{at >> 32:X}/{at % 2**32:X}\treason" for n, at in enumerate(positions, 1))
    assert [branch.start for branch in parse_history(9, text)] == [0, *positions]


def test_history_with_millions_of_blank_lines_is_read():
    assert len(parse_history(1, "\n" * JSON_BYTES_MAX)) == 1


@pytest.mark.parametrize(
    ("excess", "end", "limit_s"), [(0, b"\r\n\r\n", 60), (1, b"\r\n\r\n", 60), (-1, b"\r\n", 0.01)]
)
def test_health_request_is_limited_in_size_and_time(excess, end, limit_s):
    request = b"GET / HTTP/1.0\r\nA:".ljust(health.REQUEST_BYTES_MAX + excess - len(end)) + end
    client, server = socket.socketpair()
    with client, server:
        client.sendall(request)
        assert health.receive_request(server, limit_s) == (b"" if excess else request)


def test_idle_connections_of_one_client_do_not_block_another(instance, monkeypatch):
    monkeypatch.setattr(health, "REQUEST_S_MAX", 600)
    with health.HealthServer(instance, "127.0.0.1") as server, ExitStack() as stack:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        stack.callback(server.shutdown)

        def connect(source):
            return stack.enter_context(socket.create_connection(server.server_address, 60, (source, 0)))

        for _ in range(health.CONNECTIONS_PER_ADDRESS_MAX):
            connect("127.0.0.2")
        assert connect("127.0.0.2").recv(1) == b""
        for _ in range(health.CONNECTIONS_PER_ADDRESS_MAX + 1):
            with connect("127.0.0.1") as client, client.makefile("rb") as response:
                client.sendall(b"GET /liveness HTTP/1.0\r\n\r\n")
                assert response.read().startswith(b"HTTP/1.0 200")
