"""The REST API refuses harmful requests with exact statuses, and administrators manage everybody's tokens."""

import asyncio
import json
from pathlib import Path

import pytest

from standfast.console.accounts.account import Account
from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import Grants

VIEWER = {"clusters": {"votus": ["view"]}}


@pytest.fixture
def admin(tmp_path: Path) -> Visitor:
    visitor = Visitor(tmp_path, ALL, NOW_MS)
    visitor.console.accounts.put("kim", Account(name="kim", grants=Grants(add=True)))
    return visitor


@pytest.mark.parametrize(
    ("path", "fields", "status", "text"),
    [
        ("/api/tokens", {"name": "a", "grants": {"clusters": {"vots": ["view"]}}}, 400, "vots"),
        ("/api/users/kim/grants", {"clusters": {"vots": ["view"]}}, 400, "vots"),
        ("/api/users", {"name": "a", "is_system_user": True, "grants": {"clusters": {"vots": ["view"]}}}, 400, "vots"),
        ("/api/clusters/votus/run", {"arguments": []}, 400, "arguments"),
        ("/api/users/nobody/tokens/1/remove", {}, 404, "user-unknown"),
        ("/api/me", {}, 405, "request-unfit"),
    ],
)  # fmt: skip
def test_bad_request_changes_nothing(
    admin: Visitor, path: str, fields: dict[str, object], status: int, text: str
) -> None:
    assert admin.call("/api/tokens", name="ci", grants=VIEWER)[0] == 200
    before = admin.get("/api/users"), admin.get("/api/tokens")
    answer = admin.call(path, **fields)
    assert (answer[0], text in answer[1]) == (status, True)
    assert (admin.get("/api/users"), admin.get("/api/tokens")) == before


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
def test_wrong_method_is_not_an_unknown_path(admin: Visitor, method: str) -> None:
    assert asyncio.run(admin.request(method, "/api/clusters/votus/run"))[0] == 405


def test_missing_body_does_not_remove_permissions(admin: Visitor) -> None:
    assert asyncio.run(admin.request("POST", "/api/users/kim/grants"))[0] == 400
    assert admin.console.users.get("kim").grants.add


def test_unknown_cluster_has_no_audit_log(admin: Visitor) -> None:
    assert [admin.get(f"/api/clusters/{name}/audit")[0] for name in ("votus", "vots")] == [200, 404]


def test_webhook_that_is_added_twice_exists_once(admin: Visitor) -> None:
    first, second = (admin.call("/api/hooks", url="https://127.0.0.1:9/hook") for _ in range(2))
    assert (first[0], first == second, len(admin.console.hooks.all())) == (200, True, 1)


def test_conflict_has_only_fields_of_the_schema(admin: Visitor) -> None:
    status, text = admin.call("/api/clusters/votus/config/plan", version=1, text="<cluster/>")
    schemas = json.loads(admin.get("/api/openapi.json")[1])["components"]["schemas"]
    assert (status, json.loads(text).keys()) == (409, schemas["Refusal"]["properties"].keys())


@pytest.mark.parametrize("prefix", ["/api", ""], ids=["api", "form"])
def test_administrator_revokes_the_token_of_another_user(admin: Visitor, prefix: str) -> None:
    secret, token = admin.console.tokens.create("kim", "backup", 30, None)
    listing = admin.get("/api/users/kim/tokens" if prefix else "/users/kim")[1]
    assert (token.id in listing, "backup" in listing, secret in listing) == (True, True, False)
    assert admin.call(f"{prefix}/users/kim/tokens/{token.id}/remove")[0] == (200 if prefix else 303)
    assert admin.console.tokens.find(secret) is None
    assert "revoke the token backup of kim" in admin.get("/api/audit")[1]


def test_token_is_rotated_under_its_name(admin: Visitor) -> None:
    old, new = (json.loads(admin.call("/api/tokens", name="ci")[1]) for _ in range(2))
    assert admin.call(f"/api/tokens/{old['token']['id']}/remove")[0] == 200
    assert [bool(admin.console.tokens.find(one["secret"])) for one in (old, new)] == [False, True]


def test_reloaded_form_creates_no_second_token(admin: Visitor) -> None:
    statuses = [admin.send("/account/tokens", name="ci", days="1", unlimited="on")[0] for _ in range(2)]
    assert (statuses, len(json.loads(admin.get("/api/tokens")[1]))) == ([200, 409], 1)


@pytest.mark.parametrize("grants", [{}, {"clusters": {"votus": []}}])
def test_token_without_permissions_is_accepted_as_limited(admin: Visitor, grants: dict[str, object]) -> None:
    token = admin.console.tokens.find(
        json.loads(admin.call("/api/tokens", name="a", grants=grants)[1])["secret"]
    )
    assert token is not None
    assert token.is_limited
