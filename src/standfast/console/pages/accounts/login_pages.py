"""Signing in by password, authentication code or one-time login URL, and signing out."""

from collections.abc import Mapping

from starlette.responses import Response

from standfast.console.accounts.passwords import LENGTH_MIN
from standfast.console.http_errors import RequestError
from standfast.console.pages.page_rendering import render_page
from standfast.console.web.request_context import (
    Principal,
    RequestContext,
    get_cookie_name,
    set_session_cookie,
)


async def show_login_form(visit: RequestContext) -> Response:
    """Show the login form. A one-time login still needs one click, because GET requests change nothing."""
    return _render_form(visit, visit.request.query_params)


async def sign_in(visit: RequestContext) -> Response:
    """Sign in, and go to the page `next`.

    The fields are `user` and `password`, then `pending` and `totp` if the account has a second factor; or the `code`
    of a one-time login, with `new` and `repeat` to set the account's first password.
    """
    fields, console = await visit.read_form(), visit.console
    try:
        if fields.get("code"):
            account = await _redeem_login_code(visit, fields)
        elif pending := fields.get("pending"):
            visit.audit_action = (
                f"sign in as {console.sessions.find_pending_login(pending) or 'an unknown user'}"
            )
            account = console.logins.authenticate_by_totp(pending, fields.get("totp", ""))
        else:
            visit.audit_action = f"sign in as {fields.get('user', '')}"
            account = await console.logins.authenticate_by_password(
                fields.get("user", ""), fields.get("password", ""), visit.host
            )
            if console.two_factor.is_enabled(account):
                visit.audit_action = (
                    f"enter the password of {account}; an authentication code is still required"
                )
                return _render_form(visit, fields, pending=console.sessions.begin_pending_login(account))
    except RequestError as failure:
        visit.audit_outcome = failure.code
        return _render_form(visit, fields, pending=fields.get("pending", ""), failure=failure)
    code, _ = console.sessions.create_session(account, visit.host)
    visit.visitor = Principal(account=account)  # for the audit log
    answer = visit.redirect(_sanitize_redirect_path(fields.get("next", "/")))
    set_session_cookie(answer, console, code)
    return answer


async def sign_out(visit: RequestContext) -> Response:
    """Sign out."""
    visit.console.sessions.delete_session(visit.request.cookies.get(get_cookie_name(visit.console), ""))
    answer = visit.redirect("/login")
    set_session_cookie(answer, visit.console, "")
    return answer


async def _redeem_login_code(visit: RequestContext, fields: Mapping[str, str]) -> str:
    """Use up a one-time login and set the first password. An invalid password leaves the login valid."""
    visit.audit_action = "sign in with a one-time login URL"
    logins, password_hash = visit.console.logins, ""
    if "new" in fields and _find_account_without_password(visit, fields["code"]):
        if fields["new"] != fields.get("repeat"):
            raise RequestError("the two passwords differ; enter them again", code="user-password")
        password_hash = await logins.hash_new_password(fields["new"])
    account = logins.authenticate_by_code(fields["code"], visit.host)
    if password_hash:
        visit.audit_action += ", and set the first password"
        visit.console.users.set_password(account, password_hash)
    return account


def _find_account_without_password(visit: RequestContext, code: str) -> str:
    """Return the account of a one-time login if it has to choose a password, otherwise ""."""
    account = visit.console.accounts.get(visit.console.sessions.find_login_code(code) or "")
    return account.name if account and not account.password and not account.is_system_user else ""


def _render_form(
    visit: RequestContext,
    fields: Mapping[str, str],
    *,
    pending: str = "",
    failure: RequestError | None = None,
) -> Response:
    """Render the current step, or the first one if its one-time login or pending login is no longer valid."""
    sessions, code = visit.console.sessions, fields.get("code", "")
    page = render_page(
        visit,
        "login.html",
        here="",
        error=str(failure or ""),
        login_code="" if failure and not sessions.find_login_code(code) else code,
        new_account=_find_account_without_password(visit, code),
        pending=pending if sessions.find_pending_login(pending) else "",
        user=fields.get("user", ""),
        next=fields.get("next", "/"),
        length_min=LENGTH_MIN,
    )
    page.status_code = failure.status if failure else 200
    page.headers.update(failure.headers if failure else {})
    return page


def _sanitize_redirect_path(path: str) -> str:
    """Return `path` if it is local to the console, or else the home page, to prevent open redirects."""
    return path if path.startswith("/") and not path.startswith(("//", "/\\")) and path.isprintable() else "/"
