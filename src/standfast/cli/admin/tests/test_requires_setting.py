"""The warning about missing fence devices follows `requires`, and never refuses the edit of a service."""

import json

import pytest

from standfast.cli.admin.tests.test_editing_commands import CONF, run
from standfast.conf.load import load

VIP = {
    "name": "vip",
    "settings": {"requires": "quorum"},
    "resources": [{"agent": "ip", "settings": {"address": "192.0.2.9/24"}}],
}


def lacks_devices(file):
    return any(finding.code == "I41" for finding in load("f", file.read_bytes()).findings)


@pytest.mark.parametrize(
    "edit",
    ["service create db --resource systemd name=db", "service set vip requires=", "service delete vip"],
)
def test_warning_returns_with_the_need_for_fencing(tmp_path, edit):
    file, declared = tmp_path / "cluster.conf", tmp_path / "declared.json"
    file.write_text(CONF)
    declared.write_text(json.dumps({"services": [VIP]}))
    run(file, f"config declare {declared}")
    assert not lacks_devices(file)
    run(file, edit)
    assert lacks_devices(file)
