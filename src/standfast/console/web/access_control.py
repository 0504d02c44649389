"""The single point of access control for requests: authentication, authorization and CSRF protection."""

import hmac
import logging
import re
from urllib.parse import quote, urlsplit

from msgspec import Struct, json
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route

from standfast.conf.edit.element_paths import EditConflictError
from standfast.conf.edit.named_edits import MissingElementError
from standfast.console.console import Console
from standfast.console.http_errors import (
    ConflictError,
    ForbiddenError,
    NotFoundError,
    RequestError,
    SignedOutError,
)
from standfast.console.permissions import AccessRequirement
from standfast.console.store.audit import AuditLine
from standfast.console.store.database import StoreError
from standfast.console.web.endpoint import Endpoint
from standfast.console.web.request_context import RequestContext, Templates, check_body_size
from standfast.console.web.url_prefix import remove_prefix
from standfast.errors import StandfastError

API = "/api/"  # prefix of the REST API
FORGERY_FIELD = "forgery_token"
FORGERY_HEADER = "x-forgery-token"
_NOT_AUDITED = frozenset({"signed-out", "other-site", "too-many-passwords"})  # anyone could fill the log

logger = logging.getLogger(__name__)


class AccessControl(Struct, eq=False):
    """Authorizes requests and passes them to their endpoints."""

    _console: Console
    _templates: Templates

    def build_route(self, endpoint: Endpoint) -> Route:
        """Return the route to an endpoint; nothing reaches it by another way."""

        async def answer(request: Request) -> Response:
            visit = RequestContext(request, self._console, self._templates)
            self._console.tasks.last_started.set("")  # requests on one connection can inherit a context
            outcome = "console-internal"  # unless the handler returns, or raises a known error
            try:
                check_body_size(int(request.headers.get("content-length", "0")))
                if endpoint.need is not AccessRequirement.NOTHING and not visit.account:
                    raise SignedOutError("authentication required; sign in first", code="signed-out")
                if endpoint.method == "POST":
                    await _check_csrf(visit)
                visit.require_permission(endpoint.need)
                response = await endpoint.answer(visit)
            except HTTPException:
                outcome = "request-unfit"
                raise
            except ClientDisconnect:
                outcome = "disconnected"
                return Response(status_code=408)
            except StandfastError as failure:
                outcome = failure.code
                response = _build_error_response(visit, failure)
                response.headers.update(failure.headers if isinstance(failure, RequestError) else {})
                return response
            else:
                outcome = visit.audit_outcome or ("request-unfit" if response.status_code >= 400 else "")
                return response
            finally:
                is_anonymous_noise = outcome in _NOT_AUDITED or (outcome == "too-large" and not visit.account)
                if endpoint.method == "POST" and visit.is_audited and not is_anonymous_noise:
                    self._write_audit_entry(visit, endpoint, outcome)

        return Route(endpoint.path, answer, methods=[endpoint.method])

    async def handle_http_error(self, request: Request, failure: Exception) -> Response:
        """Respond to a request that reaches no endpoint: unknown path, wrong method or malformed form."""
        assert isinstance(failure, HTTPException)
        visit = RequestContext(request, self._console, self._templates)
        path = visit.path
        if failure.status_code == NotFoundError.status:
            reason: RequestError = NotFoundError(f"{path} was not found", code="address-unknown")
        else:
            reason = RequestError(f"invalid request for {path} ({failure.detail})", code="request-unfit")
        answer = _build_error_response(visit, reason)
        answer.status_code = failure.status_code
        answer.headers.update(failure.headers or {})
        return answer

    async def handle_internal_error(self, request: Request, _: Exception) -> Response:
        """Respond to an unexpected exception, which the server then logs."""
        failure = StandfastError("internal error; see the console's log", code="console-internal")
        return _build_error_response(RequestContext(request, self._console, self._templates), failure)

    def _write_audit_entry(self, visit: RequestContext, endpoint: Endpoint, outcome: str) -> None:
        line = AuditLine(
            at_ms=self._console.clock_ms(),
            account=visit.account,
            host=visit.host,
            token=visit.visitor.token,
            cluster=visit.cluster,
            action=visit.audit_action or _describe_request(visit, endpoint),
            outcome=outcome,
        )
        try:
            self._console.audit.note(line, self._console.tasks.last_started.get())
        except StoreError as failure:
            logger.error("audit.lost", extra={"line": line, "reason": str(failure)})


def _describe_request(visit: RequestContext, endpoint: Endpoint) -> str:
    """Return the first clause of the handler's docstring and the names in the path, as text for the audit log."""
    summary = endpoint.description.text if endpoint.description else endpoint.answer.__doc__ or visit.path
    clause = re.split(r"[.,;:](?:\s|$)", summary)[0]
    names = ", ".join(value for name, value in visit.path_params.items() if name != "cluster")
    return f"{clause[:1].lower()}{clause[1:]}{f' ({names})' if names else ''}"


async def _check_csrf(visit: RequestContext) -> None:
    """Raise ForbiddenError for a forged cross-site request. API tokens are exempt, as browsers never add them."""
    headers = visit.request.headers
    if visit.visitor.token:
        return
    origin = headers.get("origin")
    if headers.get("sec-fetch-site", "same-origin") not in {"same-origin", "none"} or (
        origin is not None and not _is_console_url(visit, origin)
    ):
        raise ForbiddenError(
            "cross-site request rejected; open the console directly, or set --public-url if it is behind a proxy",
            code="other-site",
        )
    if visit.account:
        token = headers.get(FORGERY_HEADER, "")
        if not token and not visit.path.startswith(API):
            token = (await visit.read_form()).get(FORGERY_FIELD, "")
        if not hmac.compare_digest(token.encode(), visit.forgery_token.encode()):
            raise ForbiddenError(
                "this page is from an earlier session; reload it and try again", code="forgery-token"
            )


def _build_error_response(visit: RequestContext, failure: StandfastError) -> Response:
    if isinstance(failure, EditConflictError):
        failure = ConflictError(str(failure), code=failure.code)
    if isinstance(failure, MissingElementError):
        failure = NotFoundError(str(failure), code="part-gone")
    status, details = (failure.status, failure.details) if isinstance(failure, RequestError) else (500, {})
    if visit.path.startswith(API):
        text = json.encode({"code": failure.code, "text": str(failure), **details})
        return Response(text, status, media_type="application/json")
    if isinstance(failure, SignedOutError) and visit.request.method == "GET":
        query = visit.request.scope["query_string"].decode("latin-1")
        return visit.redirect("/login?next=" + quote(f"{visit.path}?{query}" if query else visit.path))
    return visit.page(
        "error.html",
        status,
        code=failure.code,
        text=str(failure),
        back=_get_referring_path(visit),
        may_administer=visit.has_permission(AccessRequirement.ADMINISTRATOR),
        may_add=visit.has_permission(AccessRequirement.ADD),
    )


def _get_referring_path(visit: RequestContext) -> str:
    """Return the referring console page, or ""."""
    url = visit.request.headers.get("referer", "")
    if not _is_console_url(visit, url):
        return ""
    referer = urlsplit(url)
    path = remove_prefix(referer.path, visit.console.url.path)
    is_local = path.startswith("/") and not path.startswith("//")
    return f"{path}{'?' if referer.query else ''}{referer.query}" if is_local else ""


def _is_console_url(visit: RequestContext, url: str) -> bool:
    """Whether `url` is on the host that the request was sent to, or on the host of the public URL."""
    try:
        host = urlsplit(url).netloc
    except ValueError:
        return False
    return bool(host) and host in {visit.request.headers.get("host"), visit.console.url.netloc}
