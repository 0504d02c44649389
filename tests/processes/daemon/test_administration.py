"""The editing commands on real daemons: plans, confirmation, waiting, concurrent and interrupted commands."""

import json
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


@pytest.fixture
def cluster() -> Iterator[Rig]:
    with rig() as started:
        started.start(started.conf("<!-- the shop -->\n" + started.service("web")))
        started.owner("web")
        yield started


def start(node: Node, line: str, *variables: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [
            "env",
            "--default-signal=INT",
            *variables,
            Path(sys.executable).with_name("standfast"),
            *shlex.split(line),
        ],
        env=node.environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def finish(process: subprocess.Popen[str], status: int = 0, answer: str = "") -> str:
    """Check the exit status; return the output of a success or the error of a failure."""
    out, err = process.communicate(answer)
    assert process.returncode == status, out + err
    assert "Traceback" not in err
    return err if status else out


def run(node: Node, line: str, status: int = 0) -> str:
    return finish(start(node, line), status)


def start_until_prompt(node: Node, line: str) -> subprocess.Popen[str]:
    process, shown = start(node, line), ""
    while not shown.endswith("[yes/no] "):
        character = process.stdout.read(1)
        assert character, shown + process.stderr.read()
        shown += character
    return process


def test_service_is_created_placed_cloned_and_deleted(cluster: Rig) -> None:
    node = cluster.nodes[0]
    create = f"service create app --resource script file={cluster.script('app')} --json"
    assert json.loads(run(node, f"{create} --dry-run"))["changed"]
    assert node.service("app") is None
    assert json.loads(run(node, f"{create} --wait"))["wait"]["healthy"]
    assert not json.loads(run(node, create))["changed"]
    owner = cluster.owner("app")
    other, pid = cluster.other(owner), owner.pid_of("app")

    run(node, "service set app max_restarts=3 restart_expire_time=600")
    run(node, "resource set app script monitor.interval=15s --wait")
    assert "add --yes" in run(node, f"constraint add app prefer {other.name}", 1)
    assert owner.pid_of("app") == pid
    run(node, f"constraint add app prefer {other.name} --yes --wait")
    assert (owner.runs("app"), other.runs("app")) == (False, True)

    run(node, "constraint add web separate app --yes --wait")
    assert (owner.runs("web"), other.runs("web")) == (True, False)
    run(node, "constraint remove web separate app")
    run(node, "service clone app --yes --wait")
    assert all(one.runs("app") for one in cluster.nodes)
    run(node, "service set app copies=1 --yes --wait")
    assert sum(one.runs("app") for one in cluster.nodes) == 1
    run(node, "service delete app --yes --wait")
    assert not any(one.runs("app") for one in cluster.nodes)
    assert "<!-- the shop -->" in other.conf.read_text()


@pytest.mark.long
def test_rename_keeps_a_disable_and_a_replacement_warns(cluster: Rig) -> None:
    node, path = cluster.nodes[0], cluster.folder / "replaced.conf"
    assert ", and restarted as service:shop" in run(node, "service rename web shop --dry-run")
    check = json.loads(run(node, "node healthcheck add up script=/nonexistent --dry-run --json"))
    assert check["changes"] == ["rm/healthchecks/healthcheck up is added"]
    assert check["warnings"] == ["/nonexistent does not exist or is not executable on this node [I142]"]
    run(node, "service disable web --yes")
    assert "renamed to service:shop, which stays disabled" in run(node, "service set web name=shop")
    assert node.service("shop").state == "disabled"
    path.write_text(cluster.conf(cluster.service("other")))
    assert "service:shop is disabled; if a new service" in run(node, f"config apply --auto-version {path}")


@pytest.mark.long
def test_resources_run_in_their_new_order_and_move_to_another_service(cluster: Rig) -> None:
    node, log = cluster.nodes[0], cluster.folder / "order"
    a, b = (cluster.script(name, f'[ "$1" = status ] || echo "$1 {name}" >>{log}') for name in "ab")

    def list_actions(line: str) -> list[str]:
        log.write_text("")
        run(node, f"{line} --yes --wait")
        return log.read_text().splitlines()

    run(node, f"resource add web script name=a file={a} --wait")
    run(node, f"resource add web script name=b file={b} --before a --wait")
    assert list_actions("service restart web") == ["stop a", "stop b", "start b", "start a"]
    assert list_actions("resource move web b --after a") == []
    assert list_actions("service restart web") == ["stop b", "stop a", "start a", "start b"]

    run(node, "service create page --wait")
    moved = list_actions("resource move web a --to page")
    assert (set(moved[:-1]), moved[-1]) == ({"stop a"}, "start a")
    assert list_actions("service disable page") == ["stop a"]
    assert "which stays disabled" in run(node, "service rename page site")
    assert cluster.owner("web").runs("b")


@pytest.mark.long
def test_wait_reports_slow_and_failed_starts(cluster: Rig) -> None:
    node, gate = cluster.nodes[0], cluster.folder / "gate"
    slow = cluster.script("slow", f'while [ "$1" = start ] && [ ! -e {gate} ]; do sleep 0.1; done')
    assert "timed out" in run(
        node, f"resource add web script name=slow file={slow} --yes --wait --timeout 3", 3
    )
    gate.touch()
    run(node, "wait")
    assert cluster.owner("web").runs("slow")

    broken = cluster.script("broken", '[ "$1" != start ] || exit 1')
    error = run(node, f"service create broken --resource script file={broken} --wait", 1)
    assert "service:broken is stopped" in error
    assert "standfast config rollback 2" in error
    run(node, "wait --timeout 0", 1)
    run(node, "wait web --timeout 0")
    assert 'did you mean "web"' in run(node, "wait wep", 1)


def test_concurrent_changes_are_all_kept(cluster: Rig) -> None:
    names = [f"job{number}" for number in range(6)]
    processes = [
        start(
            cluster.nodes[number % 2],
            f"service create {name} --json --resource script file={cluster.script(name)}",
        )
        for number, name in enumerate(names)
    ]
    assert sorted(json.loads(finish(one))["new"] for one in processes) == list(range(2, 8))
    for node in cluster.nodes:
        assert [name for name in names if f'<service name="{name}"' in node.conf.read_text()] == names


@pytest.mark.long
def test_changes_during_a_prompt_survive_and_an_interrupt_changes_nothing(cluster: Rig) -> None:
    first, second = cluster.nodes[:2]
    before, template = first.conf.read_text(), cluster.folder / "template.conf"
    interrupted = start_until_prompt(first, "service delete web")
    interrupted.send_signal(signal.SIGINT)
    interrupted.wait()
    assert "safe to repeat" in finish(interrupted, 130)
    assert first.conf.read_text() == before

    template.write_text(cluster.conf())
    replacing = start_until_prompt(first, f"config apply --auto-version {template}")
    deleting = start_until_prompt(first, "service delete web")
    run(second, "config set post_fail_delay=7")
    assert "would undo a concurrent change" in finish(replacing, 1, "yes\n")
    finish(deleting, 0, "yes\n")
    assert 'post_fail_delay="7"' in first.conf.read_text()
    assert "<service" not in first.conf.read_text()


@pytest.mark.long
def test_command_that_is_killed_while_it_activates_can_be_repeated(cluster: Rig) -> None:
    first, second = cluster.nodes[:2]
    line = f"service create app --resource script file={cluster.script('app')} --wait"
    killed = start(first, line)
    assert "becomes version 2" in killed.stdout.readline()
    killed.kill()
    killed.communicate()
    assert json.loads(run(second, f"{line} --json"))["new"] == 2
    eventually(lambda: first.conf.read_text() == second.conf.read_text())


@pytest.mark.long
@pytest.mark.parametrize("daemon_returns", [True, False])
def test_command_finds_out_the_result_after_it_has_lost_the_daemon(*, daemon_returns: bool) -> None:
    with rig(token_ms=60_000) as cluster:
        cluster.start(cluster.conf(daemon='post_fail_delay="300"'))
        first, second = cluster.nodes
        second.freeze()  # holds the update after the first node has staged it
        command = start(first, "config set token=7000 --json")
        eventually(lambda: any(first.conf.parent.glob(".cluster.conf.proposed.*")))
        first.kill()
        second.thaw()
        if not daemon_returns:
            assert "not known whether version 2 is active" in finish(command, 1)
            return
        first.start()
        result = json.loads(finish(command))
        assert (result["changed"], result["old"], result["new"]) == (True, 1, 2)
        eventually(lambda: all('token="7000"' in node.conf.read_text() for node in cluster.nodes))


def test_apply_is_idempotent(cluster: Rig) -> None:
    node, template = cluster.nodes[0], cluster.folder / "template.conf"
    assert "unchanged" in run(node, f"config plan {node.conf}")
    assert not json.loads(run(node, f"config apply --yes --json {node.conf}"))["changed"]
    text = cluster.conf(cluster.service("web") + cluster.service("app"))
    template.write_text(text.replace(' config_version="1"', ""))
    result = json.loads(run(node, f"config apply --auto-version --json --wait {template}"))
    assert (result["new"], sorted(result["wait"]["running"])) == (2, ["service:app", "service:web"])
    assert "unchanged" in run(node, f"config apply --auto-version {template}")
    template.write_text(cluster.conf(cluster.service("bad", '[ "$1" != start ] || exit 1'), version=3))
    assert "service:bad is stopped" in run(node, f"config apply --yes --wait {template}", 1)


@pytest.mark.long
def test_editor_keeps_the_text_after_an_error_and_merges_concurrent_changes(cluster: Rig) -> None:
    first, second = cluster.nodes[:2]
    editor, seen, drafts = (cluster.folder / name for name in ("editor", "seen", "drafts"))
    drafts.mkdir()
    device = '<fencedevice name="bmc" agent="fence_ipmilan" passwd="canary"/></fencedevices>'
    editor.write_text(first.conf.read_text().replace("</fencedevices>", device))
    run(second, f"config apply --auto-version {editor}")
    elsewhere = f"STANDFAST_PREFIX={second.root} {Path(sys.executable).with_name('standfast')} config set"

    def edit(script: str, answers: str, status: int, options: str = "") -> str:
        editor.write_text(f'cat "$1" >>{seen}\n{script}')
        process = start(first, f"config edit {options}", f"EDITOR=sh {editor}", f"TMPDIR={drafts}")
        return finish(process, status, answers)

    assert "unchanged" in edit("", "", 0)
    assert "exited with status 3" in edit("exit 3", "", 1)
    assert list(drafts.iterdir()) == []

    error = edit("""sed -i 's/<rm /<totem token="x7000"\\/>&/' "$1"; chmod 644 "$1" """, "no\n", 1)
    (saved,) = drafts.glob("*/*")
    assert f"{saved.name}:9:" in error
    assert (f"--resume {saved}" in error, saved.stat().st_mode & 0o777) == (True, 0o600)

    script = f"""sed -i s/x7000/7000/ "$1"; {elsewhere} post_fail_delay=7"""
    assert "your edit is merged" in edit(script, "yes\n", 0, f"--resume {saved}")
    assert all(
        part in first.conf.read_text() for part in ('token="7000"', 'delay="7"', '"canary"', "the shop")
    )

    script = f"""grep -q 9000 "$1" || {{ sed -i 's/"7000"/"9000"/; s/"[*]*"/"new"/' "$1"; {elsewhere} token=8000; }}"""
    error = edit(script, "no\n", 1)
    assert 'token is now "8000", but "9000"' in error
    assert 'token="8000"' in second.conf.read_text()
    edit("", "", 0, f"--yes --resume {error.split()[-1]}")
    assert all(part in first.conf.read_text() for part in ('token="9000"', 'passwd="new"', 'version="6"'))
    assert "canary" not in seen.read_text()


def test_health_check_runs_on_all_nodes_before_it_is_activated(cluster: Rig) -> None:
    node, marker = cluster.nodes[0], cluster.folder / "healthy"
    names = ", ".join(member.name for member in cluster.nodes)
    add = f"node healthcheck add up 'script=test -e {marker}' interval=1 fall=2 --service web"
    refused = start(node, add)
    out, err = refused.communicate("")
    assert f"up fails on {names}: the script exited with status 1" in out
    assert (refused.returncode, "to interrupt service:web without confirmation" in err) == (1, True)
    assert "up fails on" in run(node, f"{add} --keep-running --wait")
    marker.touch()
    assert f"up passes on {names}" in run(node, "node healthcheck set up timeout=20")
    assert "Health checks" not in run(node, "node healthcheck set up rise=2")
    run(node, "node healthcheck remove up --wait")
    assert '"up"' not in node.conf.read_text()
    assert any(member.runs("web") for member in cluster.nodes)
