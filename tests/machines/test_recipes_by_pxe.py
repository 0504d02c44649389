"""The tests of tests/boot/test_diskless_recipes.py on emulated machines, which boot by PXE."""

import pytest
from tests.boot.test_diskless_recipes import *  # noqa: F403 - its tests and fixtures

pytestmark = [pytest.mark.lab, pytest.mark.timeout(7200)]


@pytest.fixture(scope="module")
def containers() -> bool:
    return False
