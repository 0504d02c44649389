"""An OCF resource that the node has not started is probed before it is stopped."""

import asyncio

import pytest

from standfast.node.tests.test_runner_safety import A, open_host

AGENT = """#!/bin/sh
[ "$1" = meta-data ] && exec echo '<resource-agent name="dns"><parameters/><actions><action name="start"/>
<action name="stop"/><action name="monitor" interval="60"/></actions></resource-agent>'
echo "$1.$OCF_RESKEY_CRM_meta_interval" >>"$STANDFAST_PREFIX/calls"
[ "$1" = monitor ] || exit 0
{monitor}
"""


def record_calls(directory, monitor, *tasks, actions=""):
    """Run the service's tasks with an agent whose monitor is a shell command, and return each `ACTION.INTERVAL`."""
    agent = directory / "resource.d/test/dns"
    agent.parent.mkdir(parents=True)
    agent.write_text(AGENT.format(monitor=monitor))
    agent.chmod(0o755)

    async def run():
        async with open_host(directory, "<ocf.test.dns/>") as host:
            host.configure(f'<ocf.test.dns name="record">{actions}</ocf.test.dns>')
            for task in tasks:
                assert (await host.run_task(A, task)).ok
            return host.read_calls()

    return asyncio.run(run())


def test_resource_that_the_probe_finds_stopped_is_not_stopped(tmp_path):
    assert record_calls(tmp_path, "exit 7", "initialize") == ["monitor.0"]


@pytest.mark.parametrize("monitor", [f"exit {code}" for code in (0, 1, 5, 6, 8, 190)])
def test_any_other_result_leads_to_the_stop(tmp_path, monitor):
    assert record_calls(tmp_path, monitor, "initialize") == ["monitor.0", "stop.0"]


def test_probe_that_is_killed_twice_leads_to_the_stop(tmp_path):
    assert record_calls(tmp_path, "kill -9 $$", "initialize") == ["monitor.0", "monitor.0", "stop.0"]


def test_probe_that_times_out_leads_to_the_stop(tmp_path):
    actions = '<action name="monitor" timeout="1s"/>'
    calls = record_calls(tmp_path, "sleep 30; exit 7", "initialize", actions=actions)
    assert calls[-1] == "stop.0"


def test_started_resource_is_stopped_without_a_probe(tmp_path):
    assert record_calls(tmp_path, "exit 7", "start", "stop") == ["start.0", "stop.0"]
