"""REST API endpoints for webhooks and email notifications."""

from urllib.parse import urlsplit

from msgspec import Struct
from msgspec.structs import asdict, replace

from standfast.alerting.mail_settings import MailSettings
from standfast.alerting.webhook_delivery import HookTarget
from standfast.console.api.calls import EndpointRegistry
from standfast.console.permissions import AccessRequirement
from standfast.console.web import operations
from standfast.console.web.request_context import RequestContext
from standfast.console.work.hooks import Hook
from standfast.console.work.mail import MailState

ENDPOINTS = EndpointRegistry()


class NewHook(HookTarget, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A webhook to add."""


@ENDPOINTS.route("GET", "/hooks", AccessRequirement.ADMINISTRATOR)
async def _list_webhooks(visit: RequestContext) -> tuple[Hook, ...]:
    """List webhooks and their last errors."""
    return visit.console.hooks.all()


@ENDPOINTS.route("POST", "/hooks", AccessRequirement.ADMINISTRATOR)
async def _add_webhook(visit: RequestContext, new: NewHook) -> Hook:
    """Add a webhook, which gets a POST in its `format` when a lasting problem begins and when it ends."""
    visit.audit_action = "add a webhook"
    hook = visit.console.hooks.add(new.url, new.format, new.proxy)
    visit.audit_action += f" for {urlsplit(new.url).hostname}"
    return hook


ENDPOINTS.route("POST", "/hooks/{hook}/remove", AccessRequirement.ADMINISTRATOR)(operations.remove_hook)


class NewMailSettings(MailSettings, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Email settings to save. `port` 0 selects the default port; `user` is "" if the server needs no authentication."""


class MailReport(Struct, frozen=True, kw_only=True):
    """The email settings without the password (null if disabled), and the last delivery result."""

    settings: MailSettings | None
    state: MailState


@ENDPOINTS.route("GET", "/mail", AccessRequirement.ADMINISTRATOR)
async def _get_settings(visit: RequestContext) -> MailReport:
    """Get the email settings and delivery status."""
    mail = visit.console.mail
    shown = replace(mail.settings, password="") if mail.settings else None
    return MailReport(settings=shown, state=mail.state)


@ENDPOINTS.route("POST", "/mail", AccessRequirement.ADMINISTRATOR)
async def _save_settings(visit: RequestContext, settings: NewMailSettings) -> MailReport:
    """Save the email settings. An empty password keeps the stored one."""
    visit.audit_action = "change the email settings"
    visit.console.mail.save_settings(MailSettings(**asdict(settings)))
    return await _get_settings(visit)


@ENDPOINTS.route("POST", "/mail/test", AccessRequirement.ADMINISTRATOR)
async def _send_test_email(visit: RequestContext) -> None:
    """Send a test email."""
    visit.audit_action = "send a test email"
    await visit.console.mail.send_test()


ENDPOINTS.route("POST", "/mail/end", AccessRequirement.ADMINISTRATOR)(operations.disable_email)
