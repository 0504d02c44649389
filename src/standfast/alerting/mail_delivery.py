"""Sends email over SMTP and explains delivery failures."""

import base64
import smtplib
import ssl
from email.message import EmailMessage

from msgspec import Struct

from standfast.alerting.mail_settings import MailSettings, Protection
from standfast.alerting.tls_context import create_client_context
from standfast.decoding import collapse_to_line

ANSWER_S = 20.0
LOGGED_IN = 235
WRONG_NAME = {62, 64}  # OpenSSL's X509_V_ERR_HOSTNAME_MISMATCH and X509_V_ERR_IP_ADDRESS_MISMATCH
AGAIN_MS = 60_000  # retry interval after a failed delivery


class DeliveryResult(Struct, frozen=True):
    """The result of sending an email. If the server accepted it for some recipients, `fault` concerns the others."""

    is_taken: bool
    fault: str = ""


class _NonAsciiCredentialsError(Exception):
    """The server offers authentication, but no mechanism that supports non-ASCII credentials."""


def deliver_email(settings: MailSettings, mail: EmailMessage) -> DeliveryResult:
    """Send an email and wait for the server's response."""
    where = "{}:{}".format(*settings.server)
    try:
        with _connect_to_server(settings) as server:
            if settings.protection is Protection.STARTTLS:
                server.starttls(context=create_client_context())
            if settings.user:
                _log_in(server, settings)
            refused = server.send_message(mail)
    except smtplib.SMTPAuthenticationError as failure:
        fault = (
            f'{where}: authentication failed for user "{settings.user}": {_decode_reply(failure.smtp_error)}'
        )
    except smtplib.SMTPRecipientsRefused as failure:
        fault = f"{where}: all recipients were rejected: {_format_rejections(failure.recipients)}"
    except smtplib.SMTPResponseException as failure:
        fault = f"{where}: the email was rejected: {failure.smtp_code} {_decode_reply(failure.smtp_error)}"
    except ssl.SSLCertVerificationError as failure:
        remedy = (
            "use the host name in the certificate"
            if failure.verify_code in WRONG_NAME
            else "renew the certificate, or add its issuer to this machine's trusted CAs"
        )
        fault = f"{where}: certificate verification failed: {failure.verify_message.rstrip('.')}; {remedy}"
    except ssl.SSLError as failure:
        fault = f"{where}: TLS connection failed ({failure.reason}); check the encryption setting and port"
    except _NonAsciiCredentialsError:
        fault = (
            f"{where}: the server does not support non-ASCII credentials; use an ASCII user name and password"
        )
    except smtplib.SMTPNotSupportedError as failure:
        fault = f"{where}: {collapse_to_line(str(failure), 200)}; change the encryption setting or remove the user name"
    except (OSError, smtplib.SMTPException, ValueError) as failure:
        said = collapse_to_line(
            getattr(failure, "strerror", None) or str(failure) or type(failure).__name__, 200
        )
        fault = f"{where}: SMTP connection failed ({said}); check the host name, port and encryption setting"
    else:
        return DeliveryResult(
            is_taken=True,
            fault=f"{where}: some recipients were rejected: {_format_rejections(refused)}" if refused else "",
        )
    return DeliveryResult(is_taken=False, fault=fault)


def _connect_to_server(settings: MailSettings) -> smtplib.SMTP:
    host, port = settings.server
    if settings.protection is Protection.TLS:
        return smtplib.SMTP_SSL(host, port, timeout=ANSWER_S, context=create_client_context())
    return smtplib.SMTP(host, port, timeout=ANSWER_S)


def _log_in(server: smtplib.SMTP, settings: MailSettings) -> None:
    """Authenticate. smtplib supports only ASCII credentials, but PLAIN allows UTF-8 (RFC 4954, RFC 4616)."""
    if f"{settings.user}{settings.password}".isascii():
        server.login(settings.user, settings.password)
        return
    server.ehlo_or_helo_if_needed()
    if not server.has_extn("auth"):
        raise smtplib.SMTPNotSupportedError("the server does not support authentication")
    if "PLAIN" not in server.esmtp_features["auth"].upper().split():
        raise _NonAsciiCredentialsError
    words = base64.b64encode(f"\0{settings.user}\0{settings.password}".encode()).decode()
    code, said = server.docmd("AUTH", f"PLAIN {words}")
    if code != LOGGED_IN:
        raise smtplib.SMTPAuthenticationError(code, said)


def _format_rejections(refused: dict[str, tuple[int, bytes]]) -> str:
    return "; ".join(f"{address}: {_decode_reply(text)}" for address, (_, text) in refused.items())


def _decode_reply(text: bytes | str) -> str:
    return collapse_to_line(text.decode(errors="replace") if isinstance(text, bytes) else text, 200)
