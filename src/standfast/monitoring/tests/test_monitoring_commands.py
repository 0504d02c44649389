"""Wrong options and settings are refused with a sentence, and no secret is in it."""

import io
import socket
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.monitoring import alerts_program, metrics_program

MAIL = '[mail]\nhost = "127.0.0.1"\nsender = "a@example.com"\nrecipients = ["b@example.com"]\n'


def run(program, folder: Path, *argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return (
        dispatch_command(program.PROGRAM, argv, out, err, {"STANDFAST_PREFIX": str(folder)}),
        out.getvalue(),
        err.getvalue(),
    )


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        (b"", "no [mail] or [[hook]] section"),
        (b"[mail", "at end of document"),
        (b"\xff", "line 1: invalid UTF-8"),
        (b'[[hooks]]\nurl = "http://127.0.0.1/secret"', "unknown setting `hooks`"),
        (b'[[hook]]\nurl = "127.0.0.1/secret"', "the url of hook 1 must be a valid"),
        (b'[[hook]]\nurl = "http://[::1/secret"', "the url of hook 1 must be a valid"),
        (f'{MAIL}pasword = "secret"'.encode(), "unknown setting `pasword` in `mail`"),
        (f'{MAIL}port = "25"'.encode(), "expected a whole number, without quotation marks, for `mail.port`"),
        (f"{MAIL}port =\u00a025".encode(), "line 5: not well-formed: found a no-break space (U+00A0)"),
        (f"{MAIL}port = {'9' * 5000}".encode(), "digits"),
        (b'[hook]\nurl = "http://127.0.0.1/secret"', "a list of tables is written [[hook]]"),
        (
            b'[[hook]]\nurl = "http://127.0.0.1/"\nformat = "irc"',
            "`hook.format` (entry 1); use one of: auto, json,",
        ),
        (
            b'[[hook]]\nurl = "http://127.0.0.1/"\nproxy = "a:secret@127.0.0.1"',
            "the proxy of hook 1 must be http://",
        ),
        (
            f'{MAIL}user = "a"\npassword = "secret"\nprotection = "none"'.encode(),
            "requires encryption",
        ),
    ],
)
def test_wrong_settings_are_refused(text: bytes, fault: str, tmp_path: Path) -> None:
    file = tmp_path / "alerts.toml"
    file.write_bytes(text)
    status, out, err = run(alerts_program, tmp_path, "--settings", str(file))
    assert (status, out, [*tmp_path.iterdir()]) == (2, "", [file])
    assert err.startswith(f"standfast alerts: {file}: ")
    assert fault in err
    assert "secret" not in err.replace(str(file), "")


def test_missing_settings_are_named(tmp_path: Path) -> None:
    status, _, err = run(alerts_program, tmp_path, "--test")
    assert status == 2
    assert f"{tmp_path}/etc/cluster/alerts.toml: cannot load the alert settings: No such file" in err
    assert "standfast alert add" in err


@pytest.mark.parametrize("command", ["alert test", "alerts --test"])
def test_test_that_does_not_arrive_says_why_and_fails(tmp_path: Path, command: str) -> None:
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        port, file = deaf.getsockname()[1], tmp_path / "alerts.toml"
        file.write_text(f'{MAIL}port = {port}\n[[hook]]\nurl = "http://127.0.0.1:{port}/secret"\n')
        out, words = io.StringIO(), [*command.split(), "--settings", str(file)]
        status = dispatch_command("standfast", words, out, out, {"STANDFAST_PREFIX": str(tmp_path)})
    mail, hook = out.getvalue().splitlines()
    assert status == 1
    assert mail.startswith(f"mail: failed: 127.0.0.1:{port}: SMTP connection failed")
    assert hook == "hook 1: failed: [Errno 111] Connection refused"


@pytest.mark.parametrize(
    "argv", [("--port", "65536"), ("--port", "²"), ("--listen", "127.0.0.1:80"), ("--listen", ""), ("now",)]
)
def test_wrong_place_to_listen_is_refused(argv: tuple[str, ...], tmp_path: Path) -> None:
    status, _, err = run(metrics_program, tmp_path, *argv)
    assert status == 2
    problem = "invalid value" if argv[1:] else "unexpected argument"
    assert err.startswith(f'standfast metrics: {problem} "{argv[-1]}"')


def test_port_that_is_taken_is_named(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        status, _, err = run(metrics_program, tmp_path, "--port", str(other.getsockname()[1]))
    assert (status, "already in use" in err) == (1, True)


def test_metrics_are_printed_where_no_daemon_ever_ran(tmp_path: Path) -> None:
    status, out, _ = run(metrics_program, tmp_path, "--print")
    assert status == 0
    assert '\nstandfast_daemon_state{state="down"} 1\n' in out
