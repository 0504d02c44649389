"""The tests of tests/boot/test_founding_document.py on emulated machines, which boot by PXE."""

import pytest
from tests.boot.test_founding_document import *  # noqa: F403 - its tests and fixtures

pytestmark = [pytest.mark.lab, pytest.mark.timeout(7200)]


@pytest.fixture(scope="module")
def containers() -> bool:
    return False
