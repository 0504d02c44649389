"""Checks the request body of every POST in the route table. New routes are covered automatically."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from standfast.console.api.endpoints import API
from standfast.console.api.openapi import build_openapi_document
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor

DOCUMENT = build_openapi_document(API, "1")
POSTS = [route.path for route in API if route.method == "POST"]


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Visitor:
    return Visitor(tmp_path_factory.mktemp("bodies"), ALL, NOW_MS)


def fill_path(path: str) -> str:
    return re.sub(r"{(\w+)}", lambda name: "votus" if name[1] == "cluster" else "x", path)


def iter_schema_names(schema: Any) -> Iterator[str]:
    """Yield the schemas that a part of the document refers to, directly or not."""
    for name in re.findall(r'"#/components/schemas/(\w+)"', json.dumps(schema)):
        yield name
        yield from iter_schema_names(DOCUMENT["components"]["schemas"][name])


@pytest.mark.parametrize("path", POSTS)
def test_every_record_of_a_request_forbids_unknown_fields(path: str) -> None:
    names = set(iter_schema_names(DOCUMENT["paths"][path]["post"]["requestBody"]))
    schemas = [DOCUMENT["components"]["schemas"][name] for name in names]
    assert {one.get("additionalProperties") for one in schemas if "enum" not in one} == {False}


@pytest.mark.parametrize("path", POSTS)
def test_unknown_field_is_refused(client: Visitor, path: str) -> None:
    field = "dryrun" if path.endswith("/run") else "dry_run"
    status, text = client.call(fill_path(path), **{field: True})
    assert (status, f"unknown field `{field}`" in text) == (400, True)


@pytest.mark.parametrize("path", POSTS)
def test_query_parameter_is_refused(client: Visitor, path: str) -> None:
    status, text = client.call(f"{fill_path(path)}?dry_run=true")
    assert (status, "no query parameters" in text) == (400, True)


def test_command_without_a_dry_run_is_refused(client: Visitor) -> None:
    status, text = client.call("/api/clusters/votus/run", arguments=["fence_node", "vapp1"], dry_run=True)
    assert (status, "has no dry run" in text, client.console.tasks.all()) == (400, True, ())
