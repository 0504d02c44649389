"""Application locks and events with real daemons, commands and clients on the embedded engine."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from tests.processes.daemon.lock_clusters import connect, flood_with_locks, start_cluster, take_token
from tests.processes.daemon.marked_processes import is_alive
from tests.processes.daemon.rig import WAIT_S_MAX, Node
from tests.support.waiting import eventually

from standfast.client import ClientError, LockLostError, LockTimeoutError
from standfast.cluster.locks.manager import CLAIMS_MAX
from standfast.node.control.peer_credentials import LOCK_GROUP, find_gid
from standfast.wire.control.locks import AcquireLock, ReleaseLock
from standfast.wire.control.protocol import Acknowledged, AcknowledgeFencing, LeaveCluster, encode_call

pytestmark = pytest.mark.lab

STANDFAST = str(Path(sys.executable).with_name("standfast"))
SLEEP = "echo $$; exec sleep 1000"
# Two orphans in sessions of their own: one has no environment, and the other no inherited descriptors.
ORPHANS = f"""a=$(env -i setsid sleep 300 >/dev/null 2>&1 & echo $!)
b=$({sys.executable} -c 'from subprocess import *; print(Popen(["setsid", "sleep", "300"], stdout=DEVNULL).pid)')
echo $$ $a $b; exec sleep 1000"""


@pytest.fixture(scope="module")
def pair() -> Iterator[list[Node]]:
    with start_cluster(2) as cluster:
        yield cluster.nodes


def run(node: Node, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        (STANDFAST, *words),
        env=node.environment,
        capture_output=True,
        text=True,
        timeout=WAIT_S_MAX,
        check=False,
    )


@contextmanager
def hold(node: Node, name: str, script: str = SLEEP) -> Iterator[tuple[subprocess.Popen[str], list[int]]]:
    """Run a script under a lock, and yield the wrapper and the PIDs on the script's first line."""
    words = (STANDFAST, "lock", name, "--", "sh", "-c", script)
    with subprocess.Popen(
        words, env=node.environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as wrapper:
        try:
            pids = [int(word) for word in wrapper.stdout.readline().split()]
            assert pids, wrapper.stderr.read()
            yield wrapper, pids
        finally:
            wrapper.kill()


def describe_refusal(node: Node, name: str) -> str:
    with pytest.raises(LockTimeoutError) as refusal:
        connect(node).lock(name, timeout=0)
    return str(refusal.value)


def test_command_gets_a_token_and_passes_on_its_status(pair: list[Node]) -> None:
    one, two = pair
    before = take_token(two, "größe 1")
    result = run(one, "lock", "größe 1", "--", "sh", "-c", "(sleep 0.2; echo $STANDFAST_LOCK_TOKEN) & exit 7")
    assert result.returncode == 7
    assert before < int(result.stdout) < take_token(two, "größe 1") < 2**53
    assert run(one, "lock", "status", "--", "/missing").returncode == 127
    script = f"exec > >(cat); exec {STANDFAST} lock status -- echo --shared"
    assert (
        subprocess.check_output(("bash", "-c", script), env=one.environment, timeout=WAIT_S_MAX)
        == b"--shared\n"
    )
    with hold(one, "status") as (wrapper, _):
        wrapper.terminate()
        assert wrapper.wait(WAIT_S_MAX) == 128 + signal.SIGTERM


def test_shared_holders_exclude_an_exclusive_request(pair: list[Node]) -> None:
    one, two = pair
    with connect(one).lock("db", shared=True), connect(two).lock("db", shared=True) as second:
        result = run(two, "lock", "--timeout", "0.2", "db", "--", "echo", "ran")
        assert (result.returncode, result.stdout) == (124, "")
        assert f"held by process {os.getpid()} on vapp1" in result.stderr
        rows = [line.split() for line in run(two, "lock", "list").stdout.splitlines()]
        assert ["db", "shared", "held", "vapp2", str(os.getpid()), str(second.token)] in rows
        assert two.status().locks.held >= 2
        assert two.ask(LeaveCluster(unless_busy=True)).code == "node-busy"


def test_killed_wrapper_keeps_the_lock_until_its_processes_are_gone(pair: list[Node]) -> None:
    with hold(pair[0], "tree", ORPHANS) as (wrapper, pids):
        assert list(map(is_alive, pids)) == [True] * 3
        assert pair[0].ask(ReleaseLock(find_claim_id(pids[0]))).code == "permission-denied"
        wrapper.kill()
        with connect(pair[1]).lock("tree", timeout=WAIT_S_MAX):
            assert not any(map(is_alive, pids))


def find_claim_id(pid: int) -> str:
    return eventually(lambda: Path(f"/proc/{pid}/environ").read_text().partition("STANDFAST_CLAIM_")[2][:32])


@pytest.mark.parametrize("name", ["x" * 10_000, "", "a\nb"], ids=["long", "empty", "newline"])
def test_invalid_name_is_refused(pair: list[Node], name: str) -> None:
    result = run(pair[0], "lock", name, "--", "echo", "ran")
    assert (result.returncode, result.stdout) == (2, "")
    assert "lock name" in result.stderr
    assert len(result.stderr) < 500
    assert pair[0].ask(AcquireLock(id="0" * 32, name=name)).code == "lock-name"


@pytest.mark.skipif(os.getuid() != 0, reason="needs another user")
def test_other_users_may_list_but_not_lock(pair: list[Node]) -> None:
    script = "import os; from standfast.client import Client; os.setgroups([]); os.setgid(65534); os.setuid(65534)\n"
    script += "Client().locks(); Client().events(); print(Client().membership().quorate); Client().lock('x')"
    result = subprocess.run(
        (sys.executable, "-c", script), env=pair[0].environment, capture_output=True, text=True, check=False
    )
    assert result.stdout == "True\n"
    assert "ClientError: permission denied" in result.stderr
    assert ("standfast node restart-daemon" in result.stderr) == (find_gid(LOCK_GROUP) is None)


@pytest.mark.long
def test_clients_that_never_read_are_limited_and_leave_room_for_operators() -> None:
    with start_cluster(1) as cluster, ExitStack() as stack:
        (node,) = cluster.nodes
        for number in range(CLAIMS_MAX):
            stack.enter_context(node.connect()).sendall(
                encode_call(AcquireLock(id=f"{number:032}", name="full"))
            )
            if number % 64 == 63:
                eventually(lambda count=number + 1: len(connect(node).locks()) == count)
        with pytest.raises(ClientError, match="already has 256"):
            connect(node).lock("other")
        assert len(json.loads(run(node, "lock", "list", "--json").stdout)["locks"]) == CLAIMS_MAX
        stack.close()
        eventually(lambda: not connect(node).locks())
        before = take_token(node, "full")
        node.power_off()
        node.boot_id = "second"
        node.power_on()
        node.start()
        cluster.wait_online(node)
        assert take_token(node, "full") > before


def test_only_live_holders_survive_the_restart_of_all_daemons() -> None:
    with start_cluster(2) as cluster, ExitStack() as stack:
        one, two = cluster.nodes
        stopped, _ = stack.enter_context(hold(two, "stopped"))
        dead, orphans = stack.enter_context(hold(two, "dead"))
        released = connect(two).lock("released")
        stopped.send_signal(signal.SIGSTOP)
        one.kill()
        two.kill()
        dead.kill()
        one.start()
        two.start()
        released.release()
        for node in cluster.nodes:
            cluster.wait_online(node)
        assert take_token(one, "released") > released.token
        take_token(one, "dead")
        assert not is_alive(orphans[0])
        assert f"process {stopped.pid} on vapp2" in describe_refusal(one, "stopped")
        stopped.terminate()
        stopped.send_signal(signal.SIGCONT)
        take_token(one, "stopped")


def test_nothing_is_granted_before_fencing_and_quorum_loss_stops_holders() -> None:
    with start_cluster(3) as cluster, ExitStack() as stack:
        one, two, three = cluster.nodes
        stack.enter_context(hold(one, "job"))
        events = stack.enter_context(connect(two).events())
        cluster.power.answer = lambda action, name: "error the power switch is jammed"
        one.power_off()
        assert next(event for event in events if event.event == "fence.failed").subject == "vapp1"
        assert [node.name for node in connect(two).membership().nodes if node.unfenced] == ["vapp1"]
        assert describe_refusal(two, "unrelated") == "vapp1 must be fenced first"
        assert isinstance(two.ask(AcknowledgeFencing("vapp1")), Acknowledged)
        wrapper, pids = stack.enter_context(hold(two, "job", f"trap '' TERM; {ORPHANS}"))
        stopped, stopped_pids = stack.enter_context(hold(two, "stopped"))
        stopped.send_signal(signal.SIGSTOP)
        three.power_off()
        assert wrapper.wait(WAIT_S_MAX) == 123
        assert not any(map(is_alive, pids))
        assert "lost quorum" in wrapper.stderr.read()
        assert stopped.wait(WAIT_S_MAX) == -signal.SIGKILL
        eventually(lambda: not is_alive(stopped_pids[0]))
        assert describe_refusal(two, "job") == "this node has no quorum"


def test_leave_waits_for_holders_and_needs_no_fencing() -> None:
    with start_cluster(2) as cluster:
        one, two = cluster.nodes
        with hold(one, "job") as (wrapper, pids):
            assert one.end() == 0
            assert not is_alive(pids[0])
            assert wrapper.wait(WAIT_S_MAX) == 123
        take_token(two, "job")
        assert not two.has_seen_a_fencing()


@pytest.mark.long
def test_holder_loses_its_lock_if_the_daemon_stays_down(monkeypatch: pytest.MonkeyPatch) -> None:
    with start_cluster(1) as cluster:
        (node,) = cluster.nodes
        reasons: list[str] = []
        lock = connect(node).lock("job", on_lost=reasons.append)
        node.kill()
        monkeypatch.setattr("standfast.client._lock.SILENCE_S_MAX", 0.2)
        with pytest.raises(LockLostError, match="has not confirmed"), lock:
            eventually(lambda: reasons)
        monkeypatch.undo()
        node.start()
        cluster.wait_online(node)
        take_token(node, "job")


@pytest.mark.long
def test_node_is_fenced_during_a_flood_of_lock_requests() -> None:
    with start_cluster(3) as cluster, flood_with_locks(cluster.nodes[:2]):
        one, two, three = cluster.nodes
        three.power_off()
        eventually(one.has_seen_a_fencing)
        take_token(two, "job")
