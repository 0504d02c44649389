"""Probes against real sockets on the loopback interface, and real commands."""

import socket
import ssl
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import chain, repeat
from pathlib import Path

import pytest

from standfast.linux.programs import run_program
from standfast.resources.endpoint import parse_endpoint
from standfast.this_machine.endpoint_probe import EndpointProber, matches_pattern, probe_endpoint

OK = b"HTTP/1.1 200 OK\r\n"


@contextmanager
def serve(pieces: Iterable[bytes], tls: ssl.SSLContext | None = None) -> Iterator[tuple[int, list[bytes]]]:
    """Answer one request. Yield the port, and a list that receives the request."""
    requests: list[bytes] = []

    def answer() -> None:
        with suppress(OSError), listener.accept()[0] as plain:
            peer = tls.wrap_socket(plain, server_side=True) if tls else plain
            with peer:
                requests.append(peer.recv(4096))
                for piece in pieces:
                    peer.sendall(piece)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=answer, daemon=True)
        thread.start()
        yield listener.getsockname()[1], requests
        thread.join(20)


def probe(**values: str) -> str:
    result = probe_endpoint(parse_endpoint({"timeout": "20", **values}))
    return f"{result.outcome} {result.text}".strip()


@pytest.mark.parametrize(
    ("pieces", "values", "expected"),
    [
        ([OK, b"\r\nall is well"], {"pattern": "all*well"}, "passed"),
        (
            [OK, b"Transfer-Encoding: chunked\r\n\r\n1\r\no\r\n1\r\nk\r\n0\r\n\r\n"],
            {"pattern": "ok"},
            "passed",
        ),
        ([b"HTTP/1.1 103 Early Hints\r\n\r\n", OK, b"\r\n"], {}, "passed"),
        ([OK, b"\r\nsorry"], {"pattern": "OK"}, "failed the reply does not contain the pattern"),
        ([b"HTTP/1.1 502 x\r\n\r\n"], {}, "failed HTTP status 502"),
        ([b"HTTP/1.1 401 x\r\n\r\n"], {"status": "200,401"}, "passed"),
        (
            [OK, b"Content-Length: " + b"9" * 30 + b"\r\n\r\n"],
            {},
            "failed the reply is incomplete or not HTTP",
        ),
        ([b"SSH-2.0\r\n"], {}, "failed the reply is incomplete or not HTTP"),
        ([], {}, "failed the connection was closed without a reply"),
        (chain([OK, b"\r\n"], repeat(b"x" * 9999)), {}, "passed"),
        ([OK, b"Content-Length: 1500000\r\n\r\n", b"x" * 1500000], {}, "passed"),
        ([OK, b"Transfer-Encoding: chunked\r\n\r\n200000\r\n", b"ok" * 2**20], {"pattern": "ok"}, "passed"),
        (
            [OK, b"\r\n", b"x" * 2**21, b"ok"],
            {"pattern": "ok"},
            "failed the first 1 MiB of the reply does not contain the pattern",
        ),
    ],
)
def test_http_reply_is_judged(pieces: Iterable[bytes], values: dict[str, str], expected: str) -> None:
    with serve(pieces) as (port, _):
        assert probe(url=f"http://127.0.0.1:{port}", **values) == expected


@pytest.mark.parametrize(
    ("reply", "has_replied"), [(b"HTTP/1.1 502 Bad Gateway\r\n\r\n", True), (None, False)]
)
def test_wrong_reply_is_distinguished_from_silence(reply: bytes | None, has_replied: bool) -> None:
    with serve([reply or b""]) as (port, _), socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{port if reply else silent.getsockname()[1]}/"
        result = probe_endpoint(parse_endpoint({"url": url, "timeout": "1"}))
    assert (result.has_passed, result.has_replied) == (False, has_replied)


def test_request_has_credentials_and_server_name() -> None:
    with serve([OK, b"\r\n"]) as (port, requests):
        assert probe(url=f"http://a:b%40@localhost:{port}/x?y#z", server_name="www") == "passed"
    assert requests[0].startswith(b"GET /x?y HTTP/1.1\r\nHost: www\r\nAuthorization: Basic YTpiQA==\r\n")


def test_certificate_is_verified_unless_disabled(tmp_path: Path) -> None:
    make = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=www -addext subjectAltName=DNS:www -keyout key -out crt"
    run_program(make.split(), timeout_s=60, cwd=tmp_path).check_returncode()
    tls, trusted = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), str(tmp_path / "crt")
    tls.load_cert_chain(trusted, tmp_path / "key")

    def request(**values: str) -> str:
        with serve([OK, b"\r\n"], tls) as (port, _):
            return probe(url=f"https://127.0.0.1:{port}/", **values)

    assert request(ca_file=trusted, server_name="www") == request(verify="0") == "passed"
    assert request(ca_file=trusted).startswith("failed invalid certificate: IP address mismatch")
    assert request(server_name="www").startswith("failed invalid certificate: self")


def test_issuing_ca_and_absolute_host_name_are_accepted(tmp_path: Path, monkeypatch) -> None:
    for name, issuer in (("root", ""), ("issuer", "root"), ("www", "issuer")):
        make = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout {name}.key -out {name}"
        signing = issuer and f" -CA {issuer} -CAkey {issuer}.key -addext subjectAltName=DNS:{name}"
        run_program((make + signing).split(), timeout_s=60, cwd=tmp_path).check_returncode()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "www", tmp_path / "www.key")
    loopback = socket.getaddrinfo("127.0.0.1", None)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: loopback)
    with serve([OK, b"\r\n"], tls) as (port, _):
        assert probe(url=f"https://www.:{port}/", ca_file=str(tmp_path / "issuer")) == "passed"


def test_slow_page_passes_by_default() -> None:
    def answer_slowly() -> Iterator[bytes]:
        time.sleep(2.3)
        yield OK + b"\r\n"

    with serve(answer_slowly()) as (port, _):
        assert probe(url=f"http://127.0.0.1:{port}/", timeout="") == "passed"


@pytest.mark.parametrize(("timeout", "limits_s"), [("", (2, 10)), ("1", (1, 1)), ("10", (10, 10))])
def test_explicit_timeout_limits_both_connection_and_reply(timeout: str, limits_s: tuple[int, int]) -> None:
    endpoint = parse_endpoint({"tcp": "a:1", "timeout": timeout})
    assert (endpoint.connect_timeout_s, endpoint.timeout_s) == limits_s


@pytest.mark.parametrize(
    ("greeting", "logs_in"), [(b"\x05\0\0\0\x0a8.4\0", True), (b"220 mail\r\n", False), (b"", False)]
)
def test_port_check_sends_a_login_only_to_mysql(greeting: bytes, logs_in: bool) -> None:
    prober: EndpointProber[None] = EndpointProber()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        prober.start(None, parse_endpoint({"tcp": f"127.0.0.1:{listener.getsockname()[1]}"}))
        with listener.accept()[0] as peer:
            peer.sendall(greeting)
            while not (finished := prober.collect(5)):
                pass
            assert (finished[0][1].has_passed, bool(peer.recv(4096))) == (True, logs_in)


def test_closed_port_is_unreachable() -> None:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        assert probe(tcp=f"127.0.0.1:{bound.getsockname()[1]}") == "unreachable connection refused"


def test_hanging_checks_time_out_and_delay_no_other() -> None:
    prober: EndpointProber[str] = EndpointProber()
    texts: dict[str, str] = {}
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        for key, target in {"url": f"http://{address}", "command": "/bin/sleep 99", "tcp": address}.items():
            prober.start(key, parse_endpoint({key: target, "timeout": "1"}))
        while len(texts) < 3:
            texts.update((key, result.text) for key, result in prober.collect(5))
    assert texts == {"tcp": "", "url": "the reply timed out", "command": "the command timed out"}
    assert next(iter(texts)) == "tcp"


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("/bin/echo ready", "passed"),
        ("/bin/true", "failed the reply does not contain the pattern"),
        ("/bin/sh -c 'echo bad $1; exit 3' --password hunter2", "failed exit status 3: bad ****"),
        ("/usr/bin/yes", "failed the command printed more than 1 MiB"),
        ("/missing", "unknown /missing is missing or not executable"),
    ],
)
def test_command_is_judged(command: str, expected: str) -> None:
    assert probe(command=command, pattern="ready") == expected


def test_pattern_does_not_backtrack() -> None:
    assert not matches_pattern("a*" * 99 + "b", b"a" * 2**20)
