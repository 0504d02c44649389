"""What the shells offer when somebody presses the tab key."""

import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.cli.config.completion_names import CLUSTER_CONF, extract_names
from standfast.wire.paths import paths_under

pytestmark = [pytest.mark.xdist_group("manual"), pytest.mark.system]

CONF = """<cluster name="a" config_version="1"><clusternodes><clusternode name="vapp1"/><clusternode name="vapp2"/>
</clusternodes><fencedevices><fencedevice name="bmc 1"/></fencedevices><rm><failoverdomains><failoverdomain name="big"/>
</failoverdomains><service name="web"/><service name="data base"/><vm name="guest"/></rm></cluster>"""
OFFERED = {
    "standfast service mo": {"move"},
    "standfast re": {"report", "resource", "replica"},
    "standfast report --ev": {"--events"},
    "standfast service move ": {"web", "data base", "vm:guest"},
    "standfast service move web ": {"vapp1", "vapp2"},
    "standfast service move -m ": {"vapp1", "vapp2"},
    "standfast service move -m vapp1 w": {"web"},
    "standfast node rest": {"restart-daemon"},
    "clusvcadm -r w": {"web"},
    "clusvcadm --j": {"--json"},
    "standfast service unf": {"unfreeze"},
    "standfast service disable w": {"web"},
    "standfast service enable web --node ": {"vapp1", "vapp2"},
    "standfast fence hist": {"history"},
    "standfast boot image bui": {"build"},
    "ccs --rmservice w": {"web"},
    "fence_tool j": {"join"},
    "cman_tool kill -n ": {"vapp1", "vapp2"},
    "standfast status -s w": {"web"},
    "standfast alert add w": {"webhook"},
    "ccs_tool delnode ": {"vapp1", "vapp2"},
    "standfast node start --engine ": {"corosync", "solo"},
}
BASH = """
source "$1"; shift
COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
compopt() { :; }  # it may be called while the tab key is handled only
_standfast "$1"
printf '%s\\n' "${COMPREPLY[@]}"
"""


@pytest.fixture(scope="module")
def environ(tmp_path_factory) -> dict[str, str]:
    node = tmp_path_factory.mktemp("node")
    conf = Path(paths_under(str(node)).cluster_conf)
    conf.parent.mkdir(parents=True)
    conf.write_text(CONF)
    return {
        **os.environ,
        "STANDFAST_PREFIX": str(node),
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "LC_ALL": "C.UTF-8",
        "TERM": "dumb",
    }


def offered(command, environ) -> set[str]:
    printed = subprocess.run(
        command,
        stdout=subprocess.PIPE,
        stdin=subprocess.DEVNULL,
        env=environ,
        text=True,
        check=True,
        timeout=60,
    )
    return {line.partition("\t")[0] for line in printed.stdout.splitlines()} - {""}


def test_bash(share, environ) -> None:
    script = share / "bash-completion/completions/standfast"
    for line, wanted in OFFERED.items():
        words = line.split(" ")
        found = offered(["bash", "--norc", "-c", BASH, "bash", script, *words], environ)
        assert {name.replace("\\", "") for name in found} == wanted, line


def test_fish(share, environ) -> None:
    folder = share / "fish/vendor_completions.d"
    for line, wanted in OFFERED.items():
        script = f"source {folder}/{line.split(' ')[0]}.fish; complete -C '{line}'"
        found = offered(["fish", "--no-config", "-c", script], environ)
        assert {name.replace("\\", "") for name in found} == wanted, line


def test_zsh(share, environ) -> None:
    """zsh completes only what is typed on a terminal."""
    controller, terminal = pty.openpty()
    shell = subprocess.Popen(
        ["zsh", "-fi"], stdin=terminal, stdout=terminal, stderr=terminal, env=environ, start_new_session=True
    )
    os.close(terminal)
    begin = f"fpath=({share}/zsh/vendor-completions $fpath); autoload -Uz compinit; compinit -D\n"
    lines = ("clusvcadm -r we", "standfast service move we")
    typed = "".join(f"{line}\t\x01print -r -- 'offered: '\x05\n" for line in lines) + "exit\n"
    os.write(controller, (begin + typed).encode())
    seen = b""
    try:
        while piece := os.read(controller, 4096):
            seen += piece
    except OSError:  # the terminal's other end is closed
        pass
    finally:
        os.close(controller)
        shell.wait(60)
    for line in lines:
        assert f"offered: {line}b".encode() in seen


def test_names_come_from_a_damaged_file_as_far_as_it_goes() -> None:
    assert extract_names(CONF.encode(), "services") == ["web", "data base", "vm:guest"]
    assert extract_names(CONF[: CONF.index("<vm")].encode(), "services") == ["web", "data base"]
    assert extract_names(b"no XML at all", "nodes") == []


def test_path_is_that_of_all_programs() -> None:
    assert CLUSTER_CONF.format(prefix="/x") == paths_under("/x/").cluster_conf
