"""Real daemons: no resource runs twice across edits and daemon crashes, and recovery works."""

import os

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_command import run_rg_test
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.wire.control.config import UpdateConfig, Updated
from standfast.wire.control.protocol import OperateService, encode_call
from standfast.wire.operations import Code, Operation

pytestmark = pytest.mark.lab

# NAME.sh.hold-ACTION blocks an action and NAME.sh.fail-ACTION fails it. A start beside another copy is logged.
CONTROLS = """
[ "$1" = start ] && for other in "$STANDFAST_PREFIX"/../*/"${place##*/}.pid"; do
  [ "$other" -ef "$place.pid" ] || ! grep -qs "^State:.[^Z]" "/proc/$(cat "$other")/status" || touch "$0.twice"
done 2>/dev/null
while [ -e "$0.hold-$1" ]; do touch "$0.held"; sleep 0.1; done
[ -e "$0.fail-$1" ] && [ -e "$place.pid" ] && exit 1
"""
DOMAINS = "<failoverdomains>{}</failoverdomains>".format(
    "".join(
        f'<failoverdomain name="on{n}"><failoverdomainnode name="vapp{n}"/></failoverdomain>' for n in (1, 2)
    )
)


@pytest.fixture
def cluster():
    with rig() as made:
        for name in ("db", "web", "mail"):
            made.script(name, CONTROLS)
        yield made
        print(*(node.log for node in made.nodes))
        assert not list(made.folder.glob("*.twice"))


def define(cluster, name, node, *scripts, attributes="", extra=""):
    """Return a service whose resources are named after it, so that moving one also renames it."""
    inside = "".join(f'<script name="{name}-{one}" file="{cluster.folder}/{one}.sh"/>' for one in scripts)
    return f'<service name="{name}" domain="on{node}" {attributes}>{inside}{extra}</service>'


def start(cluster, *services):
    cluster.start(cluster.conf(DOMAINS + "".join(services)))
    return cluster.nodes


def update(cluster, *services):
    answer = cluster.nodes[0].ask(UpdateConfig(document=cluster.conf(DOMAINS + "".join(services), version=2)))
    assert isinstance(answer, Updated), answer


def order(operation, name):
    return OperateService(operation=operation, service=ServiceName(f"service:{name}"))


def await_service(node, name, *, state="", because=""):
    def matches():
        found = node.service(name)
        return found is not None and state in ("", found.state) and because in found.because

    eventually(matches, what=f"{name}: {state} {because}")


def crash(cluster, *nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    for node in nodes:
        cluster.wait_online(node)


def test_renamed_resources_are_exchanged_only_after_both_have_stopped(cluster):
    one, two = start(cluster, define(cluster, "a", 1, "db"), define(cluster, "b", 2, "web"))
    assert (cluster.owner("a"), cluster.owner("b")) == (one, two)
    (hold := cluster.folder / "db.sh.hold-stop").touch()
    update(cluster, define(cluster, "a", 1, "web"), define(cluster, "b", 2, "db"))
    eventually(lambda: not two.runs("web"))
    await_service(two, "b", because="old resources of service:a")
    hold.unlink()
    eventually(lambda: two.runs("db") and one.runs("web"))


@pytest.mark.long
def test_service_that_cannot_be_changed_keeps_its_resource(cluster):
    one, two = start(cluster, define(cluster, "a", 1, "web", "db"), define(cluster, "b", 2, "mail"))
    assert (cluster.owner("a"), cluster.owner("b")) == (one, two)
    update(
        cluster,
        define(cluster, "a", 1, "web", extra='<ocf.site.absent name="x"/>'),
        define(cluster, "b", 2, "mail", "db"),
    )
    eventually(lambda: "service.not-changed" in one.log)
    one.ask(order(Operation.ENABLE, "a"))  # one round through the log
    await_service(two, "b", because="old resources of service:a")
    one.ask(order(Operation.DISABLE, "a"))
    eventually(lambda: two.runs("db"))


def test_handover_from_a_frozen_service_survives_a_crash_of_all_daemons(cluster):
    one, two = start(cluster, define(cluster, "a", 1, "web", "db"), define(cluster, "b", 2, "mail"))
    assert (cluster.owner("a"), cluster.owner("b")) == (one, two)
    one.ask(order(Operation.FREEZE, "a"))
    update(cluster, define(cluster, "a", 1, "web"), define(cluster, "b", 2, "mail", "db"))
    crash(cluster, one, two)
    await_service(two, "b", because="service:a is frozen")
    one.ask(order(Operation.UNFREEZE, "a"))
    eventually(lambda: two.runs("db"))


@pytest.mark.long
def test_renamed_frozen_service_is_left_alone_and_not_started_twice(cluster):
    one, two = start(cluster, define(cluster, "old", 1, "db"))
    cluster.owner("old").ask(order(Operation.FREEZE, "old"))
    update(cluster, define(cluster, "new", 2, "db"))

    def has_kept_the_freeze():
        old, new = two.service("old"), two.service("new")
        return old and new and (old.state, new.state, new.frozen) == ("started", "stopped", True)

    eventually(has_kept_the_freeze)
    assert (one.runs("db"), two.runs("db")) == (True, False)
    crash(cluster, one, two)
    eventually(has_kept_the_freeze)
    assert (one.runs("db"), two.runs("db")) == (True, False)
    one.ask(order(Operation.UNFREEZE, "old"))
    eventually(lambda: two.runs("db"))


@pytest.mark.long
def test_interrupted_start_is_stopped_and_repeated(cluster):
    script = cluster.folder / "db.sh"
    script.write_text(
        script.read_text() + 'code=$?; [ "$1" = start ] && mkdir "$0.once" && sleep 1000; exit $code\n'
    )
    one, _ = start(cluster, define(cluster, "a", 1, "db"))
    eventually((cluster.folder / "db.sh.once").exists)
    crash(cluster, one)
    assert cluster.owner("a") is one
    assert [call for call in one.calls("db") if call != "status"][-3:] == ["start", "stop", "start"]


@pytest.mark.long
@pytest.mark.parametrize("daemons", [1, 2])
def test_recovery_policy_survives_a_crash_during_the_stop(cluster, daemons):
    one, _ = start(cluster, define(cluster, "a", 1, "db", attributes='recovery="disable"'))
    assert cluster.owner("a") is one
    (hold := cluster.folder / "db.sh.hold-stop").touch()
    os.kill(one.pid_of("db"), 9)
    eventually((cluster.folder / "db.sh.held").exists)
    crash(cluster, *cluster.nodes[:daemons])
    hold.unlink()
    await_service(one, "a", state="disabled")
    assert one.calls("db").count("start") == 1


@pytest.mark.long
def test_slow_stop_after_a_crash_does_not_hold_up_a_failover(cluster):
    one, two = start(cluster, define(cluster, "a", 1, "mail"), define(cluster, "b", 2, "db"))
    assert (cluster.owner("a"), cluster.owner("b")) == (one, two)
    (hold := cluster.folder / "db.sh.hold-stop").touch()
    with one.connect() as connection:
        connection.sendall(encode_call(order(Operation.DISABLE, "b")))
        eventually((cluster.folder / "db.sh.held").exists)
        crash(cluster, two)
    one.power_off()
    eventually(lambda: two.runs("mail"))
    hold.unlink()
    await_service(two, "b", state="disabled")


@pytest.mark.long
def test_hanging_first_stop_holds_up_only_its_own_service(cluster):
    (hold := cluster.folder / "db.sh.hold-stop").touch()
    one, two = start(cluster, define(cluster, "a", 1, "db"), define(cluster, "b", 2, "web"))
    assert cluster.owner("b") is two
    await_service(one, "a", state="stopped", because='stop of script "a-db" on vapp1')
    hold.unlink()
    assert cluster.owner("a") is one


@pytest.mark.long
@pytest.mark.parametrize(
    ("operation", "state"), [(Operation.RELOCATE, "started"), (Operation.DISABLE, "disabled")]
)
def test_failed_stop_reaches_its_goal_once_the_node_is_fenced(cluster, operation, state):
    one, two = start(cluster, define(cluster, "a", 1, "db"))
    assert cluster.owner("a") is one
    (cluster.folder / "db.sh.fail-stop").touch()
    assert two.ask(order(operation, "a")).code == Code.ABORT
    assert one.runs("db")
    one.power_off()
    await_service(two, "a", state=state)
    assert two.runs("db") == (state == "started")


def test_hardrecovery_fences_a_node_that_cannot_stop_the_service(cluster):
    one, two = start(cluster, define(cluster, "a", 1, "db", attributes='hardrecovery="1"'))
    assert cluster.owner("a") is one
    (cluster.folder / "db.sh.fail-stop").touch()
    two.ask(order(Operation.RELOCATE, "a"))
    eventually(lambda: two.runs("db"))
    assert two.has_seen_a_fencing()
    assert one.machine is None


@pytest.mark.long
def test_rg_test_refuses_while_a_stop_is_unconfirmed_or_a_handover_is_pending(cluster):
    mail = define(cluster, "mail", 2, "mail")
    first, _ = start(cluster, define(cluster, "old", 2, "db", "web"), mail)
    for name in ("old", "mail"):
        await_service(first, name, state="started")
    (cluster.folder / "mail.sh.fail-stop").touch()
    for state in ("failed", "disabled"):
        first.ask(order(Operation.DISABLE, "mail"))
        await_service(first, "mail", state=state)
    status, text = run_rg_test(first, first.conf, "start service mail")
    assert (status, "has not confirmed that service:mail is stopped" in text) == (1, True), text

    first.ask(order(Operation.FREEZE, "old"))
    update(
        cluster,
        define(cluster, "old", 2, "web"),
        define(cluster, "new", 1, "db", attributes='autostart="0"'),
        mail,
    )
    status, text = run_rg_test(first, first.conf, "start service new")
    assert (status, "service:old may still run resources" in text) == (1, True), text
