"""The cluster commands ask for a password when either implementation of sudo wants one."""

from pathlib import Path

import pytest

from standfast.operations.cluster.shell_transport import ShellTransport
from standfast.wire.paths import PREFIX_VARIABLE

# A remote machine whose sudo accepts the password "s3cret" on standard input.
SSH = """#!/bin/sh
case "$*" in *"sudo -k -S"*) read -r password; [ "$password" = s3cret ] && exit 0 ;; esac
echo '{refusal}' >&2
exit 1
"""


@pytest.fixture(params=["sudo: a password is required", "sudo: interactive authentication is required"])
def environ(request: pytest.FixtureRequest, tmp_path: Path) -> dict[str, str]:
    (tmp_path / "ssh").write_text(SSH.format(refusal=request.param))
    (tmp_path / "ssh").chmod(0o755)
    return {"PATH": f"{tmp_path}:/usr/bin:/bin", PREFIX_VARIABLE: str(tmp_path), "CMAN_NODENAME": "vapp1"}


def test_password_is_asked_for_and_used(environ: dict[str, str]) -> None:
    with ShellTransport(environ, ask_password=lambda _: "s3cret") as transport:
        assert transport.try_connect(["vapp2"]) == {}


def test_without_a_terminal_the_remedy_is_a_terminal(environ: dict[str, str]) -> None:
    with ShellTransport(environ) as transport:
        assert "run this command on a terminal" in transport.try_connect(["vapp2"])["vapp2"]
