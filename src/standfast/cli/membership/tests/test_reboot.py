"""standfast node reboot lets systemd restart the machine, and no other one."""

import io
from pathlib import Path

from standfast.command_line.dispatch import dispatch_command


def reboot(folder: Path, *words: str, **environ: str) -> tuple[int, str]:
    """Run it on a machine whose systemctl writes down what it is told."""
    program = folder / "systemctl"
    program.write_text(f'#!/bin/sh\necho "$@" >{folder}/told\n')
    program.chmod(0o755)
    out = io.StringIO()
    return dispatch_command(
        "standfast node reboot",
        words,
        out,
        out,
        {"PATH": f"{folder}:/usr/bin:/bin", **environ},
        booted=folder,
    ), out.getvalue()


def test_systemd_restarts_the_machine(tmp_path: Path) -> None:
    status, _ = reboot(tmp_path)
    assert (status, (tmp_path / "told").read_text()) == (0, "reboot\n")


def test_machine_is_left_alone_where_the_node_is_not_all_of_it(tmp_path: Path) -> None:
    status, said = reboot(tmp_path, STANDFAST_PREFIX="/srv/vapp1")
    assert (status, "manually" in said, (tmp_path / "told").exists()) == (1, True, False)


def test_other_machines_are_not_restarted(tmp_path: Path) -> None:
    status, said = reboot(tmp_path, "vapp2")
    assert (status, "on the node that is to reboot" in said, (tmp_path / "told").exists()) == (1, True, False)
