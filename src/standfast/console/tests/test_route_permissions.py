"""Checks every route in the route table against every role and token scope. New routes are covered automatically."""

import asyncio
import re
from collections.abc import Iterable
from pathlib import Path

import pytest
from msgspec import Struct
from msgspec.structs import replace
from starlette.responses import Response

from standfast.console.pages.tests.example_clusters import ALL, NOW_MS
from standfast.console.pages.tests.visitor import Visitor
from standfast.console.permissions import ROLES, AccessRequirement, Grants, add_implied_rights
from standfast.console.serving import ROUTES
from standfast.console.web.endpoint import Endpoint
from standfast.console.web.request_context import RequestContext
from standfast.wire.management.ricci import Right


class Scope(Struct):
    """Permissions, and the requirements that they must satisfy on the cluster votus."""

    grants: Grants
    satisfies: set[str]


def grant(rights: Iterable[Right], cluster: str = "votus") -> Grants:
    return add_implied_rights(Grants(clusters={cluster: frozenset(rights)}))


CLUSTER_RIGHTS = {"view", "service_cmd", "node_cmd", "config", "membership", "remove"}
SCOPES = {
    "none": Scope(Grants(), set()),
    "viewer": Scope(grant(ROLES["viewer"].rights), {"view"}),
    "operator": Scope(grant(ROLES["operator"].rights), {"view", "service_cmd", "node_cmd"}),
    "manager": Scope(grant(ROLES["manager"].rights), CLUSTER_RIGHTS),
    "manager of another cluster": Scope(grant(Right, "billing"), set()),
    "add": Scope(Grants(add=True), {"add"}),
    "administrator": Scope(Grants(administrator=True), {*CLUSTER_RIGHTS, "add", "administrator"}),
    **{f"only {right}": Scope(grant([right]), {"view", right}) for right in Right if right != "view"},
}
CLIENTS = [  # the account's permissions, and those of its token
    *((account, token) for account in SCOPES for token in ("no token", "unlimited")),
    *(("administrator", token) for token in SCOPES),
    *((account, "administrator") for account in ("none", "viewer")),
    ("viewer", "manager"),
    ("operator", "only config"),
]

VIEWER_POSTS = {  # POST routes that a read-only token reaches, and why that is safe
    "/login": "needs credentials",
    "/logout": "ends only the client's own session",
    "/clusters/{cluster}/do/{action}": "the command determines the permission",
    "/clusters/{cluster}/several": "the commands determine the permission",
    "/tasks/{task}/cancel": "the task's commands determine the permission",
    "/api/tasks/{task}/cancel": "the task's commands determine the permission",
    "/api/clusters/{cluster}/run": "the command determines the permission",
}


def create_probe(route: Endpoint) -> Endpoint:
    """Return the route with a handler that names it, so that a permitted request has no effect."""

    async def answer(_: RequestContext) -> Response:
        return Response(route.path)

    return replace(route, answer=answer)


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Visitor:
    return Visitor(tmp_path_factory.mktemp("routes"), ALL, NOW_MS, routes=[*map(create_probe, ROUTES)])


def fill_path(route: Endpoint) -> str:
    return re.sub(r"{(\w+)[^}]*}", lambda name: "votus" if name[1] == "cluster" else "x", route.path)


def request_all(client: Visitor, routes: Iterable[Endpoint] = ROUTES) -> dict[tuple[str, str], int]:
    """Return the status of each route. A permitted request must reach that route, not one that shadows it."""

    async def request(route: Endpoint) -> int:
        status, text = await client.request(route.method, fill_path(route))
        assert status != 200 or text == route.path
        assert status != 303 or text.startswith("/login?")
        return status

    async def run() -> dict[tuple[str, str], int]:
        return {(route.method, route.path): await request(route) for route in routes}

    return asyncio.run(run())


def sign_in(client: Visitor, account: str, token: str) -> set[str]:
    """Authenticate the client, and return the requirements that it must satisfy."""
    console, satisfied = client.console, {"nothing", "account"}
    console.accounts.put("jo", replace(console.users.get("jo"), grants=SCOPES[account].grants))
    client.sign_in("jo")
    if token != "no token":
        secret, _ = console.tokens.create("jo", "test", 1, SCOPES[token].grants if token in SCOPES else None)
        client.headers = {"authorization": f"Bearer {secret}"}
    if token in {"no token", "unlimited", "administrator"}:
        return satisfied | {"credentials"} | SCOPES[account].satisfies
    return satisfied | (SCOPES[account].satisfies & SCOPES[token].satisfies)


@pytest.mark.parametrize(("account", "token"), CLIENTS)
def test_client_reaches_exactly_the_routes_that_it_may(client: Visitor, account: str, token: str) -> None:
    satisfied = sign_in(client, account, token)
    assert request_all(client) == {
        (one.method, one.path): 200 if one.need in satisfied else 403 for one in ROUTES
    }


@pytest.mark.parametrize("headers", [{}, {"authorization": "Bearer standfast_unknown"}], ids=str)
def test_anonymous_client_reaches_only_the_login(client: Visitor, headers: dict[str, str]) -> None:
    client.headers = headers
    assert {path for (_, path), status in request_all(client).items() if status not in {303, 401}} == {
        "/login"
    }


def test_every_post_of_a_session_needs_the_csrf_token(client: Visitor) -> None:
    sign_in(client, "administrator", "no token")
    del client.headers["x-forgery-token"]
    assert set(request_all(client, [one for one in ROUTES if one.method == "POST"]).values()) == {403}


def test_every_role_is_checked() -> None:
    assert ROLES.keys() <= SCOPES.keys()


def test_routes_of_a_cluster_require_a_permission_on_it() -> None:
    checked = [one for one in ROUTES if one.need is not AccessRequirement.ADMINISTRATOR]
    assert [one.path for one in checked if ("{cluster}" in one.path) != isinstance(one.need, Right)] == []


def test_post_routes_that_are_open_to_viewers_have_a_reason() -> None:
    open_to_viewers = {"nothing", "account", "view"}
    assert {one.path for one in ROUTES if one.method == "POST" and one.need in open_to_viewers} == set(
        VIEWER_POSTS
    )


def test_read_only_token_changes_nothing_through_the_real_handlers(tmp_path: Path) -> None:
    client = Visitor(tmp_path, ALL, NOW_MS)
    sign_in(client, "administrator", "viewer")
    client.get("/api/me")  # stores the token's time of use
    before = client.database.rows("SELECT * FROM records")
    for route in ROUTES:
        if route.method == "POST" and route.path != "/logout":
            assert client.send(fill_path(route))[0] < 500, route.path
    assert client.call("/api/clusters/votus/run", arguments=["clusvcadm", "-d", "web"])[0] == 403
    assert client.send("/clusters/votus/do/drain", name="vapp1")[0] == 403
    assert client.send("/clusters/votus/several", do="drain", **{"on:vapp1": "yes"})[0] == 403
    assert client.database.rows("SELECT * FROM records") == before
