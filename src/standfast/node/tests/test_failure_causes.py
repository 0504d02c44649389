"""The cause of a failure reaches the cluster as fields, with how the process ended first."""

import subprocess
from pathlib import Path

import pytest

from standfast.agents.program_output import output_path
from standfast.linux.process_table import read_start_time
from standfast.messages.agent_call_line import shorten_agent_calls
from standfast.node.tests.test_runner_safety import A, run_on_host
from standfast.wire.paths import paths_under

REQUEST = f"GET /reset?email=ann@example.org&code={'7' * 70}"


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        ("kill -9 $$", "was killed by signal 9 (Killed)"),
        ("exit 3", f'exited with status 3 after "{REQUEST}"'),
    ],
)
def test_last_line_follows_an_exit_status_but_not_a_signal(tmp_path, command, cause):
    record = Path(paths_under(str(tmp_path)).get_resource_pid_file("process:shop"))
    log = output_path({"STANDFAST_PREFIX": str(tmp_path), "OCF_RESOURCE_INSTANCE": "process:shop"})

    async def scenario(host):
        host.configure('<process name="shop" command="/bin/sh"/>')
        for path, text in ((record, f"{server.pid} {read_start_time(server.pid)}\n"), (log, REQUEST)):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        assert (await host.run_task(A, "start")).ok
        server.stdin.close()
        failed = await host.events.get()
        assert failed.agent_failure.agent_message == shorten_agent_calls(failed.text) == f"/bin/sh {cause}"

    # Every kernel keeps the status of a child that has not been reaped.
    with subprocess.Popen(["sh", "-c", f"read line; {command}"], stdin=subprocess.PIPE) as server:
        run_on_host(tmp_path, scenario)


def test_cause_names_the_node_and_survives_a_truncated_text(tmp_path):
    async def scenario(host):
        host.configure(f'<script name="{"s" * 120}" file="/nonexistent/http"/>')
        failure = (await host.run_task(A, "start")).agent_failure
        assert failure.text.endswith("…")
        assert failure.agent_message.startswith("/nonexistent/http does not exist on n")

    run_on_host(tmp_path, scenario)


def test_silent_monitor_has_the_same_cause_in_its_fields_and_its_log_line(tmp_path):
    async def scenario(host):
        host.configure('<part name="db"/>')
        await host.run_task(A, "start")
        (tmp_path / "db.status.fails").touch()
        (tmp_path / "db.recover.fails").touch()
        host.services.check_now(lambda _: True)
        failed = await host.events.get()
        cause = 'the monitor of part db reported "generic error"'
        assert failed.agent_failure.agent_message.startswith(cause)
        assert shorten_agent_calls(failed.text).startswith(cause)

    run_on_host(tmp_path, scenario)
