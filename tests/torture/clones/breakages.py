"""The planted bugs that the torture test of clones must find."""

from pathlib import Path

from msgspec import toml
from tests.simulation.breakages import Breakage

_FILE = Path(__file__).with_suffix(".toml")
CLONE_BREAKAGES = toml.decode(_FILE.read_bytes(), type=dict[str, tuple[Breakage, ...]])["breakage"]
