"""clulog and clufindhostname: what scripts of old get from them."""

import io
import re
import socket
from pathlib import Path

import pytest

from standfast.cli.rhcs import clufindhostname, clulog

CONF = '<cluster name="c" config_version="1">{}</cluster>'
OF_RHEL_5 = '<rm log_level="3" log_facility="daemon"/>'
OF_RHEL_6 = '<logging syslog_priority="notice" syslog_facility="local1">{}</logging>'


class Log:
    """A syslog daemon below a prefix."""

    def __init__(self, prefix: Path) -> None:
        (prefix / "dev").mkdir()
        self.environ = {"STANDFAST_PREFIX": str(prefix)}
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.bind(str(prefix / "dev/log"))

    def after(self, *argv: str) -> tuple[int, str, str]:
        """Run clulog; return its status, what was logged, and what it said on standard error."""
        out, err = io.StringIO(), io.StringIO()
        status = clulog.main(argv, self.environ, out, err)
        try:
            line = self.socket.recv(65536).decode()
        except BlockingIOError:
            line = ""
        return status, re.sub(r">\w{3} [ \d]\d \d\d:\d\d:\d\d ", ">", line), err.getvalue()


@pytest.fixture(name="log")
def _log(tmp_path: Path) -> Log:
    return Log(tmp_path)


@pytest.mark.parametrize(
    ("argv", "line"),
    [
        (("-m", "ip", "-s", "5", "-p", "7", "Link is down"), "<165>rgmanager[7]: [ip] Link is down"),
        (("-m", "rgmanager", "-s", "err", "-p", "7", "no"), "<163>rgmanager[7]: no"),
        (("-s", "3", "-f", "daemon", "-n", "web", "-p", "7", "down"), "<27>web[7]: down"),
        (("-l", "4", "-p", "7", "two\nlines; $(x)"), "<164>rgmanager[7]: two lines; $(x)"),
    ],
)
def test_message_goes_to_the_systems_log(log: Log, argv: tuple[str, ...], line: str) -> None:
    assert log.after(*argv) == (0, line, "")


@pytest.mark.parametrize(
    ("conf", "facility", "level"),
    [
        ("", "local4", 6),
        (OF_RHEL_5, "daemon", 3),
        (OF_RHEL_5 + OF_RHEL_6.format(""), "local1", 5),
        (OF_RHEL_6.format('<logging_daemon name="RGManager" syslog_facility="user" debug="on"/>'), "user", 7),
        (OF_RHEL_6.format('<logging_daemon name="fenced" syslog_priority="err"/>'), "local1", 5),
        ('<rm log_level="many" log_facility="mine"/>', "local4", 6),
        ("<", "local4", 6),
    ],
)
def test_facility_and_level_of_the_configuration_hold(
    log: Log, tmp_path: Path, conf: str, facility: str, level: int
) -> None:
    (tmp_path / "etc/cluster").mkdir(parents=True)
    (tmp_path / "etc/cluster/cluster.conf").write_text(CONF.format(conf))
    priority = 8 * clulog.FACILITIES[facility] + level
    assert log.after("-p", "7", "-s", str(level), "said")[1] == f"<{priority}>rgmanager[7]: said"
    assert log.after("-s", str(level + 1), "quiet")[1] == ""


def test_without_a_log_the_text_is_not_lost(tmp_path: Path) -> None:
    err = io.StringIO()
    status = clulog.main(["-s", "1", "fire"], {"STANDFAST_PREFIX": str(tmp_path)}, io.StringIO(), err)
    assert (status, "not logged: fire\n" in err.getvalue()) == (0, True)


@pytest.mark.parametrize(
    ("argv", "status"), [(("-s", "5"), 1), (("-s", "9", "x"), 1), (("-h",), 0), (("-y",), 0)]
)
def test_command_line_that_says_nothing_is_answered_with_the_usage(
    log: Log, argv: tuple[str, ...], status: int
) -> None:
    assert log.after(*argv)[:2] == (status, "")


def found(*argv: str) -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    return clufindhostname.main(argv, out, err), out.getvalue(), err.getvalue()


def test_host_is_found_by_its_name_and_by_its_address() -> None:
    status, name, err = found("-n", "localhost")
    assert (status, name.startswith("localhost"), err) == (0, True, "")
    assert found("-i", "127.0.0.1")[0] == 0


@pytest.mark.parametrize("argv", [("-i", "1.2.3"), ("-i", "no"), ("-n", "no such host"), ("-n", "")])
def test_host_that_is_not_found_is_status_2(argv: tuple[str, ...]) -> None:
    assert found(*argv) == (2, "", "")


def test_wrong_command_lines_are_answered_as_in_rhcs() -> None:
    assert found() == (1, "", "Usage: clufindhostname [-i ip_addr] [-n ip_name]\n")
    assert found("-y", "x") == (0, "", "clufindhostname: invalid option -- 'y'\n")
