"""When the fence-peer handler may assume that a peer's DRBD is down, given the daemon's status and stored trees."""

from pathlib import Path

import pytest
from msgspec import convert, structs, to_builtins

from standfast.agents.cluster_members import Members, Peer
from standfast.agents.storage.drbd_clone import is_peer_copy_stopped
from standfast.node.services.trees import TreeStore
from standfast.resources.resource import ResourceNode
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.paths import RUNNING_TREES

STOPPED = ServiceStatus(
    name="copy:disk@b", state="stopped", owner=None, last_owner="b", restarts=0, transition_s=1
)
PEER = {"name": "b", "local": False, "online": True, "manager": True, "victim": False}


@pytest.mark.parametrize(
    ("resource", "copy", "peer", "expected"),
    [
        ("r0", {}, {}, True),
        ("r0", {"state": "disabled"}, {"online": False}, True),
        ("r1", {}, {}, False),
        ("r0", {"name": "copy:web@b"}, {}, False),
        *(("r0", {"state": state}, {}, False) for state in ("starting", "started", "stopping", "failed")),
        ("r0", {"frozen": True}, {}, False),
        ("r0", {"last_owner": None}, {}, False),
        ("r0", {"unconfirmed_on": ("b",)}, {}, False),
        ("r0", {}, {"victim": True}, False),
        ("r0", {}, {"online": False, "membership": {"unfenced": True}}, True),  # after a clean leave
    ],
)
def test_only_a_confirmed_stop_counts(
    tmp_path: Path, *, resource: str, copy: dict[str, object], peer: dict[str, object], expected: bool
) -> None:
    root = ResourceNode(
        key="data", type="ocf.linbit.drbd", name="data", parameters=(("drbd_resource", "r0"),)
    )
    TreeStore(tmp_path / RUNNING_TREES, "boot").save_tree("copy:disk@a", root)
    (tmp_path / RUNNING_TREES / "corrupt.json").write_text("{")
    members = convert({"services": [to_builtins(structs.replace(STOPPED, **copy))]}, Members)
    assert is_peer_copy_stopped(resource, convert(PEER | peer, Peer), members, tmp_path) is expected
