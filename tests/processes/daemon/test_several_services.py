"""Service commands that name several services, a failed move, and the audit trail, with real daemons."""

import getpass
import json
import signal
import subprocess

import pytest
from tests.processes.daemon.rig import rig
from tests.processes.daemon.test_service_commands import FAIL_ON_REQUEST, STANDFAST, run
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(300)

NAMES = ("db", "app", "web", "mail")
RULES = {"app": 'depend="service:db" depend_mode="hard"'}
HOLD_ON_REQUEST = 'while [ -e "$place.hold-$1" ]; do sleep 0.05; done'


@pytest.fixture(scope="module")
def cluster():
    with rig() as made:
        services = "".join(
            f'<service name="{name}" {RULES.get(name, "")}>'
            f'<script name="{name}" file="{made.script(name, f"{HOLD_ON_REQUEST}; {FAIL_ON_REQUEST}")}"/></service>'
            for name in NAMES
        )
        made.start(made.conf(services, join_s=120))
        for name in NAMES:
            made.owner(name)
        yield made


def list_states(output):
    return [(one["service"].removeprefix("service:"), one["state"]) for one in output["services"]]


def test_services_are_planned_together_and_started_in_an_order_that_works(cluster):
    node = cluster.nodes[0]
    assert 'did you mean "web"' in run(node, "service disable db wbe", 1)
    assert "standfast resource remove web page" in run(node, "service disable web:page", 1)
    plan = run(node, "service disable db web -n --json")
    assert {move["service"] for move in plan["moves"]} == {"service:db", "service:app", "service:web"}
    assert all(node.service(name).state == "started" for name in NAMES)
    assert "3 of 3 services done" in run(node, "service disable db app web")
    plan = run(node, "service enable app db web -n --json")
    done = run(node, "service enable app db web --json")
    assert list_states(done) == [("db", "done"), ("web", "done"), ("app", "done")]
    assert {m["service"]: m["target"] for m in plan["moves"]} == {
        f"service:{name}": node.service(name).owner for name in ("app", "db", "web")
    }


def test_refused_service_is_skipped_and_the_others_move(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    run(node, f"service move mail {node.name}")
    run(node, "service freeze web")
    output = run(node, f"service move web mail {other.name}", 1)
    run(node, "service unfreeze web")
    assert "service:web is skipped: Failure: Service is frozen" in output
    assert (node.runs("web"), other.runs("mail")) == (True, True)


def test_interrupted_command_changes_no_further_service(cluster):
    node = cluster.owner("web")
    hold = node.root / "service-web.hold-stop"
    hold.touch()
    command = subprocess.Popen(
        [STANDFAST, "service", "disable", "-", "--json"],
        env=node.environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    command.stdin.write("mail\nweb\napp\n")
    command.stdin.close()
    eventually(lambda: node.service("web").state == "stopping")
    command.send_signal(signal.SIGTERM)
    with command:
        output, errors = json.load(command.stdout), command.stderr.read()
    hold.unlink()
    assert command.returncode == 130
    assert list_states(output) == [("mail", "done"), ("web", "interrupted"), ("app", "pending")]
    assert "1 of 3 services done; not changed: service:app" in errors
    eventually(lambda: node.service("web").state == "disabled")
    assert node.service("app").state == "started"
    run(node, "service enable web mail")


def test_changes_are_reported_on_the_other_node_with_user_command_and_old_value(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    commands = {
        f"service ban web {other.name} --for 2h": (f"ban service:web from {other.name} for ", "not banned"),
        "service clear web": (f"clear the ban of service:web from {other.name}", "banned for "),
        "node attribute set site a": (f"set the durable attribute site of {node.name} to 'a'", "not set"),
        "node attribute set site b": (f"set the durable attribute site of {node.name} to 'b'", "'a'"),
        "service restart web": ("restart service:web", f"started on {node.name}"),
    }
    for command in commands:
        run(node, command)

    def list_entries():
        found = run(other, "report --json")["deeds"][-len(commands) :]
        return found if found[-1]["previous"] and found[0]["text"].startswith("ban") else None

    for entry, (command, (text, previous)) in zip(eventually(list_entries), commands.items(), strict=True):
        assert (entry["command"], entry["refusal"]) == (f"standfast {command}", "")
        assert getpass.getuser() in entry["operator"]
        assert entry["text"].startswith(text)
        assert entry["previous"].startswith(previous)
    history = run(node, "report --events")
    assert "#ban" not in history
    assert "standfast node attribute set site b; was 'a'" in history


def test_failed_move_shows_the_error_of_the_agent(cluster):
    node = cluster.owner("web")
    other = cluster.other(node)
    assert f'did you mean "{other.name}"' in run(node, f"service move web {other.name[1:]}", 1)
    (other.root / "service-web.fail-start").touch()
    output = run(node, f"service move web {other.name}", 239)
    assert "Failed; service running on original owner" in output
    assert "cannot start today" in output
