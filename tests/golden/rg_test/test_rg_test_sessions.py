"""rg_test: its texts, byte for byte, and a service that it really starts and stops. REWRITE=1 renews the files."""

import io
import os
import time
from pathlib import Path

import pytest
from tests.golden.transcript import difference, title_of, transcript

from standfast.command_line.rhcs import render_rhcs_help
from standfast.node.rg_test import main

HERE = Path(__file__).parent
DUMMY = Path("/usr/lib/ocf/resource.d/heartbeat/Dummy")
COMMANDS: dict[str, tuple[str, ...]] = {
    "test-seed": ("test", "seed.xml"),
    "test-grown": ("test", "grown.xml"),
    "noop-start": ("noop", "seed.xml", "start", "service", "VirtualHTTP"),
    "noop-stop": ("noop", "seed.xml", "stop", "service", "VirtualHTTP"),
    "noop-status": ("noop", "seed.xml", "status", "service", "VirtualHTTP"),
    "noop-part": ("noop", "seed.xml", "start", "ip", "10.1.4.150"),
    "noop-unknown": ("noop", "seed.xml", "start", "ip", "10.1.4.1"),
    "delta-seed": ("delta", "seed.xml", "seed-changed.xml"),
    "delta-grown": ("delta", "seed.xml", "grown.xml"),
    "delta-shrunk": ("delta", "grown.xml", "seed.xml"),
}
SCRIPT = """#!/bin/sh
echo "$1" >>"{log}"
[ "$1" != status ] || [ -e "{log}.runs" ]
"""


def rg_test(*argv: str, environ: dict[str, str] | None = None) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return main(argv, environ or {}, out, err), out.getvalue(), err.getvalue()


@pytest.mark.parametrize("name", COMMANDS)
def test_text_is_as_before(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(HERE)
    golden = HERE / f"{name}.txt"
    status, out, err = rg_test(*COMMANDS[name])
    own = "\n".join(line for line in out.splitlines() if not line.startswith("Loading resource rule from "))
    seen = transcript(
        title_of(golden),
        ("rg_test", *COMMANDS[name]),
        out=f"{own}\n",
        err="".join(line for line in err.splitlines(keepends=True) if "resource rules" not in line),
        status=status,
    )
    assert difference(golden, seen) == ""


def service(folder: Path) -> Path:
    """A cluster.conf with one service, whose script writes down what it is asked."""
    script = folder / "script"
    script.write_text(SCRIPT.format(log=folder / "log"))
    script.chmod(0o755)
    conf = (HERE / "seed.xml").read_text()
    conf = conf.replace('<ip address="10.1.4.150" monitor_link="1"/>', "")
    path = folder / "cluster.conf"
    path.write_text(conf.replace("/etc/init.d/httpd", str(script)))
    return path


def test_service_is_really_started_checked_and_stopped(tmp_path: Path) -> None:
    conf = str(service(tmp_path))
    environ = {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(tmp_path)}
    results = [
        rg_test("test", conf, operation, "service", "VirtualHTTP", environ=environ)
        for operation in ("start", "status", "stop")
    ]
    (tmp_path / "log.runs").touch()
    good = rg_test("test", conf, "status", "service", "VirtualHTTP", environ=environ)
    assert [status for status, _, _ in (*results, good)] == [0, 1, 0, 0]
    assert "Start of VirtualHTTP complete\n" in results[0][1]
    assert '<5> status on script "http" returned 1' in results[1][1]
    assert "Status check of VirtualHTTP failed\n" in results[1][1]
    assert "Status of VirtualHTTP is good\n" in good[1]
    assert (tmp_path / "log").read_text().split()[0] == "start"


def test_agents_of_a_directory_come_before_ours(tmp_path: Path) -> None:
    agent = tmp_path / "mine.sh"
    agent.write_text(
        "#!/bin/sh\n"
        'echo \'<resource-agent name="ip"><parameters><parameter name="address" primary="1"/></parameters>\'\n'
        "echo '<actions><action name=\"start\"/></actions></resource-agent>'\n"
    )
    agent.chmod(0o755)
    status, out, err = rg_test(str(tmp_path), "rules")
    assert (status, f"Using {tmp_path} as resource agent path\n" in err) == (0, True)
    assert f"Loading resource rule from {agent}\n" in out
    assert "Agent: mine.sh\n" in out
    assert 'Resource Rules for "service"\n' in out


def test_services_are_shown_whatever_the_file_lacks_beside_them(tmp_path: Path) -> None:
    conf = tmp_path / "cluster.conf"
    rm = '<rm><service name="web"><ip address="{}"/></service></rm>'
    conf.write_text(f"<cluster>{rm.format('10.1.4.150')}</cluster>")
    status, out, err = rg_test("test", str(conf))
    assert (status, [line for line in err.splitlines() if "error" in line]) == (0, [])
    assert 'service {\n  name = "web";' in out
    conf.write_text(f"<cluster>{rm.format('here')}</cluster>")
    status, out, err = rg_test("test", str(conf))
    assert (status, [line for line in err.splitlines() if ": error: " in line]) == (
        1,
        [f'{conf}:1:38: error: service web: ip address "here" is not an IP address [I90]'],
    )


def test_file_that_cannot_be_used_is_an_error(tmp_path: Path) -> None:
    status, _, err = rg_test("test", str(tmp_path / "nowhere"))
    assert (status, err.splitlines()[-1]) == (1, f"Error parsing {tmp_path / 'nowhere'}")


@pytest.mark.parametrize("words", [(), ("test",), ("noop", "a", "eat", "b", "c"), ("delta", "a")])
def test_anything_else_is_answered_with_the_usage(words: tuple[str, ...]) -> None:
    assert rg_test(*words)[:2] == (1, render_rhcs_help("rg_test"))


@pytest.mark.parametrize("enforced", ["", '__enforce_timeouts="1"'])
def test_agent_is_told_how_long_cluster_conf_lets_it_run(tmp_path: Path, enforced: str) -> None:
    path = service(tmp_path)
    slow = tmp_path / "slow"
    told = "$STANDFAST_DEADLINE $OCF_RESKEY_RGMANAGER_meta_timeout"
    slow.write_text(f'#!/bin/sh\necho "{told}" >{tmp_path}/told\n')
    slow.chmod(0o755)
    script = f'<script name="slow" file="{slow}" {enforced}><action name="start" timeout="1h"/></script>'
    path.write_text(path.read_text().replace("</service>", f"{script}</service>"))
    environ = {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(tmp_path)}
    assert rg_test("test", str(path), "start", "script", "slow", environ=environ)[0] == 0
    deadline, timeout = (tmp_path / "told").read_text().split()
    assert 1800 < float(deadline) - time.monotonic() <= 3600
    assert timeout == "3600"


@pytest.mark.system
@pytest.mark.skipif(not DUMMY.exists(), reason="resource-agents is not installed")
def test_agent_of_the_distribution_is_run_with_the_others_and_remembers_its_start(tmp_path: Path) -> None:
    path = service(tmp_path)
    path.write_text(path.read_text().replace("</service>", '<ocf.heartbeat.Dummy name="d"/></service>'))
    environ = {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(tmp_path)}

    def dummy(operation: str) -> tuple[int, str, str]:
        return rg_test("test", str(path), operation, "ocf.heartbeat.Dummy", "d", environ=environ)

    assert "no agent" not in rg_test("test", str(path))[2]
    assert (
        "[start] ocf.heartbeat.Dummy:d\n" in rg_test("noop", str(path), "start", "service", "VirtualHTTP")[1]
    )
    assert [dummy(operation)[0] for operation in ("status", "start", "status", "stop", "status")] == [
        1,
        0,
        0,
        0,
        1,
    ]


def test_scripts_find_our_own_commands(tmp_path: Path) -> None:
    path = service(tmp_path)
    look = "for name in clulog clustat clufindhostname; do command -v $name; done"
    (tmp_path / "script").write_text(f"#!/bin/sh\n{look} >{tmp_path}/found\n")
    environ = {"PATH": "/usr/bin:/bin", "STANDFAST_PREFIX": str(tmp_path)}
    assert rg_test("test", str(path), "start", "service", "VirtualHTTP", environ=environ)[0] == 0
    names = [Path(line).name for line in (tmp_path / "found").read_text().splitlines()]
    assert names == ["clulog", "clustat", "clufindhostname"]


def test_listing_masks_passwords(tmp_path: Path) -> None:
    path = service(tmp_path)
    process = '<process name="p" command="/bin/app --password b0gus"/>'
    path.write_text(path.read_text().replace("</service>", f"{process}</service>"))
    _, out, err = rg_test("test", str(path))
    assert (out.count("--password ****"), "b0gus" in out + err) == (2, False)
