"""The commands that check or edit cluster.conf say what an override requires, on standard error alone."""

import io
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command

FENCE = '<fence><method name="1"><device name="manual" nodename="{}"/></method></fence>'


def write_conf(directory, settings="", *, nodes=3, unfenced=()):
    members = "".join(
        f'<clusternode name="n{n}" nodeid="{n}">{"" if n in unfenced else FENCE.format(f"n{n}")}</clusternode>'
        for n in range(1, nodes + 1)
    )
    file = directory / "cluster.conf"
    file.write_text(
        f'<cluster name="shop" config_version="1">{settings}<clusternodes>{members}</clusternodes>'
        '<fencedevices><fencedevice name="manual" agent="fence_manual"/></fencedevices></cluster>'
    )
    return str(file)


def run(*words):
    out, err = io.StringIO(), io.StringIO()
    return dispatch_command("standfast", list(words), out, err), out.getvalue(), err.getvalue()


@pytest.mark.parametrize(
    ("settings", "shape", "note"),
    [
        ('<fence_daemon clean_start="1"/>', {}, "only when each node is off or can reach the others"),
        ('<fence_daemon skip_undefined="1"/>', {"unfenced": (3,)}, "each such node (n3) is off"),
        ('<cman expected_votes="3"/>', {"nodes": 4}, "expected_votes=3 lets nodes without a majority"),
    ],
)
def test_check_names_the_promise_and_keeps_its_output_and_exit_status(tmp_path, settings, shape, note):
    without = run(
        "config", "check", "--json", write_conf(tmp_path, f"<!--{' ' * (len(settings) - 7)}-->", **shape)
    )
    status, out, err = run("config", "check", "--json", write_conf(tmp_path, settings, **shape))
    assert (status, out, "") == without
    assert note in err


@pytest.mark.parametrize(
    ("settings", "shape"),
    [
        ('<fence_daemon clean_start="1"/>', {"nodes": 1}),
        ('<fence_daemon skip_undefined="1"/>', {}),
        ('<cman expected_votes="2"/>', {}),
        ('<cman two_node="1" expected_votes="1"/>', {"nodes": 2}),
    ],
)
def test_check_is_silent_about_a_setting_that_sets_nothing_aside(tmp_path, settings, shape):
    assert run("config", "check", write_conf(tmp_path, settings, **shape))[2] == ""


@pytest.mark.parametrize("setting", ["clean_start=1", "skip_undefined=1", "expected_votes=1"])
def test_only_the_edit_that_adds_an_override_names_it_and_its_ending_works(tmp_path, setting):
    file = write_conf(tmp_path, unfenced=(3,))
    status, _, err = run("config", "set", setting, "--file", file)
    assert (status, "services can run twice" in err) == (0, True)
    assert run("config", "set", "post_fail_delay=1", "--file", file)[2] == ""

    assert run(*shlex.split(err.rpartition("run: standfast ")[2]), "--file", file)[0] == 0
    assert run("config", "check", file)[2] == ""


def test_ccs_names_the_promise_on_standard_error(tmp_path):
    ccs = Path(sys.executable).with_name("ccs")
    words = (ccs, "-f", write_conf(tmp_path), "--setfencedaemon", "clean_start=1")
    done = subprocess.run(words, capture_output=True, text=True, check=True)
    assert (done.stdout, "note: clean_start lets the cluster start" in done.stderr) == ("", True)
