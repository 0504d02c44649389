"""The log reader, on the files that agents write."""

import os
import pwd
from pathlib import Path

import pytest
from msgspec import json

from standfast.agents import program_output
from standfast.agents.log_reader import read_service_logs
from standfast.wire.control.service_logs import LOGS_BYTES_MAX, LogRequest
from standfast.wire.paths import PREFIX_VARIABLE, VERSION_SUFFIX, paths_under
from standfast.wire.readiness import ResourceToCheck


@pytest.fixture
def env(tmp_path):
    made = {PREFIX_VARIABLE: str(tmp_path), "OCF_RESOURCE_INSTANCE": "process:web"}
    program_output.choose_output_file(made)
    return made


def read_lines(env, output, count=50, **parameters):
    program_output.output_path(env).write_bytes(output)
    resource = ResourceToCheck(type="process", name="web", parameters=tuple(parameters.items()))
    found = read_service_logs(LogRequest("service:web", (resource,), count), env)
    return [line for log in found.logs for line in log.lines]


def test_present_and_former_secrets_are_masked(env, tmp_path):
    (versions := Path(paths_under(str(tmp_path)).versions)).mkdir(parents=True)
    (versions / f"1{VERSION_SUFFIX}").write_text('<cluster><fencedevice passwd="former"/></cluster>')
    (file := tmp_path / "variables").write_text("DSN=from-a-file\n")
    output = b"old\nformer present from-a-file password=unknown\n"
    lines = read_lines(env, output, 1, environment="DB_PASSWORD=present", environment_file=str(file))
    assert lines == ["**** **** **** password=****"]


def test_output_becomes_printable_text(env):
    assert read_lines(env, b"\x1b[31mred\x1b[0m\t<b>\x1b]0;x\x07\xff\n") == ["red     <b>?]0;x?\ufffd"]


def test_large_log_keeps_its_end(env):
    lines = read_lines(env, (b'"' * 5000 + b"\n") * 500 + b"last\n", 10**9)
    assert lines[-1] == "last"
    assert LOGS_BYTES_MAX / 2 < len(json.encode(lines)) < LOGS_BYTES_MAX + len(lines) + 2


@pytest.mark.parametrize(("user", "lines"), [(pwd.getpwuid(os.getuid()).pw_name, ["new"]), ("daemon", [])])
def test_only_the_newest_regular_file_of_the_servers_user_is_read(env, tmp_path, user, lines):
    (logs := tmp_path / "logs").mkdir()
    (logs / "old").write_text("old")
    os.utime(logs / "old", (1, 1))
    (logs / "new").write_text("new")
    (logs / "link").symlink_to(logs / "old")
    os.mkfifo(logs / "pipe")
    program_output.record_log_locations(env, user, [str(logs)])
    assert read_lines(env, b"") == lines


def test_log_that_became_a_link_to_a_directory_is_not_read(env, tmp_path):
    (private := tmp_path / "private").mkdir()
    (private / "key").write_text("key")
    (link := tmp_path / "replaced.log").symlink_to(private)
    (log := tmp_path / "error.log").write_text("error")
    program_output.record_log_locations(env, "", [str(link), str(log)])
    assert read_lines(env, b"") == ["error"]
