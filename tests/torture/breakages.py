"""The planted bugs that the torture test must find, in addition to those of the simulator."""

from pathlib import Path

from msgspec import toml
from tests.simulation.breakages import Breakage

TORTURE_BREAKAGES = tuple(
    breakage
    for file in sorted(Path(__file__).parent.glob("*/breakages.toml"))
    for breakage in toml.decode(file.read_bytes(), type=dict[str, tuple[Breakage, ...]])["breakage"]
)
