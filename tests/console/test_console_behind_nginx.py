"""The console behind real nginx, with the options and the configuration from the manual."""

import re
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPSConnection
from pathlib import Path

import pytest
from tests.console.browser import Browser, running_console
from tests.console.chromium import PROGRAM, running_chromium
from tests.console.stand_ins import stand_ins
from tests.manual.pages import read_example

from standfast.console.certificate import make_certificate

NGINX = shutil.which("nginx", path="/usr/sbin:/usr/bin") or ""

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(not NGINX, reason="requires nginx: apt-get install nginx"),
    pytest.mark.long,
]


class Client(Browser):
    """A client with its own loopback address."""

    source = "127.0.0.1"

    def _connect(self) -> HTTPSConnection:
        connection = super()._connect()
        connection.source_address = (self.source, 0)
        return connection


@contextmanager
def running_nginx(directory: Path, back_port: int, certificate: Path) -> Iterator[tuple[str, list[str]]]:
    """Start nginx as in the manual. Yield its origin, and the manual's options for the console."""
    with socket.create_server(("127.0.0.1", 0)) as front:
        front_port = front.getsockname()[1]
    origin = f"https://localhost:{front_port}"

    def adapt_example(name: str) -> str:
        example = read_example(name)
        return example.replace(":8084", f":{back_port}").replace("https://example.com", origin)

    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    directories = "".join(f"{kind}_temp_path {directory}/{kind};" for kind in kinds)
    location = adapt_example("console-proxy-nginx")
    (directory / "nginx.conf").write_text(f"""daemon off; master_process off; pid {directory}/pid; events {{}}
        error_log stderr notice;
        http {{ access_log off; {directories} server {{
            listen 127.0.0.1:{front_port} ssl;
            ssl_certificate {certificate}; ssl_certificate_key {certificate};
            {location} }} }}""")
    command = [NGINX, "-e", "stderr", "-c", directory / "nginx.conf"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as nginx:
        try:
            assert "[notice]" in nginx.stderr.readline()  # logged once the port is open
            yield origin, adapt_example("console-proxy-options").partition("=")[2].split()
        finally:
            nginx.terminate()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[tuple[str, str]]:
    """The origin of the proxy, and the one-time login URL that the console printed."""
    certificate = tmp_path / "data/server.pem"
    certificate.parent.mkdir(mode=0o700)
    make_certificate(certificate, "localhost")
    with socket.socket() as back:  # reserves the port while nginx chooses its own
        back.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        back.bind(("127.0.0.1", 0))
        with (
            running_nginx(tmp_path, back.getsockname()[1], certificate) as (origin, options),
            running_console(tmp_path / "data", *options) as lines,
        ):
            yield origin, lines[0].strip()


def test_clients_are_throttled_and_audited_by_their_own_addresses(
    site: tuple[str, str], tmp_path: Path
) -> None:
    origin, login = site
    assert login.startswith(f"{origin}/ha/login?code=")
    forgetful, admin = (Client(origin, tmp_path / "data/server.pem") for _ in range(2))
    forgetful.source, admin.source = "127.0.0.2", "127.0.0.3"
    statuses = [forgetful.send("/ha/login", user="admin", password="wrong").status for _ in range(8)]
    assert statuses[:5] == [401] * 5
    assert 429 in statuses
    answer = admin.ask(
        "POST",
        "/ha/login",
        login.partition("?")[2].encode(),
        Content_Type="application/x-www-form-urlencoded",
        Origin=origin,
        X_Forwarded_For="192.0.2.7",  # not from a trusted proxy
    )
    assert answer.status == 303
    assert answer.headers["location"].startswith("/ha/")
    assert re.match(r"__Secure-standfast-.*; Path=/ha;", answer.headers["set-cookie"])
    hosts = [line["host"] for line in admin.get("/ha/api/audit").json]
    assert (hosts[0], set(hosts[1:])) == ("127.0.0.3", {"127.0.0.2"})
    assert admin.ask("POST", "/ha/logout", Origin="https://other.example").status == 403


@pytest.mark.skipif(not PROGRAM, reason="requires chromium: apt-get install chromium")
def test_forms_dialogs_and_live_updates_work_in_a_browser(site: tuple[str, str], tmp_path: Path) -> None:
    origin, login = site
    with (
        stand_ins(tmp_path, tmp_path / "data/client.pem") as nodes,
        running_chromium(tmp_path / "browser") as page,
    ):
        (node,) = nodes.add_cluster("votus", ("vapp1",))
        page.sign_in(login)
        page.until("document.querySelector('h1')?.textContent === 'No clusters yet'")
        page.open(f"{origin}/ha/clusters/add")
        page.type_in({"address": f"127.0.0.1:{node.port}", "code": "k7qf-29xm"})
        page.click("main form button.first")
        page.until("location.pathname === '/ha/clusters/votus'")
        page.run(
            "new Promise((done) => main.addEventListener('standfast:beat', done))"
        )  # from the event stream
        page.run("""main.insertAdjacentHTML("afterend",
            '<a id="freeze" data-dialog href="/ha/clusters/votus/do/freeze?name=service:web1"></a>')""")
        page.click("#freeze")
        page.until("document.querySelector('dialog[open] form[method=post] button')")
        page.click("dialog[open] form[method=post] button")
        page.until("document.querySelector('dialog[open] .output')?.textContent.includes('web1')")
        assert page.complaints == []
