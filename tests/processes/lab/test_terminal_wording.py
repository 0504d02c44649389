"""On a terminal, the primary commands print no internal names, whether they succeed or fail."""

import pytest
from tests.wording.transcript import SCRIPTS, run_script

pytestmark = pytest.mark.lab

LONG = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.mark.parametrize(
    "name", [pytest.param(one, marks=[] if one == "everyday" else LONG) for one in SCRIPTS]
)
def test_output_has_no_internal_names(name, folder, namespaces_allowed):
    faults = {one.line: found for one in run_script(name, folder.parent) if (found := one.list_faults())}
    assert faults == {}
