"""Standfast works with the hashes of RHEL's Python, with and without FIPS mode."""

import asyncio
import hashlib
import os
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest
from tests.processes.daemon.rig import Node, rig
from tests.processes.ricci.test_ricci_agent import agent, new_code
from tests.support.rhel_hashes import build_environment, refuse

from standfast.boot.image.store import _hash_image_file
from standfast.checksums import PortableBlake2b, compute_checksum
from standfast.console.accounts.passwords import hash_password, verify_password
from standfast.console.certificate import make_certificate
from standfast.console.http_errors import RequestError
from standfast.console.nodes.connection import AgentAddress, ClientIdentity
from standfast.console.nodes.pairing import pair
from standfast.errors import StandfastError


def run_restricted(program: str, directory: Path, *, fips: bool = True) -> str:
    environment = os.environ | build_environment(directory, fips=fips)
    done = subprocess.run(
        (sys.executable, "-c", program), env=environment, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


@pytest.mark.parametrize("size", [1, 2, 4, 6, 8, 16, 64])
def test_portable_checksum_equals_blake2b_after_every_part(size: int) -> None:
    random = Random(size)
    portable, native = PortableBlake2b(size), hashlib.blake2b(digest_size=size)
    for length in (0, 127, 1, 0, 128, 256, 1, *random.choices(range(400), k=20)):
        part = random.randbytes(length)
        portable.update(part)
        native.update(part)
        assert portable.digest() == native.digest()


def test_checksums_keep_their_released_values_in_fips_mode(tmp_path: Path) -> None:
    program = """from standfast.checksums import compute_checksum, start_checksum
tally = start_checksum(6)
tally.update(b"abc")
print(compute_checksum(b"abc", 6), tally.digest().hex())"""
    found = {*run_restricted(program, tmp_path).split(), compute_checksum(b"abc", 6)}
    assert found == {hashlib.blake2b(b"abc", digest_size=6).hexdigest()}


@pytest.mark.parametrize("fips", [False, True])
def test_daemon_loads_where_hashlib_needs_openssl(tmp_path: Path, fips: bool) -> None:
    program = 'import sys; from standfast.node.daemon import run; sys.argv = ["standfastd", "--help"]; run()'
    assert "--foreground" in run_restricted(program, tmp_path, fips=fips)


def test_password_from_fips_mode_works_in_both_modes(tmp_path: Path) -> None:
    program = f"""from standfast.console.accounts.passwords import hash_password, verify_password
assert not verify_password("an old secret", "{hash_password("an old secret")}")
assert verify_password("a new secret", stored := hash_password("a new secret"))
print(stored)"""
    stored = run_restricted(program, tmp_path)
    assert (verify_password("a new secret", stored), verify_password("wrong", stored)) == (True, False)


def test_doctor_accepts_an_openssl_in_fips_mode(tmp_path: Path) -> None:
    flag = tmp_path / "proc/sys/crypto/fips_enabled"
    flag.parent.mkdir(parents=True)
    flag.write_text("1\n")
    program = f"""from pathlib import Path
from standfast.cli.doctor.security_checks import check_security_modes
print(*(finding.grade for finding in check_security_modes(None, Path("{tmp_path}"))))"""
    assert run_restricted(program, tmp_path) == "ok"


def test_boot_server_explains_why_it_cannot_verify_images(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hashlib, "new", refuse)
    with pytest.raises(StandfastError, match="FIPS mode forbids"):
        _hash_image_file(Path(__file__), is_layer=False)


@pytest.mark.lab
@pytest.mark.system
def test_console_pairs_with_a_node_in_fips_mode(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    restricted, usual = build_environment(tmp_path, fips=True), Node.environment.fget
    monkeypatch.setattr(Node, "environment", property(lambda node: usual(node) | restricted))
    make_certificate(tmp_path / "console.pem", "localhost")
    identity = ClientIdentity(tmp_path / "console.pem", "office")
    with rig("vapp1") as cluster, agent(node := cluster.nodes[0]) as port:
        address, code = AgentAddress("127.0.0.1", port), new_code(node)
        assert [len(group) for group in code.split("-")] == [4, 4, 4]
        assert asyncio.run(pair(identity, address, code)).address == address

        monkeypatch.setattr("standfast.wire.management.pairing.scrypt", refuse)  # the console's OpenSSL
        assert asyncio.run(pair(identity, address, new_code(node))).address == address
        with pytest.raises(RequestError, match="only with nodes in FIPS mode"):
            asyncio.run(pair(identity, address, "K7QF-29XM"))
