"""Editing a cluster.conf without a cluster."""

from base64 import b64encode
from pathlib import Path

import pytest
from lxml import html

from standfast.conf.example import EXAMPLE
from standfast.conf.load import load
from standfast.console.accounts.account import Account
from standfast.console.pages.tests.example_clusters import NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import EVERYTHING
from standfast.console.serving import ROUTES

WITH_PASSWORD = EXAMPLE.replace('passwd_file="/etc/cluster/bmc"', 'passwd="hush"')
PAGES = [route.path for route in ROUTES if route.method == "GET" and route.path.startswith("/offline")]


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, (), NOW_MS)


def upload(visitor: Visitor, data: bytes, **fields: str) -> tuple[int, str]:
    return visitor.send("/offline/open", data=b64encode(data).decode(), **fields)


def test_created_file_is_edited_with_forms_and_downloaded(visitor: Visitor) -> None:
    assert visitor.send("/offline/create", name="shop", nodes="one\r\ntwo\r\n")[0] == 303
    visitor.send("/offline/compose/part", kind="service", **{"a:name": "web"})
    address = {"in": "rm:/service:web", "kind": "ip", "a:address": "10.1.4.9"}
    assert visitor.send("/offline/compose/part", **address)[0] == 303
    assert "cannot be fenced" in visitor.get("/offline/configuration/plan")[1]
    text = visitor.send("/offline/download")[1]
    assert load("cluster.conf", text.encode()).cluster.config_version == 1
    assert '<ip address="10.1.4.9"/>' in text
    assert 'two_node="1"' in text


@pytest.mark.parametrize(
    "text", [WITH_PASSWORD, "\ufeff" + WITH_PASSWORD.replace("\n", "\r\n")], ids=["LF", "CRLF"]
)
def test_download_differs_only_in_the_edit_and_the_version(visitor: Visitor, text: str) -> None:
    upload(visitor, text.encode())
    assert visitor.send("/offline/download")[1] == text
    shown = html.fromstring(visitor.get("/offline/configuration/text")[1]).findtext(".//textarea")
    visitor.send("/offline/configuration/text", text=shown.removeprefix("\n").replace(".151/", ".152/"))
    expected = text.replace(".151/", ".152/").replace('config_version="1"', 'config_version="2"')
    assert visitor.send("/offline/download")[1] == expected


@pytest.mark.parametrize(
    "text",
    [WITH_PASSWORD, "<cluster/>", '<cluster config_version="x"><rm><service/></rm></cluster>'],
    ids=["valid", "empty", "invalid"],
)
def test_pages_work_with_any_file_and_hide_passwords(visitor: Visitor, text: str) -> None:
    visitor.send("/offline/open", text=text)
    for path in PAGES:
        status, page = visitor.get(path)
        assert status < 500, path
        assert "hush" not in page, path
        assert 'href="/clusters/' not in page, path


def test_validation_knows_the_built_in_agents(visitor: Visitor) -> None:
    scripts = "".join(
        f'<service name="{name}"><script name="{name}" file="/same"/></service>' for name in "ab"
    )
    visitor.send("/offline/open", text=EXAMPLE.replace("</rm>", f"{scripts}</rm>"))
    assert "[I100]" in visitor.get("/offline/configuration/plan")[1]


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "file is empty"),
        (EXAMPLE.encode("utf-16"), "save it as UTF-8"),
        (b"<cluster name='caf\xe9'/>", "not UTF-8"),
        (b"<cluster>\n<rm>", "cluster.conf:2"),
        (b"<cib/>", "choose a cluster.conf"),
    ],
    ids=["empty", "UTF-16", "Latin-1", "truncated", "other XML"],
)
def test_unusable_file_is_refused_and_the_open_one_is_kept(
    visitor: Visitor, data: bytes, message: str
) -> None:
    upload(visitor, EXAMPLE.encode())
    status, page = upload(visitor, data)
    assert (status, message in page) == (400, True)
    assert visitor.send("/offline/download")[1] == EXAMPLE


@pytest.mark.parametrize(
    "nodes", ["", "one one", "a\x01b", " ".join(f"n{at}" for at in range(5000))], ids=len
)
def test_invalid_nodes_are_refused(visitor: Visitor, nodes: str) -> None:
    assert visitor.send("/offline/create", name="shop", nodes=nodes)[0] == 400


def test_changed_file_is_replaced_only_after_confirmation(visitor: Visitor) -> None:
    upload(visitor, EXAMPLE.encode())
    visitor.send("/offline/compose/remove", at="rm:/service:web")
    assert upload(visitor, EXAMPLE.encode())[0] == 409
    assert upload(visitor, EXAMPLE.encode(), replace="yes")[0] == 303


def test_file_is_private_and_can_be_closed(visitor: Visitor) -> None:
    upload(visitor, EXAMPLE.encode())
    visitor.console.accounts.put("kim", Account(name="kim", grants=EVERYTHING))
    visitor.sign_in("kim")
    assert visitor.send("/offline/download")[0] == 404
    visitor.sign_in("jo")
    assert visitor.send("/offline/configuration/discard") == (303, "/offline")
    assert visitor.send("/offline/download")[0] == 404


def test_agent_that_is_named_by_a_path_is_not_run_on_the_consoles_host(
    visitor: Visitor, tmp_path: Path
) -> None:
    agent = tmp_path / "fence_own"
    agent.write_text(f"#!/bin/sh\ntouch {tmp_path}/ran\n")
    agent.chmod(0o755)
    upload(visitor, EXAMPLE.replace("fence_ipmilan", str(agent)).encode())
    assert "is not the name of an agent" in visitor.get("/offline/compose/fence-setup?device=bmc1")[1]
    assert not (tmp_path / "ran").exists()


def test_template_with_an_optional_endpoint_opens_without_a_cluster(visitor: Visitor) -> None:
    upload(visitor, EXAMPLE.encode())
    status, page = visitor.get("/offline/compose/new?form=process")
    assert (status, 'name="a:command"' in page) == (200, True)
