"""The console's actions for directories: a forced takeover, and files that were set aside."""

import pytest
from msgspec.structs import replace

from standfast.console.pages.tests.example_clusters import NOW_MS, cluster, node, service
from standfast.console.pages.tests.visitor import Visitor
from standfast.wire.resource_state import ResourcePart, ResourceState

PAGE = "/clusters/shop"
COPIES = ResourceState(
    service="service:web",
    resource="directory:/srv",
    parts=(
        ResourcePart("a", "unusable", "", has_failed=True),
        ResourcePart("b", "offline", "", has_failed=True),
    ),
)
FILES = replace(COPIES, resource="set-aside:/srv", parts=(ResourcePart("a-1", "a", "2 files, 9 bytes"),))


def visit(directory, *states):
    web = replace(service("service:web", "stopped", None), resources=states)
    shop = cluster("shop", (node("a", 1), node("b", 2)), (web,))
    return Visitor(directory, (replace(shop, status=replace(shop.status, protocol=8)),), NOW_MS)


@pytest.mark.parametrize(
    ("key", "choice", "command"),
    [
        ("promote", "node=a", "standfast directory promote web a --force"),
        ("restore-files", "id=a-1", "standfast directory set-aside a-1 --restore"),
        ("drop-files", "id=a-1", "standfast directory set-aside a-1 --drop"),
    ],
)
def test_service_page_leads_to_the_command_and_its_plan(tmp_path, key, choice, command):
    visitor = visit(tmp_path, COPIES, FILES)
    visitor.commands.outputs = {"standfast directory": "the node's plan"}
    assert f"/do/{key}?" in visitor.get(f"{PAGE}/services/service:web")[1]
    text = visitor.get(f"{PAGE}/do/{key}?name=service:web&{choice}&preview=yes")[1]
    assert command in text
    assert "s plan" in text


def test_nothing_is_offered_while_a_copy_is_usable_and_no_file_is_set_aside(tmp_path):
    visitor = visit(tmp_path, replace(COPIES, parts=(ResourcePart("a", "usable", ""), COPIES.parts[1])))
    for key in ("promote", "restore-files", "drop-files"):
        assert visitor.get(f"{PAGE}/do/{key}?name=service:web")[0] == 409


def test_files_are_dropped_only_after_an_acknowledgement(tmp_path):
    status, text = visit(tmp_path, FILES).send(f"{PAGE}/do/drop-files", name="service:web", id="a-1")
    assert (status, "confirmation required" in text) == (400, True)
