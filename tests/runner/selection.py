"""A pytest plugin that selects the tests of a tier, and orders them for parallel runs."""

from collections import Counter
from pathlib import Path

import pytest
from tests.support.tiers import TIERS, find_file_tiers, get_directory_tier, get_tier


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", action="append", default=[], choices=TIERS, help="run only these tiers")


def pytest_configure(config: pytest.Config) -> None:
    config.option.loadscopereorder = False  # xdist keeps our order
    for tier in TIERS:
        config.addinivalue_line("markers", f"{tier}: belongs to the {tier} tier, whatever its directory")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not import the files of other tiers. Emulated machines run only if their tier or their file is named."""
    tiers = config.option.tier
    if get_directory_tier(collection_path, config.rootpath) == "machines":
        return "machines" not in tiers or None
    if tiers and collection_path.match("test_*.py"):
        return find_file_tiers(collection_path, config.rootpath).isdisjoint(tiers) or None
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select the tiers, and give all tests of a file to one worker, so that they can share a lab.

    Lab files start first, those with the longest timeout before the others, so that the workers finish together.
    """
    tiers = {item: get_tier(item) for item in items}
    for path, tier in {(item.path, tier) for item, tier in tiers.items()}:
        if (tier == "machines") != (get_directory_tier(path, config.rootpath) == "machines"):
            raise pytest.UsageError(
                f"{path}: a marker cannot move a test to or from the machines tier; move the test"
            )
        if tier == "machines" and tier not in (config.option.tier or TIERS):
            raise pytest.UsageError(f"{path} is in the machines tier; run it with --machines")
        if tier not in find_file_tiers(path, config.rootpath):
            raise pytest.UsageError(
                f"{path}: the {tier} tier would not find this file; write pytest.mark.{tier} in the file itself"
            )
    if chosen := config.option.tier:
        config.hook.pytest_deselected(items=[item for item in items if tiers[item] not in chosen])
        items[:] = [item for item in items if tiers[item] in chosen]
    timeouts: Counter[Path] = Counter()
    for item in items:
        if item.get_closest_marker("lab"):
            timeout = item.get_closest_marker("timeout")
            timeouts[item.path] = max(timeouts[item.path], timeout.args[0] if timeout else 1)
        if not item.get_closest_marker("xdist_group"):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
    items.sort(key=lambda item: -timeouts[item.path])
