"""The page that shows the alert receivers of each cluster, and configures those of the console."""

from urllib.parse import urlsplit

from starlette.responses import Response

from standfast.alerting.mail_settings import PORTS, MailSettings, Protection
from standfast.alerting.receivers import make_email_key, make_webhook_key
from standfast.alerting.webhook_formats import HookFormat
from standfast.console.http_errors import RequestError
from standfast.console.pages.page_rendering import render_page
from standfast.console.web.request_context import RequestContext
from standfast.console.work.alert_routing import list_cluster_receivers
from standfast.console.work.hooks import Hook

_ENCRYPTIONS = {
    Protection.STARTTLS: "STARTTLS",
    Protection.TLS: "Implicit TLS",
    Protection.NONE: "none",
}
_SHOWN_URL_CHARS = 4  # the rest of a webhook's path may be its secret


async def show_alert_settings(visit: RequestContext) -> Response:
    """Show the notification recipients and their delivery status."""
    return _render_alerts_page(visit, visit.console.mail.settings)


async def save_email_settings(visit: RequestContext) -> Response:
    """Save the email settings and send a test if requested. Invalid input is shown again as entered."""
    fields = await visit.read_form()
    visit.audit_action = "change the email settings"
    port = fields.get("port", "").strip()
    typed = MailSettings(
        host=fields.get("host", "").strip(),
        port=int(port) if port.isascii() and port.isdecimal() and len(port) < 6 else -1 if port else 0,
        protection=_parse_encryption(fields.get("protection", "")),
        user=fields.get("user", "").strip(),
        password=fields.get("password", ""),
        sender=fields.get("sender", "").strip(),
        recipients=tuple(fields.get("recipients", "").replace(",", " ").split()),
    )
    before = ""
    try:
        if typed.port < 0:
            raise RequestError(
                f'"{port}" is not a valid port; enter a number up to 65535, or leave it empty',
                code="mail-settings",
            )
        visit.console.mail.save_settings(typed)
        if "test" in fields:
            before = "the settings were saved, but "
            await visit.console.mail.send_test()
    except RequestError as failure:
        return _render_alerts_page(visit, typed, error=f"{before}{failure}", port=port)
    return visit.redirect(f"/alerts?{'tested' if 'test' in fields else 'saved'}=yes")


async def add_hook(visit: RequestContext) -> Response:
    """Add a webhook."""
    form = await visit.read_form()
    url = form.get("url", "").strip()
    visit.audit_action = "add a webhook"
    visit.console.hooks.add(url, form.get("format", HookFormat.AUTO), form.get("proxy", "").strip())
    visit.audit_action += f" for {urlsplit(url).hostname}"
    return visit.redirect("/alerts")


async def test_hook(visit: RequestContext) -> Response:
    """Send a test notification to a webhook."""
    key = visit.path_params["hook"]
    visit.audit_action = f"test the webhook {key}"
    await visit.console.hooks.send_test(key)
    return visit.redirect("/alerts?tested=yes")


async def confirm_hook_removal(visit: RequestContext) -> Response:
    """Ask whether to remove a webhook."""
    hook = visit.console.hooks.get(visit.path_params["hook"])
    return render_page(
        visit,
        "confirm.html",
        here="alerts",
        title=f"Remove the webhook {_label_hook(hook)}",
        found=None,
        notes=("It receives no further alerts from this console. To add it again, you need its full URL.",),
        acknowledgement="",
        verb="Remove",
        action=f"/alerts/hooks/{hook.id}/remove",
        back="/alerts",
    )


def _label_hook(hook: Hook) -> str:
    """Return the host of a webhook with the end of its path and query."""
    url = urlsplit(hook.url)
    rest = f"{url.path}{url.query and '?'}{url.query}".strip("/")
    dots = "…" if len(rest) > _SHOWN_URL_CHARS else ""
    return f"{url.netloc.rpartition('@')[2]}/{dots}{rest[-_SHOWN_URL_CHARS:]}"


def _parse_encryption(text: str) -> Protection:
    try:
        return Protection(text)
    except ValueError:
        raise RequestError(
            f'unknown encryption "{text}"; choose one of: {", ".join(Protection)}', code="mail-settings"
        ) from None


def _render_alerts_page(
    visit: RequestContext, settings: MailSettings | None, error: str = "", port: str = ""
) -> Response:
    query, console = visit.request.query_params, visit.console
    receivers = [
        (cluster, list_cluster_receivers(console.clusters.list_observations(cluster.id)))
        for cluster in console.list_cluster_statuses()
    ]

    def list_notifying_clusters(key: str) -> list[str]:
        return [
            cluster.name
            for cluster, found in receivers
            if any(receiver.key == key for receiver in found or ())
        ]

    recipients = console.mail.settings.recipients if console.mail.settings else ()
    return render_page(
        visit,
        "alerts.html",
        here="alerts",
        mail=settings,
        has_mail=visit.console.mail.settings is not None,
        port=port or (settings.port if settings and settings.port > 0 else ""),
        mail_state=visit.console.mail.state,
        encryptions=_ENCRYPTIONS,
        usual_ports=PORTS,
        hook_formats=tuple(HookFormat),
        hooks=visit.console.hooks.all(),
        labels={hook.id: _label_hook(hook) for hook in visit.console.hooks.all()},
        cluster_receivers=receivers,
        shared_hooks={
            hook.id: list_notifying_clusters(make_webhook_key(hook.url)) for hook in console.hooks.all()
        },
        shared_recipients={
            address: list_notifying_clusters(make_email_key(address)) for address in recipients
        },
        error=error,
        done="Test sent. Check that it arrives."
        if "tested" in query
        else "Settings saved."
        if "saved" in query
        else "",
    )
