"""The signed repositories of `./run package --sign`, as apt and dnf read them from a web server."""

import os
import pty
import select
import subprocess
import sys
import tempfile
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]

PACKAGE = (sys.executable, "-m", "packages")
ROOT = Path(__file__).parents[2]


def run(*command, cwd=ROOT, **variables):
    environment = {**os.environ, "no_proxy": "127.0.0.1", **variables}
    return subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def keyring():
    with tempfile.TemporaryDirectory(prefix="sfkeys") as home:
        for name in ("Test publisher", "Test stranger"):
            generate = ("--batch", "--passphrase", "", "--quick-generate-key", name, "rsa2048")
            run("gpg", *generate, GNUPGHOME=home).check_returncode()
        run("gpg", "--armor", "--output", f"{home}/stranger.asc", "--export", "stranger", GNUPGHOME=home)
        yield Path(home)
        run("gpgconf", "--kill", "gpg-agent", GNUPGHOME=home)


@pytest.fixture(scope="module")
def repository(keyring, tmp_path_factory):
    """The URL of the repository, and its public key."""
    dist = tmp_path_factory.mktemp("dist")
    built = run(*PACKAGE, "--into", dist, "--sign", "publisher", GNUPGHOME=keyring)
    assert built.returncode == 0, built.stderr
    handler = partial(SimpleHTTPRequestHandler, directory=dist / "repository")
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}", dist / "repository/standfast.asc"
        server.shutdown()


@pytest.mark.parametrize(("name", "count"), [("nobody", 0), ("Test", 2)])
def test_unknown_or_ambiguous_key_is_refused_before_the_build(keyring, tmp_path, name, count):
    refusal = run(*PACKAGE, "--into", tmp_path / "dist", "--sign", name, GNUPGHOME=keyring)
    assert refusal.returncode == 2
    assert f"matches {count} keys" in refusal.stderr
    assert not list(tmp_path.iterdir())


def test_passphrase_is_asked_for_on_the_terminal(tmp_path):
    code = (
        "import sys, pathlib; from packages import repository, targets; path = pathlib.Path(sys.argv[1]); "
        "repository.publish_package(path / 'notes', targets.TARGETS[0], path / 'repository', 'Locked')"
    )
    (tmp_path / "notes").touch()
    controller, terminal = pty.openpty()
    with tempfile.TemporaryDirectory(prefix="sfkeys") as home, os.fdopen(controller, "r+b", 0) as screen:
        generate = ("--batch", "--passphrase", "secret", "--quick-generate-key", "Locked", "ed25519")
        run("gpg", *generate, GNUPGHOME=home).check_returncode()
        run("gpgconf", "--kill", "gpg-agent", GNUPGHOME=home)  # it has cached the passphrase
        environment = {"PATH": os.environ["PATH"], "GNUPGHOME": home, "TERM": "xterm"}
        streams = {"stdin": terminal, "stdout": terminal, "stderr": terminal}
        try:
            with subprocess.Popen(
                (sys.executable, "-c", code, tmp_path), cwd=ROOT, env=environment, **streams
            ):
                shown = b""
                while b"Passphrase:" not in shown:
                    assert select.select([screen], [], [], 30)[0], shown
                    shown += screen.read(4096)
                screen.write(b"secret\r")
        finally:
            os.close(terminal)
            run("gpgconf", "--kill", "gpg-agent", GNUPGHOME=home)
    assert "BEGIN PGP SIGNATURE" in (tmp_path / "repository/deb/InRelease").read_text()


@pytest.mark.parametrize("is_trusted", [True, False])
def test_apt_downloads_the_package_only_with_the_right_key(repository, keyring, tmp_path, is_trusted):
    url, key = repository
    for directory in ("etc/apt", "var/lib/apt/lists/partial", "var/cache/apt"):
        (tmp_path / directory).mkdir(parents=True)
    key = key if is_trusted else keyring / "stranger.asc"
    (tmp_path / "etc/apt/sources.list").write_text(f"deb [signed-by={key}] {url}/deb ./\n")
    (tmp_path / "apt.conf").write_text(f'Dir "{tmp_path}"; APT::Sandbox::User "root";\n')
    apt = partial(run, "apt-get", cwd=tmp_path, APT_CONFIG=tmp_path / "apt.conf")
    errors = apt("update").stderr + apt("download", "standfast").stderr
    assert bool(list(tmp_path.glob("standfast_*.deb"))) == is_trusted, errors
    assert ("is not signed" in errors) != is_trusted


@pytest.mark.parametrize("is_trusted", [True, False])
def test_dnf_and_rpm_accept_only_the_right_key(repository, keyring, tmp_path, is_trusted):
    url, key = repository
    (package,) = key.parent.glob("rpm/*.rpm")
    key = key if is_trusted else keyring / "stranger.asc"
    (tmp_path / "standfast.repo").write_text(
        f"[standfast]\nname=Standfast\nbaseurl={url}/rpm\ngpgkey=file://{key}\nrepo_gpgcheck=1\n"
    )
    places = (f"--installroot={tmp_path}/root", f"--setopt=reposdir={tmp_path}", "--releasever=9")
    listing = run("dnf", *places, "--assumeyes", "list", "standfast")
    assert ("standfast.x86_64" in listing.stdout) == is_trusted, listing
    rpmkeys = partial(run, "rpmkeys", "--dbpath", tmp_path / "keys")
    rpmkeys("--import", key).check_returncode()
    assert ("signatures OK" in rpmkeys("--checksig", package).stdout) == is_trusted
