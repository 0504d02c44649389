"""The unit files: systemd understands them, they know the exit statuses of programs, and are installed where it looks."""

import configparser
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from standfast.node.daemon.exit_reason import ExitStatus
from standfast.ricci.program import REFUSED

pytestmark = pytest.mark.system

ROOT = Path(__file__).resolve().parents[2]
UNIT = ROOT / "systemd/standfastd.service"
AGENT = ROOT / "systemd/standfast-ricci.service"
CONSOLE = ROOT / "systemd/standfast-console.service"
LOGIND = ROOT / "systemd/logind.conf.d/zz-standfast.conf"
DEVICE = ROOT / "systemd/corosync-qdevice.service.d/standfast.conf"
DROP_IN = ROOT / "systemd/corosync.service.d/standfast.conf"
LIBVIRT_UNITS = ("libvirtd", "virtqemud", "virtxend")  # one of them starts the guests that have autostart
GUESTS = ROOT / "systemd/libvirt-guests.service.d/standfast.conf"
ENGINE_UNIT = (
    "[Service]\nExecStart=/bin/true\n"  # stands for those of others, which need not be installed here
)


def settings(section: str, unit: Path = UNIT) -> configparser.SectionProxy:
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    parser.optionxform = str  # type: ignore[assignment, method-assign]
    parser.read_string(unit.read_text())
    return parser[section]


def verify(folder: Path, text: str, name: str = "standfastd") -> subprocess.CompletedProcess[str]:
    """Let systemd judge a unit; the program's own folder stands for those where systemd looks for programs."""
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is not there (package systemd)")
    program = Path(sys.executable).parent / name
    unit = folder / f"{name}.service"
    unit.write_text(text.replace(f"ExecStart={name}", f"ExecStart={program}"))
    (folder / "corosync.service").write_text(ENGINE_UNIT)
    return subprocess.run(
        ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", str(unit)],
        capture_output=True,
        check=False,
        env={"PATH": "/usr/bin:/bin", "SYSTEMD_UNIT_PATH": f"{folder}:"},
        text=True,
        timeout=60,
    )


def test_systemd_finds_nothing_wrong_with_the_unit(tmp_path: Path) -> None:
    done = verify(tmp_path, UNIT.read_text())
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_systemd_finds_nothing_wrong_with_the_agents_unit(tmp_path: Path) -> None:
    done = verify(tmp_path, AGENT.read_text(), "standfast-ricci")
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.parametrize("word", ["console", "metrics", "alerts"])
def test_systemd_finds_nothing_wrong_with_the_unit_of_a_word(tmp_path: Path, word: str) -> None:
    program = Path(sys.executable).with_name("standfast")
    text = (
        CONSOLE.with_stem(f"standfast-{word}")
        .read_text()
        .replace("ExecStart=standfast ", f"ExecStart={program} ")
    )
    done = verify(tmp_path, text, f"standfast-{word}")
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_agent_that_cannot_have_its_port_stays_off_and_what_it_began_continues() -> None:
    service = settings("Service", AGENT)
    assert service["RestartPreventExitStatus"].split() == ["2", str(REFUSED)]
    assert service["KillMode"] == "process"


def test_systemd_would_have_found_a_misspelt_setting(tmp_path: Path) -> None:
    done = verify(tmp_path, UNIT.read_text().replace("KillMode=", "KilMode="))
    assert "'KilMode'" in done.stderr


@pytest.mark.parametrize("name", ["corosync", "libvirt-guests", *LIBVIRT_UNITS])
def test_systemd_finds_nothing_wrong_with_what_units_of_others_do_first(tmp_path: Path, name: str) -> None:
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is not there (package systemd)")
    unit = tmp_path / f"{name}.service"
    unit.write_text(ENGINE_UNIT)
    shutil.copytree(ROOT / f"systemd/{name}.service.d", tmp_path / f"{name}.service.d")
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", str(unit)],
        capture_output=True,
        check=False,
        env={"PATH": "/usr/bin:/bin", "SYSTEMD_UNIT_PATH": f"{tmp_path}:"},
        text=True,
        timeout=60,
    )
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_daemon_comes_back_after_a_crash_and_not_where_somebody_must_look_first() -> None:
    service = settings("Service")
    prevented = {int(status) for status in service["RestartPreventExitStatus"].split()}
    assert service["Restart"] == "on-failure"
    assert prevented == set(ExitStatus) - {ExitStatus.CLEAN, ExitStatus.FAILURE}


def test_agents_and_services_are_left_alone_when_the_daemon_ends() -> None:
    service = settings("Service")
    assert [service[name] for name in ("KillMode", "OOMPolicy", "SendSIGKILL")] == [
        "process",
        "continue",
        "no",
    ]


def test_daemon_leaves_no_core_with_passwords_and_services_may() -> None:
    assert settings("Service")["LimitCORE"] == "0:infinity"


def test_death_of_corosync_is_handled_by_the_daemon_alone() -> None:
    unit = settings("Unit")
    assert "corosync.service" in unit["After"].split()
    assert unit["Requires"] == "corosync.service"
    assert "BindsTo" not in unit


@pytest.mark.parametrize("name", ["cman", "rgmanager"])
def test_stage_units_are_valid(tmp_path: Path, name: str) -> None:
    done = verify(tmp_path, UNIT.with_stem(name).read_text(), name)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_daemon_stops_before_storage() -> None:
    unit = settings("Unit")
    assert {"drbd.service", "resource-agents-deps.target"} <= set(unit["After"].split())
    assert "resource-agents-deps.target" in unit["Wants"].split()
    assert {"target.service", "rtslib-fb-targetctl.service"} <= set(unit["After"].split())


def test_unit_is_installed_where_systemd_looks(tmp_path: Path) -> None:
    subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(tmp_path)],
        capture_output=True,
        check=True,
        cwd=ROOT,
        timeout=60,
    )
    (wheel,) = tmp_path.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        placed = {name.partition("/data/lib/systemd/")[2]: archive.read(name) for name in archive.namelist()}
        assert placed["system/standfastd.service"] == UNIT.read_bytes()
        assert placed["system/standfast-ricci.service"] == AGENT.read_bytes()
        assert placed["system/standfast-console.service"] == CONSOLE.read_bytes()
        assert {"system/standfast-metrics.service", "system/standfast-alerts.service"} <= placed.keys()
        shared = {name.partition("/data/share/standfast/monitoring/")[2] for name in archive.namelist()}
        assert shared == {"", "standfast.rules.yml", "standfast.grafana.json", "REDHAT-CLUSTER-MIB.txt"}
        assert placed["system/corosync.service.d/standfast.conf"] == DROP_IN.read_bytes()
        assert placed["system/corosync-qdevice.service.d/standfast.conf"] == DEVICE.read_bytes()
        assert placed["system/libvirt-guests.service.d/standfast.conf"] == GUESTS.read_bytes()
        assert b"\nBefore=standfastd.service\n" in placed["system/drbd@.service.d/standfast.conf"]
        (same,) = {placed[f"system/{name}.service.d/standfast.conf"] for name in LIBVIRT_UNITS}
        assert b"standfast claim-guests" in same
        assert placed["logind.conf.d/zz-standfast.conf"] == LOGIND.read_bytes()
        packages = {name.split("/")[1] for name in archive.namelist() if name.startswith("standfast/")}
        assert packages & {"lab", "manual", "simulation"} == {"lab"}
