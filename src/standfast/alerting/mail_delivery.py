"""Hands a mail to a mail server, and says in a sentence why it was not taken."""

import smtplib
import ssl
from email.message import EmailMessage

from msgspec import Struct

from standfast.alerting.mail_settings import MailSettings, Protection
from standfast.decoding import one_line

ANSWER_S = 20.0
AGAIN_MS = 60_000  # after a mail that could not be sent


class Delivery(Struct, frozen=True):
    """How a mail fared. `fault` may be about some of its recipients only, when it is taken for the others."""

    is_taken: bool
    fault: str = ""


def deliver(settings: MailSettings, mail: EmailMessage) -> Delivery:
    """Send it, and wait for the server."""
    where = "{}:{}".format(*settings.server)
    try:
        with _connected(settings) as server:
            if settings.protection is Protection.STARTTLS:
                server.starttls(context=ssl.create_default_context())
            if settings.user:
                server.login(settings.user, settings.password)
            refused = server.send_message(mail)
    except smtplib.SMTPAuthenticationError as failure:
        fault = f"{where}: it does not take the password of {settings.user}: {_said(failure.smtp_error)}"
    except smtplib.SMTPRecipientsRefused as failure:
        fault = f"{where}: it takes none of the recipients: {_refusals(failure.recipients)}"
    except smtplib.SMTPResponseException as failure:
        fault = f"{where}: it refuses the mail: {failure.smtp_code} {_said(failure.smtp_error)}"
    except ssl.SSLCertVerificationError as failure:
        fault = f"{where}: its certificate is not trusted here: {failure.verify_message}; write the name that it is for"
    except ssl.SSLError as failure:
        fault = f"{where}: no encrypted connection comes about ({failure.reason}); choose another encryption or port"
    except smtplib.SMTPNotSupportedError as failure:
        fault = f"{where}: {one_line(str(failure), 200)}; choose another encryption, or no user"
    except (OSError, smtplib.SMTPException, ValueError) as failure:
        said = one_line(getattr(failure, "strerror", None) or str(failure) or type(failure).__name__, 200)
        fault = f"{where}: no mail server answers there as it should ({said}); look at its name, port and encryption"
    else:
        return Delivery(
            is_taken=True,
            fault=f"{where}: it does not take every recipient: {_refusals(refused)}" if refused else "",
        )
    return Delivery(is_taken=False, fault=fault)


def _connected(settings: MailSettings) -> smtplib.SMTP:
    host, port = settings.server
    if settings.protection is Protection.TLS:
        return smtplib.SMTP_SSL(host, port, timeout=ANSWER_S, context=ssl.create_default_context())
    return smtplib.SMTP(host, port, timeout=ANSWER_S)


def _refusals(refused: dict[str, tuple[int, bytes]]) -> str:
    return "; ".join(f"{address}: {_said(text)}" for address, (_, text) in refused.items())


def _said(text: bytes | str) -> str:
    return one_line(text.decode(errors="replace") if isinstance(text, bytes) else text, 200)
