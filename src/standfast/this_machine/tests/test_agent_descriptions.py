"""What the resource agents of others say of themselves, for the checks of a cluster.conf."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.conf.syntax.document import list_rm_elements
from standfast.conf.syntax.parse import parse
from standfast.resources.agent_call import AGENT_DIRECTORY
from standfast.this_machine.agent_descriptions import describe_external_agents
from standfast.this_machine.facts import collect_machine_facts

pytestmark = pytest.mark.system

METADATA = """<resource-agent name="{}"><version>1.0</version><parameters>
<parameter name="{}" required="1"/><parameter name="size"/></parameters><actions/></resource-agent>"""
CONF = """<cluster><rm><service name="s"><ocf.our.Crane name="a"/><ocf.our.Gone name="b"/><winch name="c"/>
<ip address="10.1.4.1"/><broken name="d"/><cron name="e"/><nginx name="f"/></service></rm></cluster>"""


def put(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(0o755)


def test_agents_that_the_file_names_say_what_they_take(tmp_path: Path) -> None:
    described = '[ "$1" = meta-data ] && [ "$OCF_ROOT" = {} ] && cat <<EOF\n{}\nEOF'
    put(
        tmp_path / "ocf/resource.d/our/Crane",
        described.format(tmp_path / "ocf", METADATA.format("Crane", "hook")),
    )
    put(
        tmp_path / "cluster/winch.sh",
        described.format(tmp_path / "cluster", METADATA.format("winch", "name")),
    )
    put(tmp_path / "cluster/cron.sh", described.format(tmp_path / "cluster", METADATA.format("cron", "name")))
    put(tmp_path / "cluster/broken", "exit 1")
    for other in ("ip.sh", "unnamed.sh"):  # ours, and one that the file has not
        put(tmp_path / "cluster" / other, f"touch {tmp_path}/asked")
    found = describe_external_agents(
        list_rm_elements(parse("f", CONF.encode()).root), tmp_path / "cluster", tmp_path / "ocf"
    )
    assert {kind: [one.name for one in agent.parameters] for kind, agent in found.items()} == {
        "ocf.our.crane": ["name", "hook", "size"],
        "cron": ["name", "size"],  # ours gives way
        "winch": ["name", "size"],
    }
    assert [kind for kind, agent in found.items() if agent.hints] == ["ocf.our.crane"]
    assert not (tmp_path / "asked").exists()


@pytest.mark.skipif(
    os.geteuid() != 0 or not Path(AGENT_DIRECTORY).is_dir(), reason="root mounts over that folder"
)
def test_check_knows_an_agent_by_its_metadata_whatever_its_file_is_called(tmp_path: Path) -> None:
    folder = tmp_path / "cluster"
    for file, kind in (("mytomcat.sh", "tomcat"), ("apache.sh", "myapache"), ("mysql.sh~", "mysql")):
        put(folder / file, f"cat <<EOF\n{METADATA.format(kind, 'name')}\nEOF")
    put(folder / "dns.sh", "cat ${0%.sh}.metadata")
    (folder / "dns.metadata").write_text(METADATA.format("named", "name"))
    resources = "".join(f'<{kind} name="a"/>' for kind in ("tomcat", "apache", "myapache", "mysql", "named"))
    (tmp_path / "conf").write_text(
        '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
        f'<rm><service name="s">{resources}</service></rm></cluster>'
    )
    seeing = ("unshare", "--mount", "sh", "-ec", f'mount --bind "$0" {AGENT_DIRECTORY}; exec "$@"', folder)
    check = (*seeing, Path(sys.prefix, "bin/standfast"), "config", "check", tmp_path / "conf")
    said = subprocess.run(
        check, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    ).stdout
    shadowed = re.findall(rf"(\w+): the built-in agent is used instead of {AGENT_DIRECTORY}/(\S+);", said)
    assert (shadowed, "myapache" in said) == ([("tomcat", "mytomcat.sh"), ("named", "dns.sh")], False)


def test_watchdog_scripts_are_not_run_even_if_the_file_names_them(tmp_path: Path) -> None:
    name = "fence_scsi_check_hardreboot"
    for directory in ("bin", "cluster", "ocf/resource.d/our"):
        put(tmp_path / directory / name, f"touch {tmp_path}/ran")
    devices = f'<fencedevices><fencedevice name="d" agent="{name}"/></fencedevices>'
    document = parse("f", f"<cluster>{devices}<rm><{name}/><ocf.our.{name}/></rm></cluster>".encode())
    collect_machine_facts({"PATH": str(tmp_path / "bin")}, document)
    found = describe_external_agents(list_rm_elements(document.root), tmp_path / "cluster", tmp_path / "ocf")
    assert (found, (tmp_path / "ran").exists()) == ({}, False)
