"""Restart, ban, cleanup, debug-start and status --watch, with real daemons."""

import json
import os
import pty
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.processes.daemon.rig import rig
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(600)

STANDFAST = str(Path(sys.executable).with_name("standfast"))
FAIL_ON_REQUEST = '[ -e "$place.fail-$1" ] && echo "cannot $1 today" && exit 1'


def run(node, command, status=0):
    """Run standfast on a node, check its exit status, and return its output."""
    done = subprocess.run(
        [STANDFAST, *command.split()],
        env=node.environment,
        input="",
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == status, done.stdout + done.stderr
    return json.loads(done.stdout) if "--json" in command else done.stdout + done.stderr


@pytest.fixture
def cluster():
    with rig() as made:
        script = made.script("web", FAIL_ON_REQUEST)
        service = f"""<service name="web" max_restarts="3" restart_expire_time="3600">
        <script name="web" file="{script}"><action name="status" interval="1"/></script></service>"""
        made.start(made.conf(service, rm='status_poll_interval="1"', join_s=120))
        yield made


def test_ban_survives_a_cold_start_and_expires(cluster):
    node = cluster.owner("web")
    other, ban = cluster.other(node), f"service ban web {node.name}"
    assert 'did you mean "web"' in run(node, "service ban wbe", 1)
    assert "choose one of: vapp1, vapp2" in run(node, "service ban web nowhere", 1)
    assert f"{node.name} -> {other.name}" in run(node, f"{ban} --dry-run")
    assert "nothing was changed" in run(node, ban, 1)
    assert f"is running on {other.name}" in run(node, "service ban web --yes --wait")
    assert not run(node, f"{ban} --json")["changed"]
    assert "banned" in run(node, f"service move web {node.name} --dry-run --yes", 1)
    for one in cluster.nodes:
        one.freeze()
    for one in cluster.nodes:
        one.power_off()
        one.boot_id += "-next"
    cluster.start(node.conf.read_text())
    assert cluster.owner("web") is other
    assert f"banned from {node.name}" in run(other, "status")
    assert "banned" in run(other, f"why web {node.name}")
    assert "remain stopped" in run(node, "service ban web --yes")
    run(node, f"{ban} --for 1s")
    eventually(lambda: node.runs("web"), what="the start after the expiry")
    assert [run(node, "service clear web --json")["changed"] for _ in range(2)] == [True, False]


@pytest.mark.long
def test_restart_replaces_the_process_on_the_same_node(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    eventually(lambda: not node.service("web").under_way and node.runs("web"))
    pid = node.pid_of("web")
    assert f"is running on {node.name}" in run(other, "service restart web --wait")
    assert node.runs("web")
    assert node.pid_of("web") != pid
    assert "start" not in other.calls("web")
    assert node.service("web").restarts == 0


def test_cleanup_resets_failures_but_never_skips_a_failed_stop(cluster):
    node = cluster.owner("web")
    for count in (1, 2):
        os.kill(node.pid_of("web"), signal.SIGKILL)
        eventually(lambda n=count: (row := node.service("web")).restarts == n and not row.under_way)
    assert "2 of 3 restarts" in run(node, "status")
    pid = node.pid_of("web")
    assert [run(node, "service cleanup web --json")["changed"] for _ in range(2)] == [True, False]
    assert (node.pid_of("web"), node.service("web").fail_count) == (pid, 0)

    (node.root / "service-web.fail-stop").touch()
    run(node, "service restart web", 1)
    run(node, "service cleanup web", 1)
    assert (node.service("web").state, node.pid_of("web")) == ("failed", pid)
    assert not cluster.other(node).runs("web")
    (node.root / "service-web.fail-stop").unlink()
    run(node, "service cleanup web")
    assert node.pid_of("web") != pid

    for one in cluster.nodes:
        (one.root / "service-web.fail-start").touch()
    run(node, "service restart web", 1)
    (node.root / "service-web.fail-start").unlink()
    assert f"is running on {node.name}" in run(node, "service cleanup web --wait")


@pytest.mark.long
def test_deleted_service_that_failed_to_stop_is_cleaned_up_and_created_again(cluster):
    node = cluster.owner("web")
    resource = f"--resource script file={cluster.folder / 'web.sh'}"
    run(node, f"service create db --wait --resource script file={cluster.script('db')}")
    (node.root / "service-web.fail-stop").touch()
    run(node, "service restart web", 1)
    assert f"stopped on {node.name} and not restarted (only if" in run(node, "service delete web --yes")
    assert f"may still run on {node.name}" in run(node, "service enable web", 1)
    assert "service:db is started" in run(node, "service debug-start db", 1)

    assert "service:next cannot start" in run(node, f"service create next {resource}")
    eventually(lambda: node.service("next").state == "starting")
    assert "old resources of service:web" in run(node, "wait next --timeout 0", 3)
    run(node, "service delete next --yes")

    run(node, "service cleanup web", 1)
    (node.root / "service-web.fail-stop").unlink()
    assert "no longer configured" in run(node, "service cleanup web")
    assert not node.runs("web")
    eventually(lambda: node.service("web") is None)
    assert "service:web is running" in run(node, f"service create web {resource} --wait")


def test_operator_confirms_a_stop_that_cannot_succeed(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    assert 'did you mean "web"' in run(other, "service reload wbe", 1)
    assert "no failed stop" in run(other, "service confirm-stopped web")
    assert 'did you mean "web"' in run(other, "service confirm-stopped wbe", 1)
    for action in ("stop", "status"):
        (node.root / f"service-web.fail-{action}").touch()
    eventually(lambda: (row := other.service("web")).state == "failed" and not row.under_way)
    assert "standfast service confirm-stopped web" in run(other, "status")
    assert "is not running" in run(other, "service reload web", 1)
    assert "standfast service confirm-stopped web" in run(other, "service cleanup web", 1)
    assert "nothing was changed" in run(other, "service confirm-stopped web", 1)
    assert f"would count as stopped on {node.name}" in run(other, "service confirm-stopped web -n")
    assert not run(other, f"service confirm-stopped web --node {other.name} --json")["changed"]

    os.kill(node.pid_of("web"), signal.SIGKILL)
    run(node, f"service ban web {node.name} --yes")
    stops = node.calls("web").count("stop")
    assert run(other, "service confirm-stopped web --yes --json")["changed"]
    eventually(lambda: other.runs("web"))
    assert node.calls("web").count("stop") == stops
    assert f"count service:web as stopped on {node.name}" in run(other, "report --events")


@pytest.mark.long
def test_standby_with_wait_fails_if_a_service_stays_stopped(cluster):
    node = cluster.owner("web")
    run(node, f"node standby {node.name} --yes --wait")
    assert "service:web is stopped" in run(node, f"node standby {cluster.other(node).name} --yes --wait", 1)


@pytest.mark.long
def test_debug_start_needs_a_disabled_service(cluster):
    node = cluster.other(cluster.owner("web"))
    assert "disable it first" in run(node, "service debug-start web", 1)
    assert "disable it first" in run(node, "service debug-stop web", 1)
    assert [run(node, "service disable web --yes --json")["changed"] for _ in range(2)] == [True, False]
    assert not run(node, "service clone web --dry-run --json")["plan"]["services"]
    run(node, "service debug-start web")
    assert node.runs("web")
    run(node, "service debug-stop web")
    assert not node.runs("web")
    (node.root / "service-web.fail-start").touch()
    assert "cannot start today" in run(node, "service debug-start web", 1)
    (node.root / "service-web.fail-stop").touch()  # harmless, because nothing runs
    run(node, f"service enable web --node {cluster.other(node).name}")


def test_debug_start_ends_before_any_other_start(cluster):
    first, second = cluster.nodes
    cluster.owner("web")
    run(first, "service disable web --yes")
    run(first, "service debug-start web")
    run(second, "service debug-start web")
    assert "on vapp2 after a debug-start" in first.service("web").because
    assert first.service("web").state_lifetime == "permanent"
    assert (first.runs("web"), second.runs("web")) == (False, True)
    run(first, "service enable web --node vapp1")
    assert (first.runs("web"), second.runs("web")) == (True, False)


@pytest.mark.long
def test_enable_is_refused_if_a_debug_start_cannot_be_stopped(cluster):
    first, second = cluster.nodes
    cluster.owner("web")
    run(first, "service disable web --yes")
    run(second, "service debug-start web")
    (second.root / "service-web.fail-stop").touch()
    assert "cannot stop today" in run(first, "service enable web --node vapp1", 1)
    assert (first.runs("web"), first.service("web").state_lifetime) == (False, "permanent")


@pytest.mark.long
@pytest.mark.parametrize(
    "command", ["node restart-daemon", "node stop", "service delete web --yes", "service debug-stop web"]
)
def test_debug_start_is_not_left_behind(cluster, command):
    first, second = cluster.nodes
    cluster.owner("web")
    run(first, "service disable web --yes")
    run(second, "service debug-start web")
    run(second, "node stop --services-only")
    assert second.runs("web")
    run(second, command)
    expected = [] if "delete" in command else [False]
    eventually(lambda: [bool(one.unconfirmed_on or one.owner) for one in first.status().services] == expected)
    assert not second.runs("web")


@pytest.mark.long
def test_enable_waits_for_the_agents_of_a_debug_start():
    with rig() as cluster:
        hold = 'while [ -e "$place.hold-$1" ]; do sleep 0.1; done'
        cluster.start(cluster.conf(cluster.service("web", hold, 'autostart="0"'), join_s=120))
        first, second = cluster.nodes
        eventually(lambda: not first.service("web").unconfirmed_on)
        (second.root / "service-web.hold-start").touch()
        with ThreadPoolExecutor() as pool:
            try:
                debug = pool.submit(run, second, "service debug-start web")
                eventually(lambda: "start" in second.calls("web"))
                enable = pool.submit(run, first, "service enable web --node vapp1")
                eventually(lambda: first.service("web").state == "stopping")
            finally:
                (second.root / "service-web.hold-start").unlink()
        assert debug.result()
        assert "runs on vapp1" in enable.result()
        assert not second.runs("web")


@pytest.mark.long
def test_debug_started_copies_end_when_their_clone_is_enabled(cluster):
    first, second = cluster.nodes
    cluster.owner("web")
    run(first, "service clone web copies=1 --yes --wait")
    run(first, "service disable web --yes")
    run(first, "service debug-start web")
    run(second, "service debug-start web")
    assert (first.runs("web"), second.runs("web")) == (True, True)
    run(first, "service enable web")
    assert first.runs("web") != second.runs("web")


@pytest.mark.long
@pytest.mark.parametrize(("no_color", "started"), [("", "\x1b[32mrunning"), ("1", "  running")])
def test_watch_follows_a_daemon_restart(cluster, no_color, started):
    node = cluster.nodes[0]
    assert "--jsno" in run(node, "status --jsno", 2)
    master, terminal = pty.openpty()
    environment = node.environment | {"NO_COLOR": no_color}
    watch = subprocess.Popen([STANDFAST, "status", "--watch"], env=environment, stdout=terminal)
    os.close(terminal)
    with os.fdopen(master) as screen:
        assert any(started in line for line in screen)
        node.kill()
        assert any("the daemon is not running" in line for line in screen)
        node.start()
        assert any(started in line for line in screen)
        watch.terminate()
        watch.wait()


def answer_on_terminal(node, command, answer):
    """Run standfast on a terminal where `answer` is typed, and return its exit status and output."""
    typist, terminal = pty.openpty()
    with os.fdopen(typist, "r+b", buffering=0) as screen:
        screen.write(answer)
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
        done = subprocess.run([STANDFAST, *command.split()], env=node.environment, check=False, **streams)
        os.close(terminal)
        return done.returncode, screen.read(4096).decode()


@pytest.mark.long
def test_node_stop_asks_on_a_terminal_only_if_it_costs_quorum():
    with rig("a", "b", "c") as cluster:
        cluster.start(cluster.conf(join_s=120))
        first, second, third = cluster.nodes
        assert answer_on_terminal(third, "node stop", b"no\n")[0] == 0
        eventually(lambda: not second.sees("c").manager)
        status, shown = answer_on_terminal(second, "node stop", b"no\n")
        assert (status, "a will lose quorum" in shown, "add --yes" in shown) == (1, True, True)
        assert first.status().quorate
        status, shown = answer_on_terminal(second, "node stop", b"yes\n")
        assert (status, "a will lose quorum" in shown) == (0, True)
        eventually(lambda: not first.status().quorate)
