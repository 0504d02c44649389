"""standfast fence check --file, with an agent that records what it is asked to do."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

AGENT = """#!/bin/sh
here=$(dirname "$0")
if [ "$2" = metadata ]; then exec cat "$here/metadata"; fi
input=$(cat)
echo "$input" | grep '^action=' >>"$here/actions" || echo default >>"$here/actions"
case "$input" in
*action=list*) printf '1,vapp1\\n2,vapp1\\n' ;;
*plug=3*) exit 2 ;;
*plug=4*) echo "Login as admin:hush failed"; exit 1 ;;
esac
"""
METADATA = """<resource-agent name="fence_pdu">
<parameters><parameter name="plug"/><parameter name="password"/><parameter name="action"/></parameters>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="status"/><action name="list"/></actions>
</resource-agent>"""


@pytest.fixture
def conf(tmp_path: Path) -> Path:
    agent = tmp_path / "fence_pdu"
    agent.write_text(AGENT)
    agent.chmod(0o755)
    (tmp_path / "metadata").write_text(METADATA)
    nodes = "".join(
        f'<clusternode name="vapp{n}" nodeid="{n}"><fence><method name="1">'
        f'<device name="pdu" plug="{n}" action="off"/></method></fence></clusternode>'
        for n in range(1, 5)
    )
    (tmp_path / "cluster.conf").write_text(
        f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes><fencedevices>'
        f'<fencedevice name="pdu" agent="{agent}" password="hush"/></fencedevices></cluster>'
    )
    return tmp_path / "cluster.conf"


def run_test(conf: Path, *options: str) -> subprocess.CompletedProcess[str]:
    command = (Path(sys.executable).with_name("standfast"), "fence", "check", "--file", conf, *options)
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_devices_are_only_queried_and_each_defect_is_named(conf: Path) -> None:
    result = run_test(conf, "--json")
    paths = [row["path"] for row in json.loads(result.stdout)]
    assert (result.returncode, [path["proof"] for path in paths]) == (1, ["unproven", *["failed"] * 3])
    assert "vapp1" in paths[1]["text"]
    assert "reports the running node vapp3 as off" in paths[2]["text"]
    assert "Login as" in paths[3]["text"]
    assert "hush" not in result.stdout
    assert set((conf.parent / "actions").read_text().split()) == {"action=status", "action=list"}


def test_node_may_be_declared_off(conf: Path) -> None:
    result = run_test(conf, "--node", "vapp3", "--may-be-off")
    assert (result.returncode, result.stdout) == (0, "vapp3: pdu: unproven\n")


def test_agent_without_metadata_is_not_run_because_it_might_fence(conf: Path) -> None:
    (conf.parent / "metadata").unlink()
    assert "not checked" in run_test(conf, "--node", "vapp1").stdout
    assert not (conf.parent / "actions").exists()


def test_unknown_device_and_invalid_file_are_errors(conf: Path) -> None:
    result = run_test(conf, "--device", "other")
    assert (result.returncode, "no fence device to test" in result.stderr) == (2, True)
    conf.write_text("<cluster")
    result = run_test(conf)
    assert (result.returncode, "cluster.conf:1" in result.stderr) == (2, True)
