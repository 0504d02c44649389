"""What others wrote is read in one place, and whatever it is, only one error comes of it."""

import ast
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec import Struct, msgpack

from standfast.decoding import UnreadableError, from_json, from_msgpack

SOURCE = Path(__file__).resolve().parents[2] / "src" / "standfast"
OWN_READERS = {
    "cli/events.py": "an event script must start at once, and reads what the daemon gives it",
    "cli/subcommand_process.py": "a program of ours",
    "client/_connection.py": "applications import it without msgspec",
    "node/attributes/pacemaker_client.py": "it runs without site-packages, to start quickly",
    "cli/doctor/probes.py": "a program of ours",
}
"""Modules that read JSON by themselves, and why."""


class Pet(Struct, frozen=True):
    name: str


@pytest.mark.parametrize(
    ("data", "said"),
    [
        pytest.param(b'{"name":"' + b"x" * 3_000_000 + b'"}', "it is longer than 3000000 bytes", id="long"),
        pytest.param(b'{"name":"rex","more":' + b"[" * 2_000_000, "it is nested too deeply", id="deep"),
        (b'{"name":"\xff"}', "Invalid UTF-8 encoded string"),
        (b'{"name":1}', "Expected `str`, got `int` - at `$.name`"),
        (b'{"name"', "Input data was truncated"),
    ],
)
def test_unreadable_input_raises_one_error_type(data: bytes, said: str) -> None:
    with pytest.raises(UnreadableError) as caught:
        from_json(data, Pet, bytes_max=3_000_000)
    assert str(caught.value) == said


def test_the_same_is_so_for_msgpack() -> None:
    decoder = msgpack.Decoder(Pet)
    for data in (b"\x81\xa4name\xa1\xff", b"\x82\xa4name\xa0\xa1x" + b"\x91" * 5000, b"\xc1", bytes(101)):
        with pytest.raises(UnreadableError):
            from_msgpack(data, decoder, bytes_max=100_000 if len(data) > 1000 else 100)


def decoding_calls(path: Path) -> bool:
    """Whether a module calls a decoder of JSON or msgpack itself."""
    source = path.read_text(encoding="utf-8")
    return ("json." in source or "msgpack." in source) and any(
        isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and isinstance(node.func.value, ast.Name)
        and (node.func.value.id, node.func.attr)
        in {("json", "decode"), ("json", "loads"), ("json", "load"), ("msgpack", "decode")}
        for node in ast.walk(ast.parse(source))
    )


def test_nobody_else_decodes() -> None:
    modules = (path for path in SOURCE.rglob("*.py") if "tests" not in path.parts)
    found = {str(path.relative_to(SOURCE)) for path in modules if decoding_calls(path)}
    assert found == set(OWN_READERS)


FIRST_USE_IN_THREADS = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor
from msgspec import defstruct
from standfast.decoding import from_json

def decode(kind):
    barrier.wait()
    return from_json(b'{"last": 1}', kind, bytes_max=100).last

sys.setswitchinterval(1e-6)
barrier = threading.Barrier(4)
with ThreadPoolExecutor(4) as pool:
    for _ in range(20):
        fields = [(f"f{n}", defstruct("Inner", [("x", "list[int]")]) | None, None) for n in range(50)]
        assert list(pool.map(decode, [defstruct("Outer", [*fields, ("last", int, 0)])] * 4)) == [1] * 4
"""


def test_threads_can_decode_a_type_for_the_first_time_together() -> None:
    assert subprocess.run((sys.executable, "-c", FIRST_USE_IN_THREADS), check=False).returncode == 0
