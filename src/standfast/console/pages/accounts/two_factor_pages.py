"""Pages on which users turn their two-factor authentication on and off."""

import segno
from starlette.responses import Response

from standfast.console.accounts.two_factor import build_enrolment_uri, generate_secret
from standfast.console.pages.page_rendering import render_page
from standfast.console.web.request_context import RequestContext, get_cookie_name


async def show_enrolment(visit: RequestContext) -> Response:
    """Show a new secret as a QR code. It is stored only when the user confirms it."""
    secret = generate_secret()
    uri = build_enrolment_uri(secret, f"{visit.account}@{visit.console.url.hostname or 'console'}")
    image = segno.make_qr(uri).svg_data_uri(scale=4, light="#fff")
    page = render_page(visit, "two_factor.html", here="account", secret=secret, image=image)
    page.headers["cache-control"] = "no-store"
    return page


async def enable_two_factor(visit: RequestContext) -> Response:
    """Turn on two-factor authentication, and end the account's other sessions."""
    fields, console = await visit.read_form(), visit.console
    await console.logins.authenticate_by_password(visit.account, fields.get("password", ""), visit.host)
    console.two_factor.enable(visit.account, fields.get("secret", ""), fields.get("totp", ""))
    console.sessions.delete_account_sessions(
        visit.account, but=visit.request.cookies.get(get_cookie_name(console), "")
    )
    return visit.redirect("/account")


async def disable_two_factor(visit: RequestContext) -> Response:
    """Turn off two-factor authentication."""
    fields, console = await visit.read_form(), visit.console
    await console.logins.authenticate_by_password(visit.account, fields.get("password", ""), visit.host)
    console.two_factor.disable(visit.account)
    return visit.redirect("/account")
