"""The pointer resource with a provider that is a shell script: no error of the provider fails an operation."""

import os
import signal
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.fork_server import ForkServer
from tests.contract.agents.standing import Bench
from tests.support.readiness_checks import build_request, build_service, run_checker, summarize
from tests.support.waiting import eventually

from standfast.this_machine.parameter_rules import find_invalid_values
from standfast.wire.agent_calls import MAY_REPAIR_VARIABLE, MEMBERS_VARIABLE, NODE_VARIABLE, RunAgent
from standfast.wire.resource_state import ResourceState, find_resource_state

TOKEN = "s3cr3t-0123456789"
SCRIPT = """#!/bin/sh
cd "${0%/*}"; echo "$*" >>calls; . ./fault
if [ $1 = get ]; then cat target; else echo $2 >target; fi
"""
HANG = "sleep 600 & echo $! >pid; wait"


class Provider:
    """A provider whose target is a file, and the agent of the node `a`."""

    def __init__(self, directory: Path, server: ForkServer) -> None:
        self._bench, self._server = Bench(directory, server), server
        self.target, self.fault, self.calls = directory / "target", directory / "fault", directory / "calls"
        for name, text in {"cli": SCRIPT, "env": f"AUTH={TOKEN}", "fault": "", "target": "2\n"}.items():
            (directory / name).write_text(text)
            (directory / name).chmod(0o700)
        self.variables = {NODE_VARIABLE: "a", MEMBERS_VARIABLE: "a b", MAY_REPAIR_VARIABLE: "1"}
        self.parameters = {
            "name": "vip",
            "targets": "a=1 b=2",
            "get_command": f"{directory}/cli get",
            "set_command": f"{directory}/cli set {{target}}",
            "environment_file": f"{directory}/env",
        }

    def build_call(self, operation: str) -> RunAgent:
        environment = self._bench.environment("pointer", **self.parameters) | self.variables
        return RunAgent(id=1, agent="pointer", operation=operation, environment=tuple(environment.items()))

    def run(self, operation: str, status: int = 0) -> str:
        _, exited, text = self._server.run(self.build_call(operation))
        assert (exited.status, TOKEN in text) == (status, False), text
        return text

    def report(self, operation: str) -> ResourceState:
        state = find_resource_state(self.run(operation))
        assert state is not None
        return state


@pytest.fixture(name="provider")
def _provider(tmp_path: Path, server: ForkServer) -> Provider:
    return Provider(tmp_path, server)


def test_start_sets_and_confirms_while_a_stop_and_an_early_monitor_send_nothing(provider):
    provider.run("stop")
    assert provider.report("start") == provider.report("status") == ResourceState()
    provider.run("stop")
    provider.run("status", 7)
    assert provider.calls.read_text() == "set 1\nget\n"


@pytest.mark.parametrize(
    ("fault", "cause", "remedy"),
    [
        ("echo 429 Too Many Requests >&2; exit 1", "set_command failed: 429", "raise interval"),
        ("echo $AUTH was rejected >&2; exit 1", "**** was rejected", "the credentials in"),
        (HANG, "set_command timed out after 2 s", "raise deadline"),
        ("[ $1 = get ] || exit 0", "accepted, but a query does not return 1", "standfast resource set"),
    ],
)
def test_failed_update_is_an_outage_until_a_monitor_repeats_it(provider, fault, cause, remedy):
    provider.parameters |= {"deadline": "2", "interval": "1"}
    provider.fault.write_text(fault)
    state = provider.report("start")
    assert (state.is_outage, cause in state.problem, remedy in state.remedy) == (True, True, True), state

    provider.fault.write_text("")
    eventually(lambda: not provider.report("status").problem)
    assert provider.target.read_text() == "1\n"


def test_failed_query_is_only_a_warning_and_is_not_repeated_at_once(provider):
    provider.run("start")
    provider.fault.write_text("exit 3")
    provider.variables[MEMBERS_VARIABLE] = "a"
    state = provider.report("status")
    assert state.problem == 'pointer "vip" cannot be checked: get_command failed: exit status 3'
    assert not state.is_outage
    assert provider.report("status") == state
    assert provider.calls.read_text() == "set 1\nget\nget\n"


def test_monitor_repairs_only_with_the_permission_of_a_start(provider):
    provider.run("start")
    provider.target.write_text("2\n")
    provider.variables |= {MEMBERS_VARIABLE: "a", MAY_REPAIR_VARIABLE: ""}
    provider.run("status")
    assert provider.target.read_text() == "2\n"

    provider.variables[MAY_REPAIR_VARIABLE] = "1"
    provider.run("status")
    assert provider.target.read_text() == "1\n"


def test_late_request_is_corrected_but_another_partition_keeps_the_pointer_until_the_merge(provider):
    provider.parameters["interval"] = "1"
    provider.variables[MEMBERS_VARIABLE] = "a"
    provider.run("start")
    provider.target.write_text("2\n")
    eventually(lambda: "pointed at b and was corrected" in provider.run("status"))

    provider.target.write_text("2\n")
    eventually(lambda: "points at b, which is unreachable" in provider.run("status"))
    assert provider.target.read_text() == "2\n"

    provider.variables[MEMBERS_VARIABLE] = "a b"
    assert provider.report("status") == ResourceState()
    assert provider.target.read_text() == "1\n"


def test_request_ends_with_its_agent_and_the_monitor_completes_the_start(provider, server, tmp_path):
    provider.parameters["deadline"] = "60"
    provider.fault.write_text(HANG)
    os.close(server.send(provider.build_call("start")))
    pid = eventually(lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text().strip())
    os.killpg(server.answer().pid, signal.SIGKILL)
    server.answer()
    eventually(lambda: not Path(f"/proc/{pid}/exe").exists(), within_s=10)

    provider.fault.write_text("")
    assert provider.report("status") == ResourceState()
    assert provider.target.read_text() == "1\n"


@pytest.mark.parametrize(
    ("node", "fault", "expected"),
    [
        ("a", "", "ready"),
        ("c", "", 'not-ready: pointer "vip": targets has no entry for c'),
        ("a", "echo bad $AUTH; exit 1", 'not-ready: pointer "vip": get_command failed: bad ****'),
    ],
)
def test_readiness_check_finds_what_would_break_a_failover(provider, node, fault, expected):
    provider.fault.write_text(fault)
    settings = " ".join(f"'{name}={value}'" for name, value in provider.parameters.items())
    request = replace(build_request(build_service(f"pointer {settings}")), nodename=node)
    assert summarize(run_checker(request)["web"]) == expected
    assert provider.target.read_text() == "2\n"


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ({"server": ""}, "exactly one driver"),
        ({"get_command": "/bin/get", "set_command": "/bin/set {target}"}, "exactly one driver"),
        ({"server": "", "get_command": "/bin/get"}, "has no set_command"),
        ({"server": "", "get_command": "/bin/get", "set_command": "/bin/set"}, "does not contain {target}"),
        ({"key_file": ""}, "has no key_file"),
        ({"name": "WWW.example.com."}, "not a full DNS name"),
        ({"targets": "10.0.0.1"}, "is not NODE=TARGET"),
        ({"targets": "a=10.0.0.1 a=10.0.0.2"}, "a is listed twice"),
        ({"targets": "a=host"}, "IPv4 or IPv6 address"),
    ],
)
def test_invalid_parameter_is_refused_with_its_cause(change, cause):
    valid = {"name": "www.example.com", "server": "::1", "key_file": "/key", "targets": "a=10.0.0.1,fd00::1"}
    (invalid,) = find_invalid_values("pointer", valid | change)
    assert cause in invalid.text
