"""Each role alone: every address of the console is called, and exactly those answer that the role may use."""

import re
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest
from lxml import html
from msgspec import to_builtins
from tests.console.browser import Browser, running_console, signed_in
from tests.console.stand_ins import StandIn, stand_ins, status_of

from standfast.console.api.endpoints import API
from standfast.console.pages.routes import ENDPOINTS as PAGES
from standfast.console.permissions import Grants, compute_effective_rights
from standfast.console.web.endpoint import Endpoint
from standfast.wire.management.ricci import Right

pytestmark = pytest.mark.lab

PASSWORD = "correct horse"
ROLES = {
    "nothing": Grants(),
    "add": Grants(add=True),
    **{right.value: Grants(clusters={"votus": compute_effective_rights([right])}) for right in Right},
}
LAST = ("/logout", "/forget")  # after these, the rest would have another answer
COMMANDS = {
    Right.VIEW: ("clustat",),
    Right.CONFIG: ("standfast", "config", "rollback", "--yes", "1"),
    Right.NODE_CMD: ("standfast", "node", "standby", "vapp1"),
    Right.SERVICE_CMD: ("clusvcadm", "-R", "web"),
}


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("console") / "data"


@pytest.fixture(scope="module")
def admin(data: Path) -> Iterator[Browser]:
    with running_console(data) as lines:
        yield signed_in(data, lines)


@pytest.fixture(scope="module")
def node(admin: Browser, data: Path) -> Iterator[StandIn]:
    with stand_ins(data.parent, data / "client.pem") as nodes:
        yield nodes.add("vapp1", status_of("votus", ("vapp1",), "vapp1"))


@pytest.fixture(params=sorted(ROLES))
def role(request: pytest.FixtureRequest, admin: Browser, node: StandIn) -> str:
    """A user with one role, and a cluster for it."""
    if admin.get("/api/clusters/votus").status == 404:
        assert admin.call("/api/clusters", address=f"127.0.0.1:{node.port}", code="K7QF29XM").json == {
            "id": "votus"
        }
    name = str(request.param)
    grants = to_builtins(ROLES[name])
    if admin.call("/api/users", name=name, password=PASSWORD, grants=grants).status == 409:
        assert admin.call(f"/api/users/{name}/grants", **grants).status == 200
    return name


def log_in(admin: Browser, data: Path, name: str) -> Browser:
    browser = Browser(admin.address.geturl(), data / "server.pem")
    assert browser.send("/login", user=name, password=PASSWORD).status == 303
    browser.forgery_token = browser.get("/api/me").json["forgery_token"]
    return browser


def address(endpoint: Endpoint, task: str) -> str:
    values = {"cluster": "votus", "task": task}
    return re.sub(r"{(\w+)(?::\w+)?}", lambda found: values.get(found[1], "nobody"), endpoint.path)


def test_role_reaches_exactly_what_it_may(role: str, admin: Browser, data: Path) -> None:
    task = admin.call("/api/clusters/votus/run", arguments=["clustat"]).json["id"]
    browser = log_in(admin, data, role)
    endpoints = sorted(
        (*PAGES, *API), key=lambda one: (one.path.endswith(LAST), one.path.endswith("/logout"))
    )
    allowed = {(one.method, one.path): ROLES[role].allow(one.need, "votus") for one in endpoints}
    for path in ("/api/clusters/{cluster}/end", "/clusters/{cluster}/end"):
        allowed["POST", path] = False  # it takes two rights
    answers = {(one.method, one.path): browser.status(one.method, address(one, task)) for one in endpoints}
    forbidden = {one for one, status in answers.items() if status == 403}
    assert forbidden == {one for one, is_allowed in allowed.items() if not is_allowed}
    need_password = ("/login", "/account/totp", "/account/totp/disable")
    assert {one: status for one, status in answers.items() if status in {401, 500}} == {
        ("POST", path): 401 for path in need_password
    }


def test_role_runs_exactly_its_commands(role: str, admin: Browser, data: Path) -> None:
    browser = log_in(admin, data, role)
    ran = {
        right
        for right, command in COMMANDS.items()
        if browser.call("/api/clusters/votus/run", arguments=command).status == 200
    }
    assert ran == ROLES[role].get_cluster_rights("votus") & COMMANDS.keys()


def test_only_a_role_that_may_configure_defines_an_endpoint(role: str, admin: Browser, data: Path) -> None:
    command = ("standfast", "resource", "add", "web", "endpoint", "name=front", "command=/bin/true")
    answer = log_in(admin, data, role).call("/api/clusters/votus/run", arguments=command)
    assert answer.status == (200 if Right.CONFIG in ROLES[role].get_cluster_rights("votus") else 403)


def create_token(admin: Browser, grants: Grants | None) -> Browser:
    """Return a client that authenticates with a new token of the administrator."""
    client = admin.another()
    client.bearer = admin.call("/api/tokens", name=uuid4().hex, grants=to_builtins(grants)).json["secret"]
    return client


def with_role(*names: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("role", names, indirect=True)


@with_role(*sorted(ROLES.keys() - {"nothing"}))  # a token needs a permission
def test_limited_token_cannot_manage_credentials(role: str, admin: Browser) -> None:
    client = create_token(admin, ROLES[role])
    other = admin.get("/api/tokens").json[0]["id"]
    answers = (
        client.call("/api/password", new=PASSWORD),
        client.send("/account/password", new=PASSWORD),
        client.call("/api/users/admin/password", new=PASSWORD),
        client.call(f"/api/tokens/{other}/remove"),
        client.send(f"/account/tokens/{other}/remove"),
        client.get("/api/tokens"),
        client.get("/account"),
    )
    assert {answer.status for answer in answers} == {403}


def test_unlimited_token_lists_tokens_but_creates_none(admin: Browser) -> None:
    client = create_token(admin, None)
    assert (client.get("/api/tokens").status, client.call("/api/tokens", name="x").status) == (200, 403)


@with_role("view")
def test_token_loses_a_removed_cluster_and_keeps_only_its_own_tasks(
    role: str, admin: Browser, node: StandIn
) -> None:
    client = create_token(admin, ROLES[role])
    own, foreign = (
        one.call("/api/clusters/votus/run", arguments=["clustat"]).json["id"] for one in (client, admin)
    )
    admin.call("/api/clusters/votus/forget")
    assert admin.call("/api/clusters", address=f"127.0.0.1:{node.port}", code="K7QF29XM").json == {
        "id": "votus"
    }
    assert client.get("/api/clusters/votus").status == 403
    assert [task["id"] for task in client.get("/api/tasks").json] == [own]
    assert client.get(f"/api/tasks/{foreign}/output").status == 404


@with_role("add")
def test_adding_a_known_cluster_grants_nothing(role: str, admin: Browser, data: Path, node: StandIn) -> None:
    fields = {"address": f"127.0.0.1:{node.port}", "code": "K7QF29XM"}
    user = log_in(admin, data, role)
    assert user.send("/clusters/add", **fields).status == 403
    assert create_token(admin, ROLES[role]).call("/api/clusters", **fields).status == 403
    assert user.get("/api/clusters").json == []


@pytest.mark.parametrize("fields", [{"grant": {}}, {"grants": {"cluster": {}}}, {"day": 1}], ids=str)
def test_misspelt_token_field_is_refused(admin: Browser, fields: dict[str, object]) -> None:
    answer = admin.call("/api/tokens", name="misspelt", **fields)
    assert (answer.status, "unknown field" in answer.text) == (400, True)


@with_role("config")
def test_token_form_is_read_only_by_default_and_survives_a_reload(
    role: str, admin: Browser, data: Path
) -> None:
    user = log_in(admin, data, role)
    (form,) = html.fromstring(user.get("/account").text).xpath("//form[@action='/account/tokens']")
    fields = {**dict(form.form_values()), "name": "monitoring"}
    assert [user.send("/account/tokens", **fields).status for _ in range(2)] == [200, 409]
    assert user.send("/account/tokens", name="empty", days="1").status == 400
    (token,) = user.get("/api/tokens").json
    assert token["grants"] == {"administrator": False, "add": False, "clusters": {"votus": ["view"]}}
    assert "votus: Viewer" in user.get("/account").text
