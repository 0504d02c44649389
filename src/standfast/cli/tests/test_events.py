"""What event scripts may ask and do, beside what the stories of tests/features/test_following.py use."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.cli import events
from standfast.cli.tests.daemon_double import STATUS, Reply, serving
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.wire.control.protocol import Call, GetStatus, OperateService, ServiceOperationResult
from standfast.wire.operations import Code, Operation
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

CONF = """<cluster name="c" config_version="1">
<clusternodes>
<clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
</clusternodes>
<rm>
<failoverdomains><failoverdomain name="D" ordered="1" nofailback="1">
<failoverdomainnode name="vapp3"/>
<failoverdomainnode name="vapp2" priority="2"/><failoverdomainnode name="vapp1" priority="1"/>
</failoverdomain></failoverdomains>
<service name="web" domain="d" recovery="relocate"/><service name="mail"/>
</rm></cluster>"""


@pytest.fixture
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The cluster.conf of the node on which the script runs."""
    monkeypatch.setenv(PREFIX_VARIABLE, str(tmp_path))
    path = Path(paths_under(str(tmp_path)).cluster_conf)
    path.parent.mkdir(parents=True)
    path.write_text(CONF)
    return path


@pytest.fixture
def asked(conf: Path, tmp_path: Path) -> Iterator[list[Call]]:
    """What is asked of a daemon that does it."""
    calls: list[Call] = []

    def reply(call: Call) -> Reply:
        calls.append(call)
        return [STATUS if isinstance(call, GetStatus) else ServiceOperationResult(code=Code.SUCCESS)]

    assert conf.exists()
    with serving(Path(paths_under(str(tmp_path)).control_socket), reply):
        yield calls


@pytest.mark.usefixtures("conf")
def test_script_learns_how_a_service_is_configured() -> None:
    assert events.service_property("web", "recovery") == "relocate"
    assert events.service_property("service:mail", "recovery") == ""
    assert events.service_domain_info("web") == events.DomainInfo(
        ordered=True, restricted=False, nofailback=True, nodes=["vapp1", "vapp2", "vapp3"]
    )
    assert events.service_domain_info("mail") is None


def test_file_that_is_not_valid_is_reported(conf: Path) -> None:
    conf.write_text("<cluster>")
    with pytest.raises(StandfastError, match="is not valid; see: standfast config check"):
        events.service_property("web", "recovery")


def test_service_starts_on_the_first_of_the_nodes_that_is_online(asked: list[Call]) -> None:
    assert events.service_start("web", ["vapp3", "VAPP2", "vapp1"]) is Code.SUCCESS
    assert asked == [
        GetStatus(),
        OperateService(operation=Operation.ENABLE, service=ServiceName("service:web"), target="vapp2"),
    ]


def test_service_does_not_start_where_none_of_the_nodes_is_online(asked: list[Call]) -> None:
    assert events.service_start("web", ["vapp3"]) is Code.NODE_DEAD
    assert asked == [GetStatus()]


def test_virtual_machine_migrates(asked: list[Call]) -> None:
    assert events.service_migrate("vm:guest", "vapp2") is Code.SUCCESS
    assert asked == [
        OperateService(operation=Operation.MIGRATE, service=ServiceName("vm:guest"), target="vapp2")
    ]
