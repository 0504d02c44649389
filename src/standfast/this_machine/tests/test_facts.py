"""What is seen of a real machine: what its fence agents say of themselves."""

import shutil
from pathlib import Path

import pytest

from standfast.cli.rhcs.ccs_agents import list_fence_agents
from standfast.errors import ConfError
from standfast.linux.distribution import suggest_install
from standfast.linux.programs import SYSTEM_PATH
from standfast.this_machine.facts import load_with_machine_facts

pytestmark = pytest.mark.system

DUMMY = Path("/usr/lib/ocf/resource.d/heartbeat/Dummy")
DISK = next((path for path in sorted(Path("/dev").iterdir()) if path.is_block_device()), None)
CONF = """<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"><fence><method name="m">
<device name="d" socket="7"/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="d" agent="fence_ours" ipaddr="x" colour="red"/></fencedevices></cluster>
"""
METADATA = """<?xml version="1.0"?><resource-agent name="fence_ours"><parameters>
<parameter name="ip_addr"/><parameter name="ipaddr"/><parameter name="color"/></parameters>
<actions><action name="off"/></actions></resource-agent>"""


def agent(folder: Path, text: str) -> dict[str, str]:
    """Install the agent, and return the environment that has it."""
    program = folder / "fence_ours"
    program.write_text(f"#!/bin/sh\n{text}\n")
    program.chmod(0o755)
    return {"PATH": f"{folder}:/usr/bin:/bin"}


def test_installed_agent_is_asked_what_it_takes(tmp_path: Path) -> None:
    environ = agent(tmp_path, f"[ \"$1 $2\" = '-o metadata' ] && cat <<'EOF'\n{METADATA}\nEOF")
    socket, colour = load_with_machine_facts("f", CONF.encode(), environ).lines
    assert (
        socket
        == "f:2:18: warning: fence device d: fence_ours does not support socket, so it has no effect [I60]"
    )
    assert colour.endswith(
        'fence_ours does not support colour, so it has no effect; did you mean "color"? [I60]'
    )


@pytest.mark.parametrize(
    ("actions", "warned"),
    [
        ('<action name="reboot"/><action name="on" automatic="1"/>', True),
        ('<action name="on"/>', True),
        ('<action name="reboot"/><action name="on" automatic="0"/>', False),
    ],
)
def test_agent_says_whether_a_node_needs_its_access_back(tmp_path: Path, actions: str, warned: bool) -> None:
    metadata = METADATA.replace("</actions>", f"{actions}</actions>")
    lines = load_with_machine_facts(
        "f", CONF.encode(), agent(tmp_path, f"cat <<'EOF'\n{metadata}\nEOF")
    ).lines
    assert any("revokes storage access" in line for line in lines) is warned


def test_number_that_an_agent_wants_and_a_file_that_cannot_be_run_are_reported(tmp_path: Path) -> None:
    metadata = METADATA.replace('"color"/>', '"color"><content type="integer"/></parameter>')
    environ = agent(tmp_path, f"cat <<'EOF'\n{metadata}\nEOF")
    text = CONF.replace("colour", "color").encode()
    assert (
        'color "red" is not an integer, so fence_ours will fail'
        in load_with_machine_facts("f", text, environ).lines[1]
    )
    (tmp_path / "fence_ours").chmod(0o644)
    assert "fence_ours is not executable" in load_with_machine_facts("f", text, environ).lines[0]


def test_agent_that_says_nothing_is_no_reason_for_a_finding(tmp_path: Path) -> None:
    for text in ("exit 1", "echo '<resource-agent'", "kill -9 $$"):
        assert load_with_machine_facts("f", CONF.encode(), agent(tmp_path, text)).lines == ()


def test_program_that_is_no_fence_agent_is_not_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "metadata").write_text("precious")
    (line,) = load_with_machine_facts(
        "f", CONF.replace("fence_ours", "sort").encode(), {"PATH": "/usr/bin:/bin"}
    ).lines
    assert "sort is not run" in line
    with pytest.raises(ConfError, match="sort is not a fence agent"):
        list(list_fence_agents("sort", {"PATH": "/usr/bin:/bin"}))
    assert (tmp_path / "metadata").read_text() == "precious"  # sort -o metadata


def test_nodes_names_are_looked_up_for_the_addresses_of_services() -> None:
    service = '<rm><service name="s"><ip address="10.1.4.201"/></service></rm></cluster>'
    name = "0xa0104c9"  # which every resolver takes for 10.1.4.201
    text = CONF.replace('name="a"', f'name="{name}"').replace("</cluster>", service)
    lines = load_with_machine_facts("f", text.encode(), {"PATH": "/usr/bin:/bin"}).lines
    assert any(f"warning: ip 10.1.4.201 is the address of node {name}" in line for line in lines)


def test_resource_without_what_its_agent_needs_is_reported_to_be_left_out() -> None:
    service = '<rm><service name="s"><fs name="x"/><ip address="127.0.0.9"/></service></rm></cluster>'
    text = CONF.replace("fence_ours", "fence_lab").replace("</cluster>", service)
    found = [
        line
        for line in load_with_machine_facts("f", text.encode(), {"PATH": "/usr/bin:/bin"}).lines
        if "[I102]" in line
    ]
    assert len(found) == 1
    assert "fs x has no mountpoint and no device, so its service does not start" in found[0]


@pytest.mark.parametrize(
    ("resources", "told"),
    [
        ('<postgresql name="db"/>', "did you mean <postgres-8>? It supports every version"),
        ('<valkey name="db"/>', "did you mean <redis>?"),
        ("<nginx/>", "has no name, so its service does not start"),
        ('<cron name="c" command="/bin/true"/>', "cron c has no schedule"),
        ('<redis name="r"/><redis name="r"/>', 'name="r"'),
    ],
)
def test_server_by_another_name_or_without_its_own_is_reported(resources: str, told: str) -> None:
    text = CONF.replace("</cluster>", f'<rm><service name="s">{resources}</service></rm></cluster>')
    assert told in "\n".join(load_with_machine_facts("f", text.encode(), {"PATH": "/usr/bin:/bin"}).lines)


@pytest.mark.skipif(DISK is None, reason="this machine has no disk")
def test_disk_is_known_under_another_name(tmp_path: Path) -> None:
    (tmp_path / "other").symlink_to(DISK or "")
    names = (
        f'device="{name}" mountpoint="/{number}"' for number, name in enumerate((DISK, tmp_path / "other"))
    )
    services = "".join(
        f'<service name="{number}"><fs name="{number}" {one}/></service>' for number, one in enumerate(names)
    )
    text = CONF.replace("fence_ours", "fence_lab").replace("</cluster>", f"<rm>{services}</rm></cluster>")
    found = [
        line
        for line in load_with_machine_facts("f", text.encode(), {"PATH": "/usr/bin:/bin"}).lines
        if "[I111]" in line
    ]
    assert len(found) == 1
    assert f'device "{tmp_path}/other" is also used by fs "0"' in found[0]


@pytest.mark.skipif(not DUMMY.exists(), reason="resource-agents is not installed")
def test_agents_of_the_distribution_are_known() -> None:
    resources = '<rm><service name="s"><ocf.heartbeat.{} name="x"/></service></rm></cluster>'
    text = CONF.replace("fence_ours", "fence_lab").replace("</cluster>", resources)
    there, gone = (
        " ".join(
            load_with_machine_facts("f", text.replace("{}", name).encode(), {"PATH": "/usr/bin:/bin"}).lines
        )
        for name in ("Dummy", "Dumby")
    )
    assert "no agent" not in there
    assert "<ocf.heartbeat.Dumby>: this machine has no agent for it" in gone


def test_script_without_status_is_found_by_its_text(tmp_path: Path) -> None:
    script = tmp_path / "crane"
    service = f'<rm><service name="s"><script name="c" file="{script}"/></service></rm></cluster>'
    text = CONF.replace("</cluster>", service).encode()
    found = []
    for actions in ("start|stop) ;;", "start|stop|status) ;;"):
        script.write_text(f'#!/bin/sh\ncase "$1" in {actions} *) exit 3 ;; esac\n')
        found.append(
            [line for line in load_with_machine_facts("f", text, {"PATH": ""}).lines if "[I133]" in line]
        )
    assert [len(lines) for lines in found] == [1, 0]


@pytest.mark.skipif(not DUMMY.is_file(), reason="resource-agents is not installed")
def test_agent_that_needs_pacemaker_is_named() -> None:
    galera = '<rm><service name="s"><ocf.heartbeat.galera name="g"/></service></rm></cluster>'
    lines = load_with_machine_facts("f", CONF.replace("</cluster>", galera).encode(), {"PATH": ""}).lines
    assert any("ocf.heartbeat.galera g: its agent cannot run here" in line for line in lines)


def test_agent_whose_metadata_never_end_is_named_and_ended(tmp_path: Path) -> None:
    (line,) = load_with_machine_facts("f", CONF.encode(), agent(tmp_path, "exec yes '<parameter/>'")).lines
    assert "fence_ours did not finish printing its metadata" in line


@pytest.mark.parametrize(
    ("attributes", "told"),
    [
        ('schedule="@daily" timezone="UTC"', []),
        ('schedule="0 25 * * *"', ['schedule "0 25 * * *" cannot be read: bad hour']),
        ('schedule="0 2 * * *" timezone="Berlin"', ['timezone "Berlin" is not known']),
    ],
)
def test_time_that_a_job_cannot_read_is_an_error(attributes: str, told: list[str]) -> None:
    service = (
        f'<rm><service name="s"><cron name="c" command="/a" path="/b" {attributes}/></service></rm></cluster>'
    )
    loaded = load_with_machine_facts("f", CONF.replace("</cluster>", service).encode(), {"PATH": ""})
    found = [
        line.partition("error: cron c: ")[2].partition(";")[0] for line in loaded.lines if "[I136]" in line
    ]
    assert found == told


@pytest.mark.skipif(shutil.which("drbdadm", path=SYSTEM_PATH) is not None, reason="drbd-utils is installed")
def test_drbd_without_its_program_is_named_with_the_package(tmp_path: Path) -> None:
    service = '<rm><service name="s"><drbd name="d" resource="r0"/></service></rm></cluster>'
    text, environ = CONF.replace("</cluster>", service).encode(), {"PATH": str(tmp_path)}
    (line,) = (line for line in load_with_machine_facts("f", text, environ).lines if "drbd" in line)
    assert line.endswith(f"its service does not start here; {suggest_install('drbd-utils', 'run: ')} [I71]")
    (tmp_path / "drbdadm").touch(0o755)
    assert not any("drbd" in line for line in load_with_machine_facts("f", text, environ).lines)
