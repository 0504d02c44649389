"""`standfast alerts --test` and a mail server on loopback (aiosmtpd) that demands encryption and a login."""

import asyncio
import ssl
from collections.abc import Callable
from io import StringIO
from pathlib import Path

import pytest
from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword

from standfast.command_line.dispatch import dispatch_command
from standfast.console.certificate import make_certificate

PASSWORDS = {"jo": "a secret", "eva": "größer als €"}
SETTINGS = """[mail]
sender = "votus@example.com"
recipients = ["operators@example.com"]
host = "{host}"
port = {port}
protection = "{protection}"
user = "{user}"
password = "{password}"
"""


class MailServer:
    """Takes mails of those who have logged in; its certificate is for `localhost`, and signed by itself."""

    def __init__(self, folder: Path) -> None:
        self.certificate = folder / "server.pem"
        make_certificate(self.certificate, "localhost")
        self.not_offered: list[str] = []
        self.logins: list[str] = []
        self.mails: list[bytes] = []
        self._file = folder / "alerts.toml"
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(self.certificate)

    async def handle_DATA(self, _server: SMTP, _session: object, envelope: Envelope) -> str:  # noqa: N802 - aiosmtpd's
        self.mails.append(envelope.original_content or b"")
        return "250 taken"

    def _judge(self, *words: object) -> AuthResult:
        given = words[-1]
        assert isinstance(given, LoginPassword)
        self.logins.append(given.login.decode())
        return AuthResult(success=PASSWORDS[given.login.decode()] == given.password.decode(), handled=False)

    def try_it(self, offers: str, **settings: str) -> tuple[int, str]:
        """Return status and output of the test, where the server offers this protection."""

        def session() -> SMTP:
            return SMTP(
                self,
                hostname="localhost",
                tls_context=self._context if offers == "starttls" else None,
                require_starttls=offers == "starttls",
                auth_required=True,
                auth_require_tls=offers == "starttls",  # it knows of no other TLS than its own
                authenticator=self._judge,
                auth_exclude_mechanism=self.not_offered,
            )

        usual = {"host": "localhost", "protection": offers, "user": "jo", "password": PASSWORDS["jo"]}
        return asyncio.run(self._serve(session, self._context if offers == "tls" else None, usual | settings))

    async def _serve(
        self, session: Callable[[], SMTP], context: ssl.SSLContext | None, settings: dict[str, str]
    ) -> tuple[int, str]:
        async with await asyncio.get_running_loop().create_server(
            session, "127.0.0.1", 0, ssl=context
        ) as server:
            self._file.write_text(
                SETTINGS.format(port=server.sockets[0].getsockname()[1], **settings), "utf-8"
            )
            out = StringIO()
            words = ("--test", "--settings", str(self._file))
            return await asyncio.to_thread(
                dispatch_command, "standfast alerts", words, out, out, {}
            ), out.getvalue()


pytestmark = pytest.mark.filterwarnings("ignore:Requiring AUTH while not", "ignore:Session.login_data")


@pytest.fixture(name="server")
def _server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MailServer:
    server = MailServer(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(server.certificate))
    return server


@pytest.mark.parametrize("protection", ["starttls", "tls"])
@pytest.mark.parametrize("user", PASSWORDS)
def test_mail_arrives_encrypted_after_a_login(server: MailServer, protection: str, user: str) -> None:
    assert server.try_it(protection, user=user, password=PASSWORDS[user]) == (0, "mail: sent\n")
    (mail,) = server.mails
    assert (server.logins, b"This is a test of Standfast's alerts" in mail) == ([user], True)


@pytest.mark.parametrize("password", ["mistyped", "vertäppt"])
def test_wrong_password_is_reported_and_not_shown(server: MailServer, password: str) -> None:
    status, said = server.try_it("starttls", password=password)
    assert (status, server.mails, password in said) == (1, [], False)
    assert 'authentication failed for user "jo"' in said


@pytest.mark.parametrize(
    ("offers", "settings", "cure"),
    [
        ("starttls", {"host": "127.0.0.1"}, "use the host name in the certificate"),
        ("tls", {"host": "127.0.0.1"}, "use the host name in the certificate"),
        ("none", {"protection": "starttls"}, "change the encryption setting"),
        ("starttls", {"protection": "tls"}, "check the encryption setting and port"),
    ],
)
def test_password_is_not_sent_without_the_encryption_that_was_asked_for(
    server: MailServer, offers: str, settings: dict[str, str], cure: str
) -> None:
    status, said = server.try_it(offers, **settings)
    assert (status, server.logins, server.mails) == (1, [], [])
    assert cure in said


def test_server_without_plain_login_needs_a_password_in_ascii(server: MailServer) -> None:
    server.not_offered = ["PLAIN"]
    status, said = server.try_it("starttls", user="eva", password=PASSWORDS["eva"])
    assert (status, server.logins) == (1, [])
    assert said.endswith("; use an ASCII user name and password\n")
    assert server.try_it("starttls") == (0, "mail: sent\n")


def test_certificate_of_an_unknown_issuer_is_refused(
    server: MailServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("SSL_CERT_FILE")
    status, said = server.try_it("starttls")
    assert (status, server.logins) == (1, [])
    assert "add its issuer to this machine's trusted CAs" in said
