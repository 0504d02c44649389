"""The pointer resource with BIND, in a network namespace: names whose records an update would not replace."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec import json
from tests.contract.agents.network import Namespace, cable
from tests.support.readiness_checks import build_request, build_service
from tests.support.waiting import eventually

from standfast.wire.agent_calls import NODE_VARIABLE
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.readiness import CHECKER_MODULE
from standfast.wire.resource_state import ResourceState, find_resource_state

NAMED_CONF = """include "key"; controls {};
options { pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no; };
zone "example.com" { type primary; file "zone"; update-policy { grant web zonesub A AAAA; }; };
"""
ZONE = """$TTL 60
@ SOA ns root 1 60 60 60 1
@ NS ns
ns A 127.0.0.1
alias CNAME ns
outside CNAME www.example.net.
*.apps CNAME ns
dual AAAA fd00::9
"""


class NameServer:
    """A running BIND, and the pointers of the node `a` that update it."""

    def __init__(self, namespace: Namespace, directory: Path) -> None:
        self._namespace, self._directory = namespace, directory

    def build_parameters(self, label: str, target: str = "10.0.0.1") -> dict[str, str]:
        key_file = f"{self._directory}/key"
        return {
            "name": f"{label}.example.com",
            "server": "127.0.0.1",
            "key_file": key_file,
            "targets": f"a={target}",
        }

    def check(self, label: str) -> str:
        settings = " ".join(f"{name}={value}" for name, value in self.build_parameters(label).items())
        request = json.encode(build_request(build_service(f"pointer {settings}"))).decode()
        command = (*self._namespace.enter, sys.executable, "-m", CHECKER_MODULE)
        return subprocess.run(command, input=request, capture_output=True, text=True, check=True).stdout

    def start(self, label: str, target: str = "10.0.0.1") -> ResourceState | None:
        variables = {
            NODE_VARIABLE: "a",
            PREFIX_VARIABLE: str(self._directory),
            "OCF_RESOURCE_INSTANCE": label,
        }
        done = self._namespace.agent("pointer", "start", **self.build_parameters(label, target), **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return find_resource_state(done.stdout)


@pytest.fixture(name="bind", scope="module")
def _bind(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NameServer]:
    directory = tmp_path_factory.mktemp("bind")
    with cable() as link:
        files = {"key": link.node.run("tsig-keygen", "web").stdout, "zone": ZONE, "named.conf": NAMED_CONF}
        for name, text in files.items():
            (directory / name).write_text(text)
        command = (*link.node.enter, "named", "-g", "-4", "-n", "1", "-c", "named.conf")
        with subprocess.Popen(command, cwd=directory) as named:
            try:
                eventually(
                    lambda: (
                        link.node.run("dig", "+short", "@127.0.0.1", "ns.example.com").stdout == "127.0.0.1\n"
                    )
                )
                yield NameServer(link.node, directory)
            finally:
                named.kill()


@pytest.mark.parametrize(
    ("label", "cause"),
    [
        ("alias", "the name is a CNAME"),
        ("outside", "the name is a CNAME"),
        ("db_primary", "must be a host name"),
    ],
)
def test_name_that_cannot_have_addresses_is_explained_by_the_check_and_the_start(bind, label, cause):
    assert cause in bind.check(label)
    state = bind.start(label)
    assert (state.is_outage, cause in state.problem) == (True, True), state


@pytest.mark.parametrize("label", ["new-1", "shop.apps", "*.any", "gc._msdcs"])
def test_other_names_are_accepted_even_below_a_wildcard_alias(bind, label):
    assert "cause" not in bind.check(label)
    assert bind.start(label) == ResourceState()


def test_address_of_the_other_ip_version_is_a_warning_until_a_target_replaces_it(bind):
    state = bind.start("dual")
    assert (state.is_outage, "also has the address fd00::9" in state.problem) == (False, True), state
    assert bind.start("dual", "10.0.0.1,fd00::1") == ResourceState()
