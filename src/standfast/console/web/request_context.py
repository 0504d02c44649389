"""The context of one request, authenticated by browser session or API token."""

from collections.abc import Mapping
from functools import cache, partial
from pathlib import Path
from urllib.parse import unquote

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from msgspec import Struct
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from standfast.console.console import Console
from standfast.console.http_errors import ForbiddenError, NotFoundError, RequestError, TooLargeError
from standfast.console.nodes.connection import AgentAddress
from standfast.console.permissions import AccessRequirement, Grants, intersect_grants
from standfast.console.web.url_prefix import add_prefix_to_page
from standfast.console.work.commands import Requester
from standfast.console.work.task import OutputChunk, Task
from standfast.console.work.task_access import can_read_output
from standfast.decoding import UnreadableError, from_json
from standfast.wire.management.ricci import Right

_BEARER = "bearer "

BODY_BYTES_MAX = 8 * 1024 * 1024
FIELDS_MAX = 5000
STRANGER_FIELD_BYTES_MAX = 4096  # for unauthenticated requests


class Principal(Struct, frozen=True, kw_only=True):
    """A requester and their current permissions. `account` is "" if anonymous; `token` is the API token's name."""

    account: str = ""
    grants: Grants = Grants()
    forgery_token: str = ""
    token: str = ""
    token_id: str = ""
    is_limited: bool = False  # a token that may have fewer permissions than its account


ANONYMOUS = Principal()


def get_cookie_name(console: Console) -> str:
    """Return the name of the session cookie, which differs between consoles on the same host.

    Browsers accept both name prefixes only over HTTPS. The stricter "__Host-" cannot be limited to a path.
    """
    kind = "__Secure" if console.url.path else "__Host"
    return f"{kind}-standfast-{console.clusters.identity.fingerprint[:8]}"


def set_session_cookie(response: Response, console: Console, code: str) -> None:
    """Set the session cookie, or delete it if `code` is "". Applications under other paths do not receive it."""
    response.set_cookie(
        get_cookie_name(console),
        code,
        max_age=None if code else 0,
        path=console.url.path or "/",
        secure=True,
        httponly=True,
        samesite="lax",
    )


def authenticate_request(console: Console, request: Request, *, is_used: bool = True) -> Principal:
    """Authenticate a request. If `is_used` is false, the request does not count as session activity."""
    authorization = request.headers.get("authorization", "")
    if authorization.lower().startswith(_BEARER):
        token = console.tokens.find(authorization[len(_BEARER) :].strip())
        account = console.accounts.get(token.account) if token else None
        if token is None or account is None:
            return ANONYMOUS
        grants = account.grants
        if token.grants is not None:
            grants = intersect_grants(grants, token.grants, console.clusters.ids())
        return Principal(
            account=account.name,
            grants=grants,
            token=token.name,
            token_id=token.id,
            is_limited=token.is_limited,
        )
    code = request.cookies.get(get_cookie_name(console), "")
    session = console.sessions.find(code, is_used=is_used) if code else None
    account = console.accounts.get(session.account) if session else None
    if session is None or account is None:
        return ANONYMOUS
    return Principal(account=account.name, grants=account.grants, forgery_token=session.forgery_token)


class Templates:
    """The templates in one directory."""

    def __init__(self, directory: Path) -> None:
        """Load templates from the directory `directory`."""
        self._environment = Environment(
            loader=FileSystemLoader(directory),
            autoescape=True,
            undefined=StrictUndefined,
            trim_blocks=True,
            lstrip_blocks=True,
        )

    def render(self, name: str, /, **values: object) -> str:
        """Return the text of a page."""
        return self._environment.get_template(name).render(**values)


@cache
def load_templates(directory: Path) -> Templates:
    """Return the templates in a directory. A process compiles each of them once."""
    return Templates(directory)


class RequestContext:
    """The request context that is passed to an endpoint."""

    def __init__(self, request: Request, console: Console, templates: Templates) -> None:
        """Authenticate a request and create its context."""
        self.request = request
        self.path: str = request.scope["path"]  # percent-encoded, without the URL prefix
        self.path_params = {name: unquote(value) for name, value in request.path_params.items()}
        self.console = console
        self.visitor = authenticate_request(console, request)
        self.audit_action = ""  # the audit log text; defaults to the start of the handler's docstring
        self.is_audited = True  # False for a POST that only validates input
        self.audit_outcome = ""  # the error code, for a handler that renders its own error page
        self._templates = templates

    @property
    def account(self) -> str:
        """The name of the requesting account, or "" if the client is not signed in."""
        return self.visitor.account

    @property
    def grants(self) -> Grants:
        """The requesting user's permissions."""
        return self.visitor.grants

    @property
    def forgery_token(self) -> str:
        """The CSRF token that every form must submit."""
        return self.visitor.forgery_token

    @property
    def host(self) -> str:
        """The address that the request comes from."""
        return self.request.client.host if self.request.client else ""

    @property
    def cluster(self) -> str:
        """The id of the cluster that the request is about; "": none."""
        return self.path_params.get("cluster", "")

    @property
    def requester(self) -> Requester:
        """The identity under which commands run on the requested cluster."""
        return Requester(
            account=self.account,
            host=self.host,
            rights=self.grants.get_cluster_rights(self.cluster),
            token_id=self.visitor.token_id,
        )

    def has_permission(self, need: AccessRequirement | Right, cluster: str | None = None) -> bool:
        """Whether the user has the permission `need` on `cluster`, which defaults to the requested cluster."""
        if need is AccessRequirement.CREDENTIALS and self.visitor.is_limited:
            return False
        return self.grants.allow(need, self.cluster if cluster is None else cluster)

    def require_permission(self, need: AccessRequirement | Right, cluster: str | None = None) -> None:
        """Raise ForbiddenError unless the user has the permission `need`."""
        if self.has_permission(need, cluster):
            return
        if self.visitor.is_limited:
            raise ForbiddenError(
                f'the token "{self.visitor.token}" lacks the permission "{need}"; sign in, or use another token',
                code="forbidden",
            )
        text = f'"{self.account}" lacks the permission "{need}"; an administrator can grant it'
        raise ForbiddenError(text, code="forbidden")

    def can_view_task(self, task: Task) -> bool:
        """Whether this user may see a task's title and state: their own, and those on clusters that they may see."""
        return self._owns_task(task) or (bool(task.cluster) and self.has_permission(Right.VIEW, task.cluster))

    def can_read_task_output(self, task: Task) -> bool:
        """Whether this user may read a task's output: they started it, or have the permission of its command."""
        return self._owns_task(task) or (
            bool(task.cluster) and can_read_output(task, self.grants.get_cluster_rights(task.cluster))
        )

    def read_task_output(self, task: Task) -> tuple[OutputChunk, ...] | None:
        """Return a task's output so far, or None if this user may not read it."""
        return self.console.tasks.get_output(task.id) if self.can_read_task_output(task) else None

    def _owns_task(self, task: Task) -> bool:
        """A limited token owns only the tasks that it started, not all tasks of its account."""
        visitor = self.visitor
        return task.token_id == visitor.token_id if visitor.is_limited else task.account == self.account

    def get_requested_task(self) -> Task:
        """Return the task that the path names as {task}; raises NotFoundError."""
        key = self.path_params["task"]
        task = self.console.tasks.get(key)
        if not self.can_view_task(task):
            raise NotFoundError(f'task "{key}" does not exist', code="task-unknown")
        return task

    async def add_cluster(self, address: AgentAddress, code: str) -> str:
        """Pair a node and return its cluster's id. Raises RequestError.

        The user gets all permissions on a new cluster. A known one requires `membership` and grants nothing.
        """
        self.audit_action = f"add the cluster of {address.shown}"
        cluster, is_new = await self.console.clusters.add(
            address, code, partial(self.require_permission, Right.MEMBERSHIP)
        )
        if is_new:
            self.console.users.grant_cluster(self.account, cluster.id)
        return cluster.id

    def reauthenticate(self) -> None:
        """Authenticate the request again, so that a stream stops when its user signs out or loses a permission."""
        self.visitor = authenticate_request(self.console, self.request, is_used=False)

    async def read_form(self) -> Mapping[str, str]:
        """Return the fields of a form; the last one counts where a name comes twice."""
        longest = BODY_BYTES_MAX if self.account else STRANGER_FIELD_BYTES_MAX
        fields = await self.request.form(max_files=1, max_fields=FIELDS_MAX, max_part_size=longest)
        if any(not isinstance(value, str) for value in fields.values()):
            raise RequestError("file uploads are not supported; paste the text instead", code="form-file")
        return {name: str(value) for name, value in fields.items()}

    async def read_json[T](self, kind: type[T]) -> T:
        """Decode the JSON request body; raises RequestError."""
        return decode_request_body(await self.request.body(), kind)

    def page(self, template: str, /, status: int = 200, **values: object) -> Response:
        """Return a page made from a file in `pages/templates`; it knows this `visit`, too."""
        page = self._templates.render(template, visit=self, **values)
        return HTMLResponse(add_prefix_to_page(page, self.console.url.path), status)

    def redirect(self, path: str) -> Response:
        """Redirect the browser to another console page."""
        return RedirectResponse(path, 303)


def check_body_size(size: int) -> None:
    """Raise TooLargeError if a request body of `size` bytes exceeds the limit."""
    if size > BODY_BYTES_MAX:
        raise TooLargeError(f"the request body exceeds {BODY_BYTES_MAX // 2**20} MiB", code="too-large")


def decode_request_body[T](body: bytes, kind: type[T]) -> T:
    """Decode the JSON request body; raises RequestError."""
    try:
        return from_json(body or b"{}", kind, bytes_max=BODY_BYTES_MAX)
    except UnreadableError as failure:
        raise RequestError(
            f"invalid request body: {failure}; see /api/openapi.json", code="body"
        ) from failure
