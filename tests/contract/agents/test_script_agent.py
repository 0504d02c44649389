"""The script resource with real scripts: those that work, and every kind that does not."""

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.waiting import eventually

from standfast.wire.agent_calls import SHORT

NO_WRITE_S = 30


def run(
    tmp_path: Path, operation: str, descriptors: int = 1024, **parameters: str
) -> subprocess.CompletedProcess[str]:
    env = {f"OCF_RESKEY_{key}": value for key, value in parameters.items()}
    limited = ["prlimit", f"--nofile={descriptors}", sys.executable]
    return subprocess.run(
        [*limited, "-m", "standfast.agents.servers.script", operation],
        env=env | {"OCF_RESOURCE_INSTANCE": "script:http", "STANDFAST_PREFIX": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=NO_WRITE_S,
        check=False,
    )


def script(tmp_path: Path, text: str, mode: int = 0o755) -> str:
    path = tmp_path / "http"
    path.write_text(text)
    path.chmod(mode)
    return str(path)


def test_script_is_run_with_the_operation_and_the_environment(tmp_path: Path) -> None:
    text = f'#!/bin/sh\necho "$1 $OCF_RESKEY_service_name $OCF_RESOURCE_INSTANCE $PATH" >> {tmp_path}/seen\n'
    file = script(tmp_path, text)
    for operation in ("start", "status", "monitor", "stop"):
        ended = run(tmp_path, operation, file=file, service_name="VirtualHTTP")
        assert (ended.returncode, ended.stdout, ended.stderr) == (0, "", "")
    assert (tmp_path / "seen").read_text().splitlines() == [
        f"{operation} VirtualHTTP script:http /sbin:/usr/sbin:/bin:/usr/bin"
        for operation in ("start", "status", "status", "stop")
    ]


@pytest.mark.parametrize("operation", ["start", "stop", "status"])
def test_failing_script_is_reported_with_what_it_printed(tmp_path: Path, operation: str) -> None:
    file = script(tmp_path, "#!/bin/sh\necho port 80 is taken\necho by another >&2\nexit 7\n")
    ended = run(tmp_path, operation, file=file)
    assert (ended.returncode, ended.stderr) == (1, "")
    assert (
        ended.stdout
        == f"port 80 is taken\nby another\nscript:http: {file} {operation} returned 7: by another\n"
    )


@pytest.mark.parametrize(
    ("actions", "exit_code", "said"),
    [
        ("start|stop|status", 7, "status reports that it is not running"),
        ("start|stop", 1, "has no status action, so it cannot be monitored"),
    ],
)
def test_status_of_3_counts_only_from_a_script_that_knows_the_word(
    tmp_path: Path, actions: str, exit_code: int, said: str
) -> None:
    file = script(tmp_path, f'#!/bin/sh\ncase "$1" in {actions}) exit 3 ;; *) exit 3 ;; esac\n')
    ended = run(tmp_path, "status", file=file)
    assert (ended.returncode, said in ended.stdout) == (exit_code, True)


@pytest.mark.parametrize(
    "text",
    [
        '#!/bin/sh\nif [ "$1" = status ]; then exit 3; fi\n',
        f'#!{sys.executable}\nimport sys\nif sys.argv[1] == "status":\n    sys.exit(3)\n',
    ],
    ids=["shell", "python"],
)
def test_status_of_3_counts_from_a_script_that_compares_with_the_word(tmp_path: Path, text: str) -> None:
    assert run(tmp_path, "status", file=script(tmp_path, text)).returncode == 7


def test_status_of_3_counts_from_a_wrapper_once_its_status_has_said_that_it_runs(tmp_path: Path) -> None:
    control = tmp_path / "control"
    file = script(tmp_path, f'#!/bin/sh\nexec sh {control} "$@"\n')

    def ends(operation: str, *, answer: int) -> int:
        control.write_text(f"exit {answer}")
        return run(tmp_path, operation, file=file).returncode

    assert ends("status", answer=0) == 0  # as many do while their program is not installed
    assert (ends("start", answer=0), ends("status", answer=3)) == (0, 1)  # that may be its usage line
    assert (ends("status", answer=0), ends("stop", answer=1), ends("status", answer=3)) == (0, 1, 7)
    script(tmp_path, f'#!/bin/sh\nexec sh {control} another "$@"\n')
    assert ends("status", answer=3) == 1


def test_report_of_a_failure_leaves_out_what_earlier_operations_printed(tmp_path: Path) -> None:
    file = script(tmp_path, '#!/bin/sh\necho "$1"\n[ "$1" = start ]\n')
    run(tmp_path, "start", file=file)
    assert run(tmp_path, "stop", file=file).stdout == f"stop\nscript:http: {file} stop returned 1: stop\n"


def test_script_that_is_ended_by_a_signal_has_failed(tmp_path: Path) -> None:
    file = script(tmp_path, "#!/bin/sh\nkill -9 $$\n")
    ended = run(tmp_path, "start", file=file)
    assert (ended.returncode, ended.stdout) == (1, f"script:http: {file} start was terminated by signal 9\n")


def test_missing_script_is_not_installed(tmp_path: Path) -> None:
    ended = run(tmp_path, "start", file=f"{tmp_path}/http")
    assert (ended.returncode, ended.stdout) == (
        5,
        f"script:http: {tmp_path}/http does not exist on this node; install it there\n",
    )


def test_missing_httpd_script_names_that_of_debian(tmp_path: Path) -> None:
    (tmp_path / "apache2").touch()
    assert f"name for it is {tmp_path}/apache2" in run(tmp_path, "start", file=f"{tmp_path}/httpd").stdout


def test_missing_script_of_a_diskless_node_belongs_into_the_image(tmp_path: Path) -> None:
    (tmp_path / "etc/cluster").mkdir(parents=True)
    (tmp_path / "etc/cluster/boot-server.receipt").touch()
    assert "standfast boot image build" in run(tmp_path, "start", file=f"{tmp_path}/http").stdout


def test_script_below_a_file_is_not_installed(tmp_path: Path) -> None:
    file = script(tmp_path, "#!/bin/sh\n")
    assert run(tmp_path, "start", file=f"{file}/http").returncode == 5


@pytest.mark.parametrize(
    ("file", "sentence"),
    [
        ("", 'script has no file; add file="..."'),
        ("init.d/http", 'file "init.d/http" is not an absolute path; begin it with /'),
        ("/dev/null", "/dev/null is a device, not a script; set file to the script's path"),
        ("/etc", "/etc is a directory, not a script; set file to the script's path"),
    ],
)
def test_file_that_cannot_be_a_script_is_an_invalid_argument(
    tmp_path: Path, file: str, sentence: str
) -> None:
    ended = run(tmp_path, "status", file=file)
    assert (ended.returncode, ended.stdout) == (2, f"script:http: {sentence}\n")


def test_pipe_and_socket_are_invalid_arguments(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with socket.socket(socket.AF_UNIX) as bound:
        bound.bind(str(tmp_path / "socket"))
        codes = [run(tmp_path, "start", file=f"{tmp_path}/{name}").returncode for name in ("pipe", "socket")]
    assert codes == [2, 2]


def test_script_that_is_not_executable_names_the_remedy(tmp_path: Path) -> None:
    file = script(tmp_path, "#!/bin/sh\n", mode=0o644)
    ended = run(tmp_path, "start", file=file)
    assert (ended.returncode, ended.stdout) == (
        4,
        f"script:http: {file} is not executable; fix it with: chmod +x {file}\n",
    )


def test_empty_script_fails(tmp_path: Path) -> None:
    file = script(tmp_path, "")
    ended = run(tmp_path, "start", file=file)
    assert (ended.returncode, ended.stdout) == (
        2,
        f"script:http: {file} is empty; it must implement start, stop and status\n",
    )


def test_script_without_interpreter_line_is_run_by_a_shell(tmp_path: Path) -> None:
    file = script(tmp_path, f"touch {tmp_path}/$1\n")
    assert run(tmp_path, "start", file=file).returncode == 0
    assert (tmp_path / "start").exists()


def test_script_whose_interpreter_is_missing_reports_it(tmp_path: Path) -> None:
    ended = run(tmp_path, "start", file=script(tmp_path, "#!/usr/bin/no-such-shell\n"))
    assert ended.returncode == 5
    assert "does not exist; fix its #! line" in ended.stdout


def test_value_with_shell_characters_is_only_a_value(tmp_path: Path) -> None:
    ended = run(tmp_path, "start", file=f"/bin/true; touch {tmp_path}/harm")
    assert ended.returncode == 5
    assert not (tmp_path / "harm").exists()


def test_validate_all_judges_the_file_and_runs_nothing(tmp_path: Path) -> None:
    file = script(tmp_path, f"#!/bin/sh\ntouch {tmp_path}/ran\n")
    assert run(tmp_path, "validate-all", file=file).returncode == 0
    assert run(tmp_path, "validate-all", file=f"{file}.old").returncode == 5
    assert not (tmp_path / "ran").exists()


def test_output_is_kept_in_a_file_that_does_not_grow_for_ever(tmp_path: Path) -> None:
    file = script(tmp_path, "#!/bin/sh\nhead -c 600000 /dev/zero\n")
    for _ in range(4):
        assert run(tmp_path, "status", file=file, name="a/../b").returncode == 0
    (kept,) = (tmp_path / "run" / "standfast" / "scripts").iterdir()
    assert kept.name == "a%2F..%2Fb.out"
    assert kept.stat().st_size == 1_200_000


def test_script_runs_even_where_its_output_cannot_be_kept(tmp_path: Path) -> None:
    (tmp_path / "run").write_text("not a folder")
    file = script(tmp_path, f"#!/bin/sh\necho words\ntouch {tmp_path}/ran\nexit 1\n")
    ended = run(tmp_path, "start", file=file)
    assert ended.returncode == 1
    assert "the output of the program is lost" in ended.stdout
    assert (tmp_path / "ran").exists()


def test_hanging_script_ends_with_the_agents_process_group(tmp_path: Path) -> None:
    file = script(tmp_path, f"#!/bin/sh\ntrap '' TERM\necho $$ > {tmp_path}/pid\nexec tail -f /dev/null\n")
    env = {"OCF_RESKEY_file": file, "STANDFAST_PREFIX": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-m", "standfast.agents.servers.script", "start"], env=env, start_new_session=True
    ) as agent:
        pid_file = tmp_path / "pid"
        assert eventually(lambda: pid_file.exists() and pid_file.read_text().endswith("\n"))
        assert os.getpgid(int(pid_file.read_text())) == agent.pid
        os.killpg(agent.pid, signal.SIGKILL)
        assert agent.wait(10) == -signal.SIGKILL


def test_script_that_cannot_be_run_for_want_of_descriptors_is_not_taken_for_a_failed_one(
    tmp_path: Path,
) -> None:
    file = script(tmp_path, "#!/bin/sh\n")
    ended = run(tmp_path, "status", descriptors=4, file=file)
    assert (ended.returncode, ended.stdout) == (
        SHORT,
        f"script:http: {file} cannot be run: Too many open files\n",
    )
