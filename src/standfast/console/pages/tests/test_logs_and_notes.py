"""The logs of services, their descriptions, and the reason for a standby."""

import pytest
from lxml import html
from msgspec import json
from msgspec.structs import replace

from standfast.console.pages.tests.example_clusters import NOW_MS, cluster, node, service
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import EVERYTHING, Grants
from standfast.wire.control.service_logs import LogsOutput, NodeLogs, ResourceLog
from standfast.wire.management.ricci import Right
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

ONE = "/clusters/votus"
WEB = f"{ONE}/services/service%3Aweb"
MARKUP = "<b>shop</b> & co"


def visit(directory, protocol=PROTOCOL_VERSION_MIN, grants=EVERYTHING):
    picture = cluster(
        "votus", (node("vapp1", 1), node("vapp2", 2)), (service("service:web", "started", "vapp1"),)
    )
    first, second = picture.status.nodes
    nodes = (first, replace(second, standby_reason=MARKUP))
    status = replace(picture.status, protocol=protocol, descriptions={"service:web": MARKUP}, nodes=nodes)
    return Visitor(directory, (replace(picture, status=status),), NOW_MS, grants)


def read_text(visitor, url):
    return html.fromstring(visitor.get(url)[1]).text_content()


def test_logs_are_text_and_a_silent_node_is_named(tmp_path):
    visitor, log = visit(tmp_path), ResourceLog("process:web", "/var/log/web.log", ("first", MARKUP))
    output = LogsOutput(
        "service:web", (NodeLogs(node="vapp1", logs=(log,)), NodeLogs(node="vapp2", error="no answer"))
    )
    visitor.commands.outputs = {
        "standfast service logs service:web --lines=200": json.encode(output).decode()
    }
    assert f'"{WEB}/logs"' in visitor.get(WEB)[1]
    text = read_text(visitor, f"{WEB}/logs?lines=200")
    assert all(part in text for part in ("process web on vapp1", f"first\n{MARKUP}", "vapp2: no answer"))
    assert visitor.get(f"{WEB}/logs?lines=-1")[0] == 400


def test_viewer_cannot_read_logs(tmp_path):
    viewer = visit(tmp_path, grants=Grants(clusters={"votus": frozenset({Right.VIEW})}))
    assert ("/logs" in viewer.get(WEB)[1], viewer.get(f"{WEB}/logs")[0]) == (False, 403)


@pytest.mark.parametrize("url", [WEB, f"{ONE}/services", f"{ONE}/nodes"])
def test_description_and_reason_are_text(tmp_path, url):
    assert MARKUP in read_text(visit(tmp_path), url)


@pytest.mark.parametrize("protocol", [0, PROTOCOL_VERSION_MIN])
def test_logs_are_offered_only_by_a_node_with_a_state(tmp_path, protocol):
    visitor = visit(tmp_path, protocol)
    assert ("/logs" in visitor.get(WEB)[1]) == (protocol == PROTOCOL_VERSION_MIN)


def test_standby_dialog_passes_the_reason(tmp_path):
    assert "'--reason=new disk'" in read_text(visit(tmp_path), f"{ONE}/do/drain?name=vapp1&reason=new+disk")
