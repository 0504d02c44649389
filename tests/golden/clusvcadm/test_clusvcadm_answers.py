"""clusvcadm's progress and results, byte for byte: one file a situation."""

import io
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest
from tests.golden.transcript import difference, title_of, transcript

from standfast.cli.rhcs.clusvcadm import main
from standfast.ids import NodeId, ServiceName
from standfast.linux.control_client import send_daemon_request as ask_daemon
from standfast.wire.control.protocol import (
    Answer,
    Call,
    GetStatus,
    NodeStatus,
    OperateService,
    ServiceOperationResult,
    Status,
)
from standfast.wire.operations import Code, Operation

HERE = Path(__file__).parent
HTTP = ServiceName("service:VirtualHTTP")
NOWHERE = "/nowhere/control.sock"

STATUS = Status(
    cluster="VMCluster",
    cluster_id=25917,
    config_version=5,
    view_id=8,
    quorate=True,
    synced=True,
    local=NodeId(1),
    nodes=(
        NodeStatus(name="vapp1", nodeid=NodeId(1), online=True, local=True, estranged=False, manager=True),
        NodeStatus(name="vapp2", nodeid=NodeId(2), online=True, local=False, estranged=False, manager=True),
    ),
    services=(),
)


def order(operation: Operation, service: ServiceName = HTTP, target: str | None = None) -> OperateService:
    return OperateService(operation=operation, service=service, target=target)


ENABLE = order(Operation.ENABLE)

SITUATIONS: dict[str, tuple[OperateService | None, ServiceOperationResult | None]] = {
    "C01": (ENABLE, ServiceOperationResult(code=Code.SUCCESS, owner="vapp1")),
    "C02": (
        order(Operation.RELOCATE, target="vapp2"),
        ServiceOperationResult(code=Code.SUCCESS, owner="vapp2"),
    ),
    "C03": (order(Operation.DISABLE), ServiceOperationResult(code=Code.SUCCESS)),
    "C04": (ENABLE, ServiceOperationResult(code=Code.RUNNING, owner="vapp1")),
    "C05": (ENABLE, ServiceOperationResult(code=Code.ABORT)),
    "C06": (order(Operation.RELOCATE), ServiceOperationResult(code=Code.INVALID)),
    "C07": (order(Operation.RELOCATE), ServiceOperationResult(code=Code.RELOCATE_FAILED, owner="vapp1")),
    "C08": (
        order(Operation.ENABLE, ServiceName("service:nosuch")),
        ServiceOperationResult(code=Code.NO_SERVICE),
    ),
    "C09a": (order(Operation.FREEZE), ServiceOperationResult(code=Code.SUCCESS, owner="vapp1")),
    "C09b": (order(Operation.STOP), ServiceOperationResult(code=Code.FROZEN, owner="vapp1")),
    "C10": (ENABLE, ServiceOperationResult(code=Code.NO_QUORUM)),
    "C11": (
        order(Operation.ENABLE, target="vapp2"),
        ServiceOperationResult(code=Code.SUCCESS, owner="vapp1"),
    ),
    "C12": (
        order(Operation.MIGRATE, ServiceName("vm:guest1"), "vapp2"),
        ServiceOperationResult(code=Code.SUCCESS, owner="vapp2"),
    ),
    "C13": (ENABLE, ServiceOperationResult(code=Code.AGAIN)),
    "C14": (ENABLE, None),
    "C15": (None, None),
    "C17": (order(Operation.DISABLE), ServiceOperationResult(code=Code.WARNING)),
    "C18": (order(Operation.CONVALESCE), ServiceOperationResult(code=Code.RUNNING, owner="vapp1")),
}


class Daemon:
    """A daemon that knows the two members and one outcome; without an outcome it is gone when asked for it."""

    def __init__(self, outcome: ServiceOperationResult | None) -> None:
        self.outcome = outcome
        self.ordered: OperateService | None = None

    def __call__(
        self, call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        if isinstance(call, GetStatus):
            return STATUS
        assert isinstance(call, OperateService)
        self.ordered = call
        if self.outcome is None:
            return ask_daemon(call, socket_path=NOWHERE)
        return self.outcome


@pytest.mark.parametrize("sample", sorted(SITUATIONS))
def test_clusvcadm_prints_the_sample_and_asks_for_the_operation(sample: str) -> None:
    golden = HERE / f"{sample}.txt"
    command = shlex.split(golden.read_text(encoding="utf-8").splitlines()[1].removeprefix("$ "))
    expected, outcome = SITUATIONS[sample]
    daemon = Daemon(outcome)
    out, err = io.StringIO(), io.StringIO()

    status = main(command[1:], daemon, out, err)

    seen = transcript(title_of(golden), command, out=out.getvalue(), err=err.getvalue(), status=status)
    assert daemon.ordered == expected
    assert not difference(golden, seen)


def test_every_answer_has_its_situation() -> None:
    assert {golden.stem for golden in HERE.glob("*.txt")} == set(SITUATIONS)
