"""Signing in, two-factor authentication, roles, the audit log and the REST API reference."""

import asyncio
import hmac
import json
from base64 import b32decode
from pathlib import Path

import pytest
from lxml import html

from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import ROLES, Grants
from standfast.console.serving import ROUTES

PASSWORD = "correct horse"


@pytest.fixture
def visitor(tmp_path: Path) -> Visitor:
    return Visitor(tmp_path, ALL, NOW_MS, url="https://console")


def read_form(page: str, action: str) -> dict[str, str]:
    (form,) = html.fromstring(page).xpath("//form[@action=$action]", action=action)
    return dict(form.form_values())


def list_audit(visitor: Visitor) -> list[tuple[str, str, str]]:
    return [(line.account, line.action, line.outcome) for line in visitor.console.audit.list_entries()]


def compute_code(secret: str, at_ms: int) -> str:
    """Compute a code as RFC 6238 specifies, independently of the console's library."""
    digest = hmac.digest(b32decode(secret), (at_ms // 30_000).to_bytes(8), "sha1")
    return f"{(int.from_bytes(digest[digest[-1] & 15 :][:4]) & 0x7FFFFFFF) % 10**6:06}"


@pytest.fixture
def secret(visitor: Visitor) -> str:
    """The TOTP secret of jo, who has enrolled and signed out."""
    assert visitor.send("/account/password", new=PASSWORD)[0] == 303
    found = read_form(visitor.get("/account/totp")[1], "/account/totp")["secret"]
    assert (
        visitor.send("/account/totp", secret=found, totp=compute_code(found, NOW_MS), password=PASSWORD)[0]
        == 303
    )
    visitor.headers = {}
    return found


def enter_password(visitor: Visitor) -> dict[str, str]:
    """Return the hidden fields of the form that asks for the code."""
    visitor.headers = {}
    status, page = visitor.send("/login", user="jo", password=PASSWORD, next="/tasks")
    assert (status, visitor.get("/api/me")[0]) == (200, 401)
    return read_form(page, "/login")


def test_first_sign_in_sets_a_password_and_a_mistake_keeps_the_url_valid(visitor: Visitor) -> None:
    visitor.headers, code = {}, visitor.console.sessions.issue_login_code()
    assert "Choose a password" in visitor.get(f"/login?code={code}")[1]
    for new, repeat, error in (("short", "short", "at least 10"), (PASSWORD, "other", "differ")):
        status, page = visitor.send("/login", code=code, new=new, repeat=repeat)
        assert (status, error in page, read_form(page, "/login")["code"]) == (400, True, code)
    assert visitor.send("/login", code=code, new=PASSWORD, repeat=PASSWORD) == (303, "/")
    visitor.headers, code = {}, visitor.console.sessions.issue_login_code()
    assert "Choose a password" not in visitor.get(f"/login?code={code}")[1]
    assert visitor.send("/login", code=code, new="another password", repeat="another password")[0] == 303
    visitor.headers = {}
    assert visitor.send("/login", user="admin", password=PASSWORD) == (303, "/")
    assert list_audit(visitor)[0] == ("admin", "sign in as admin", "")


def test_wrong_password_shows_the_error_above_the_form(visitor: Visitor) -> None:
    visitor.headers = {}
    status, page = visitor.send("/login", user='j"o', password="mistyped", next="/tasks")
    assert (status, read_form(page, "/login")) == (401, {"user": 'j"o', "next": "/tasks"})
    assert "Incorrect user name or password" in page
    assert list_audit(visitor) == [("", 'sign in as j"o', "wrong-password")]


def test_enrolment_needs_the_password_and_a_valid_code(visitor: Visitor) -> None:
    visitor.send("/account/password", new=PASSWORD)
    found = read_form(visitor.get("/account/totp")[1], "/account/totp")["secret"]
    right = {"secret": found, "totp": compute_code(found, NOW_MS), "password": PASSWORD}
    for wrong in ({"password": "mistyped"}, {"totp": "１２３４５６"}, {"secret": "!"}):
        assert visitor.send("/account/totp", **{**right, **wrong})[0] in {400, 401}
    assert not visitor.console.two_factor.is_enabled("jo")


def test_code_is_required_and_works_once(visitor: Visitor, secret: str) -> None:
    form = enter_password(visitor)
    for at_ms in (NOW_MS, NOW_MS - 30_000, NOW_MS + 60_000):  # used for the enrolment; older; too far ahead
        assert visitor.send("/login", **form, totp=compute_code(secret, at_ms))[0] == 401
    code = compute_code(secret, NOW_MS + 30_000)
    assert visitor.send("/login", **form, totp=f"{code[:3]} {code[3:]}") == (303, "/tasks")
    assert visitor.get("/api/me")[0] == 200
    assert visitor.send("/login", **enter_password(visitor), totp=code)[0] == 401
    visitor.now_ms += 60_000
    assert (
        visitor.send("/login", **form, totp=compute_code(secret, visitor.now_ms))[0] == 401
    )  # a finished login


def test_signing_in_clears_only_the_failures_on_that_account(visitor: Visitor) -> None:
    for name in ("first", "second"):
        assert visitor.call("/api/users", name=name, password=PASSWORD)[0] == 200

    def sign_in(name: str, password: str) -> int:
        visitor.headers = {}
        return visitor.send("/login", user=name, password=password)[0]

    assert [sign_in("first", "wrong") for _ in range(4)] == [401] * 4
    assert sign_in("second", PASSWORD) == 303
    assert [sign_in("first", "wrong") for _ in range(2)] == [401, 429]
    assert sign_in("second", PASSWORD) == 303
    assert sign_in("first", PASSWORD) == 429
    visitor.now_ms += 1000
    assert sign_in("first", PASSWORD) == 303
    assert [sign_in("first", "wrong") for _ in range(2)] == [401, 401]
    assert [sign_in(f"guess{number}", "wrong") for number in range(4)] == [401, 401, 401, 429]


def test_wrong_codes_are_throttled_although_the_password_is_right(visitor: Visitor, secret: str) -> None:
    form = enter_password(visitor)
    assert [visitor.send("/login", **form, totp="")[0] for _ in range(6)] == [401] * 5 + [429]
    form, code = enter_password(visitor), compute_code(secret, NOW_MS + 30_000)
    assert visitor.send("/login", **form, totp=code)[0] == 429
    visitor.now_ms += 30_000
    assert visitor.send("/login", **form, totp=code)[0] == 303


def test_pending_login_expires_and_ends_with_a_password_change(visitor: Visitor, secret: str) -> None:
    form = enter_password(visitor)
    visitor.now_ms += 5 * 60_000
    status, page = visitor.send("/login", **form, totp=compute_code(secret, visitor.now_ms))
    assert (status, 'name="password"' in page) == (401, True)
    form = enter_password(visitor)
    visitor.console.users.set_password("jo", "")
    assert visitor.send("/login", **form, totp=compute_code(secret, visitor.now_ms))[0] == 401


@pytest.mark.usefixtures("secret")
@pytest.mark.parametrize(
    "path", ["/users/jo/totp/reset", "/api/users/jo/totp/reset", "/account/totp/disable"]
)
def test_password_alone_signs_in_after_a_reset(visitor: Visitor, path: str) -> None:
    visitor.sign_in("jo")
    assert visitor.send("/account/totp/disable", password="mistyped")[0] == 401
    assert json.loads(visitor.get("/api/users")[1])[0]["has_totp"]
    assert (visitor.call(path) if "/api/" in path else visitor.send(path, password=PASSWORD))[0] < 400
    visitor.headers = {}
    assert visitor.send("/login", user="jo", password=PASSWORD)[0] == 303


def test_roles_set_permissions_and_the_audit_log_names_them(visitor: Visitor) -> None:
    visitor.send("/users", name="kim", password=PASSWORD, role="operator")
    assert visitor.console.users.get("kim").grants == Grants(
        clusters={one.id: ROLES["operator"].rights for one in ALL}
    )
    form = read_form(visitor.get("/users/kim")[1], "/users/kim/grants")
    form |= {"role billing": "none", "role harbour": "viewer", "role votus": "custom", "config votus": "on"}
    assert visitor.send("/users/kim/grants", **form)[0] == 303
    assert list_audit(visitor)[0][1].startswith(
        "change the permissions of kim: harbour: view; votus: config, node_cmd, service_cmd, view (before: billing: "
    )


def test_refused_request_is_audited_by_its_purpose(visitor: Visitor) -> None:
    visitor.console.users.add("kim", "", Grants(), is_system_user=False)
    visitor.sign_in("kim")
    visitor.send("/users/jo/remove")
    visitor.call("/api/users/jo/grants")
    assert list_audit(visitor) == [
        ("kim", "replace a user's permissions (jo)", "forbidden"),
        ("kim", "remove a user (jo)", "forbidden"),
    ]


def test_oversized_requests_get_a_json_error_and_start_no_task(visitor: Visitor) -> None:
    run = "/api/clusters/votus/run"
    answers = (
        visitor.call(run, arguments=["clustat", "x" * 1_000_000]),
        asyncio.run(visitor.request("POST", run, b" " * 9_000_000)),  # without Content-Length
    )
    assert [(status, json.loads(text)["code"]) for status, text in answers] == [(413, "too-large")] * 2
    assert visitor.console.tasks.all() == ()


def test_api_description_and_reference_page_cover_every_operation(visitor: Visitor) -> None:
    paths = json.loads(visitor.get("/api/openapi.json")[1])["paths"]
    ids = {operation["operationId"] for methods in paths.values() for operation in methods.values()}
    assert len(ids) == sum(route.path.startswith("/api/") for route in ROUTES)
    assert [one["name"] for one in paths["/api/tasks/{task}/events"]["get"]["parameters"]] == [
        "task",
        "since",
    ]
    assert [one["name"] for one in paths["/api/audit"]["get"]["parameters"]] == ["before"]
    page = html.fromstring(visitor.get("/rest-api")[1])
    assert set(page.xpath("//main//details/@id")) == ids
    assert {link[1:] for link in page.xpath("//a/@href") if link[0] == "#"} <= set(page.xpath("//@id"))


def test_page_of_a_user_lists_a_token_that_has_been_used(tmp_path: Path) -> None:
    client = Visitor(tmp_path, ALL, NOW_MS)
    secret = json.loads(client.call("/api/tokens", name="backup")[1])["secret"]
    client.headers = {"authorization": f"Bearer {secret}"}
    client.get("/api/me")
    client.sign_in("jo")
    status, page = client.get("/users/jo")
    assert (status, "used just now" in page) == (200, True)
