"""The unfinished jobs that earlier releases stored become requests."""

import pytest
from msgspec import convert, to_builtins

from standfast.console.nodes.pairing import PairedNode, parse_address
from standfast.console.work.job import JobAction, LegacyJob, convert_legacy_job

NODES = {name: PairedNode(name=name, address=parse_address(name), fingerprint=name) for name in "abc"}
WRITE, CLEAR = "write cluster.conf and key", "remove cluster.conf and key"
ACTIVATE, REPLACE = "activate the configuration", "stop the whole cluster for the configuration"


@pytest.mark.parametrize(
    ("title", "stages", "expected"),
    [
        (
            "Create",
            {"check": "ab", WRITE: "ab", "show it here": "ab", "start": "ab"},
            (JobAction.CREATE, "", "a", False),
        ),
        ("Add", {"check": "c", ACTIVATE: "b", WRITE: "c", "start": "c"}, (JobAction.ADD, "c", "b", False)),
        ("Add", {"check": "c", REPLACE: "a", WRITE: "c", "start": "abc"}, (JobAction.ADD, "c", "a", True)),
        ("Remove the node a", {"stop": "a", ACTIVATE: "b", CLEAR: "a"}, (JobAction.REMOVE, "a", "b", False)),
        ("Remove the node x", {REPLACE: "b", "start": "ab"}, (JobAction.REMOVE, "x", "b", True)),
        (
            "Delete",
            {"stop": "ab", CLEAR: "ab", "show it here no more": "ab"},
            (JobAction.DESTROY, "", "a", False),
        ),
    ],
)
def test_stored_stages_name_their_request(
    title: str, stages: dict[str, str], expected: tuple[object, ...]
) -> None:
    steps = [
        [{"deed": deed, "node": to_builtins(NODES[name])} for name in names] for deed, names in stages.items()
    ]
    stored = {
        "task": "1",
        "account": "anna",
        "host": "",
        "name": "shop",
        "conf": "",
        "key": "",
        "stages": steps,
        "stage": 1,
    }
    job = convert_legacy_job(convert(stored, LegacyJob), title, [NODES["a"], NODES["b"]])
    assert (job.action, job.node, job.coordinator, job.stops) == expected
    assert sorted(node.name for node in job.nodes) == sorted({"a", "b", *"".join(stages.values())})
