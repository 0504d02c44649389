"""A program that ends as soon as it is started is not started ten times a second for ever."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.node.services.restart_backoff import EVENT, compute_backoff_s
from standfast.node.tests.test_exit_status import KEEPS_EXIT_STATUS
from standfast.wire.control.config import UpdateConfig, Updated
from standfast.wire.control.protocol import OperateService, ServiceOperationResult
from standfast.wire.operations import Operation


def test_pause_begins_after_five_failures_and_grows_to_half_a_minute() -> None:
    assert [compute_backoff_s(n) for n in (0, 5, 6, 7, 10, 11, 10**6)] == [0, 0, 1, 2, 16, 30, 30]


@pytest.mark.long
@pytest.mark.lab
@pytest.mark.parametrize(("place", "what"), [("", "it"), ('__independent_subtree="1"', "a resource")])
def test_pauses_between_restarts_grow_are_reported_and_end_with_the_service(place: str, what: str) -> None:
    with rig("vapp1") as cluster:
        service = f'<service name="crane"><process name="crane" command="/bin/sleep 0.3" {place}/></service>'
        cluster.start(cluster.conf(service))
        (node,) = cluster.nodes

        def pauses() -> list[str]:
            return [line.text for line in node.history() if line.event == EVENT]

        longer = f"{what} has failed [0-9]+ times in a row right after starting; waiting (?!1 s)"
        eventually(lambda: any(re.match(longer, text) for text in pauses()), within_s=100)
        assert isinstance(
            node.ask(OperateService(operation=Operation.DISABLE, service=ServiceName("service:crane"))),
            ServiceOperationResult,
        )
        found = node.service("crane")
        assert found is not None
        assert found.state == "disabled"


@pytest.mark.long
def test_status_names_the_script_that_is_restarted_because_it_knows_no_status() -> None:
    with rig("vapp1") as cluster:
        script = cluster.script("web", text='#!/bin/sh\ncase "$1" in start|stop) ;; *) exit 3 ;; esac\n')
        checked = f'<script name="web" file="{script}"><action name="status" interval="1"/></script>'
        cluster.start(cluster.conf(f'<service name="web">{checked}</service>', rm='status_poll_interval="1"'))
        node = cluster.nodes[0]
        eventually(lambda: "has no status action" in node.log)
        status = (Path(sys.prefix, "bin/standfast"), "status")
        eventually(
            lambda: (
                "has no status action"
                in subprocess.run(
                    status, env=node.environment, capture_output=True, text=True, check=False
                ).stdout
            ),
            within_s=15,
        )


@pytest.mark.lab
@pytest.mark.parametrize("is_cleanup", [False, pytest.param(True, marks=pytest.mark.long)])
def test_crash_loop_names_its_cause_and_a_new_definition_or_cleanup_ends_the_backoff(
    is_cleanup: bool,
) -> None:
    with rig("vapp1") as cluster:
        script = cluster.script("crash", text="#!/bin/sh\nsleep 0.5; echo bad setting; exit 3\n")
        text = cluster.conf(f'<service name="crane"><process name="crane" command="{script}"/></service>')
        cluster.start(text)
        (node,) = cluster.nodes

        def find_times(words: str) -> list[int]:
            return [line.at_ms for line in node.history() if words in f"{line.event} {line.text}"]

        eventually(lambda: find_times("waiting 8 s"), within_s=100)
        fixed = re.sub(r'config_version="\d+"', 'config_version="99"', text).replace(
            str(script), "/bin/sleep 600"
        )
        cleanup = OperateService(operation=Operation.CLEANUP, service=ServiceName("service:crane"))
        assert isinstance(
            node.ask(cleanup if is_cleanup else UpdateConfig(fixed)), Updated | ServiceOperationResult
        )
        paused_ms = find_times("waiting 8 s")[0]
        eventually(lambda: find_times("service.started")[-1] > paused_ms, within_s=30)
        assert find_times("service.started")[-1] - paused_ms < 7000
        assert find_times(' after "bad setting"')
        assert find_times("exited with status 3") or not KEEPS_EXIT_STATUS
