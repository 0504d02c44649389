"""The texts for terminals, and that pipes keep the released ones."""

import io
import logging
import os
import re
from types import SimpleNamespace

import pytest
from tests.features.test_problems import CASES, ROLES, get_status, play
from tests.wording.internal_names import find_internal_names
from tests.wording.transcript import SCRIPTS, read_script

from standfast.alerting.alerts import update_alerts
from standfast.alerting.tests.assessment import assess_status
from standfast.cli.config.plan import render_plan
from standfast.cli.config.plan_summary import summarize_plan
from standfast.cli.services.status_summary import render_summary
from standfast.cli.services.status_verdict import SummaryStyle
from standfast.cluster.forecast.move_plan import forecast_moves
from standfast.cluster.state import DrainRequest
from standfast.command_line.dispatch import dispatch_command
from standfast.command_line.operation_plan import render_moves
from standfast.command_line.table import SECTIONS, list_subcommands
from standfast.conf.edit.change_text import describe_changes
from standfast.conf.example import EXAMPLE
from standfast.conf.load import load
from standfast.conf.syntax.parse import parse
from standfast.ledger.incident_text import describe_action
from standfast.ledger.line_fields import format_operation
from standfast.ledger.report import OperatorAction
from standfast.messages.instance_names import shorten_names
from standfast.node.debug_start import AgentCallFormatter
from standfast.operations.services.refusal_text import explain_refusal
from standfast.operations.services.service_operation import ServiceOperation, describe_failure
from standfast.wire.control.config_plan import Dependent, Plan, ServicePlan, StartObstacle
from standfast.wire.control.protocol import ServiceOperationResult
from standfast.wire.operations import Code, Operation


class Terminal(io.StringIO):
    def isatty(self):
        return True


def edit_example(directory, command, stream, err=None):
    (file := directory / "cluster.conf").write_text(EXAMPLE)
    environ = {**os.environ, "STANDFAST_PREFIX": str(directory)}
    status = dispatch_command(
        "standfast", [*command.split(), "--file", str(file)], stream, err or stream, environ
    )
    return status, re.sub(r"\r.*\r", "", stream.getvalue())  # without the progress line


EDITS = {
    "constraint add reports colocate database": "run reports with database",
    "constraint add web separate database required=0": "keep web apart from database (required=0)",
    "config set token=10000": "set token to 10000",
    "service set web recovery=restart": "set recovery of service web to restart (was relocate)",
    "service create mail --resource ip address=10.1.4.160": "add service mail (ip 10.1.4.160)",
    "service clone reports copies=2": "clone service reports",
    "resource remove web web-server": "remove systemd web-server from service web",
    "resource set web ip monitor.interval=30s": "set monitor.interval of ip 10.1.4.150/24 in service web to 30",
    "node set vapp1 attribute.site=a": "set attribute.site of node vapp1 to a",
    "fence device set bmc1 passwd=swordfish passwd_file= --force": "set passwd of fence device bmc1\n",
    "resource set reports process environment=PASSWORD=swordfish": "contains a password; use environment_file=FILE",
    "service set web colour=blue": 'service web has no setting "colour"; see: standfast agent describe service',
    "service set web recovery=sometimes": 'recovery of service web: "sometimes" is not valid; use restart',
    "config set token=soon": ': token: "soon" is not an integer',
    "constraint add database after reports": "services would wait for each other",
    "service create mail --resource ip address=10.1.4.150": "would be in both service web and service mail",
    "service rename web shop": "rename service web to shop\nVersion",
    "node healthcheck list": "No health check is configured.",
    "service clone web": "ip 10.1.4.150/24 can be active on only one node",
}


@pytest.mark.parametrize("command", EDITS)
def test_edit_is_described_in_the_words_of_the_commands(command, tmp_path):
    _, shown = edit_example(tmp_path, command, Terminal())
    assert EDITS[command] in shown
    assert (find_internal_names(shown), "swordfish" in shown) == ([], False)


@pytest.mark.parametrize("option", ["", "--verbose"])
@pytest.mark.parametrize(
    ("command", "status", "line"),
    [
        ("constraint add reports colocate database", 0, "rm/service reports/colocate database is added"),
        ("config set token=soon", 1, 'standfast config set: totem/@token: "soon" is not an integer [I53]'),
    ],
)
def test_pipe_and_verbose_keep_the_released_text(option, command, status, line, tmp_path):
    found, text = edit_example(tmp_path, f"{command} {option}", Terminal() if option else io.StringIO())
    assert (found, text.splitlines()[0]) == (status, line)


def test_redirected_errors_keep_the_released_text(tmp_path):
    out = Terminal()
    edit_example(tmp_path, "constraint add reports colocate database", out, io.StringIO())
    assert "rm/service reports/colocate database is added" in out.getvalue()


def test_finding_quotes_no_secret():
    text = EXAMPLE.replace('recovery="relocate"', 'recovery="swordfish" password="swordfish"')
    briefs = " ".join(one.brief for one in load("cluster.conf", text.encode()).findings)
    assert ('"****" is not valid' in briefs, "swordfish" in briefs) == (True, False)


def test_value_with_a_line_break_adds_no_line_to_a_plan():
    assert len(list(summarize_plan(Plan(id="x", old=1, new=2), ["set description to a\nb"]))) == 2


def test_enabling_a_running_service_is_no_failure():
    action = OperatorAction(
        at_ms=0,
        operator="root",
        command="standfast service enable web",
        subject="service:web",
        text="",
        refusal="running",
    )
    assert describe_action(action) == "root ran: standfast service enable web (it was already running)"


def test_pronoun_precedes_the_particle():
    assert [format_operation("cleanup", one) for one in ("it", "web")] == ["clean it up", "clean up web"]


def test_plan_names_effects_and_risks_but_not_the_unaffected_services():
    plan = Plan(
        id="x",
        old=8,
        new=9,
        services=(
            ServicePlan(service="primary:db", what="relocate", before="a", after="b", outage_ms=1500),
            ServicePlan(service="copy:db@a", what="stop", before="a", because="service:san is not started"),
            ServicePlan(
                service="service:web", what="change", after="a", stops=("ip:::1",), starts=("ip:::1",)
            ),
        ),
        untouched=("service:mail",),
        dependents=(Dependent("service:api", "primary:db"),),
        obstacles=tuple(
            StartObstacle("service:web", node, "/srv is missing", is_target=False) for node in "bc"
        ),
    )
    assert list(summarize_plan(plan, ["remove service san\x1b"])) == [
        "Change:  remove service san?",
        "Effect:  the primary of db moves from a to b; down for about 1.5 s",
        "         a copy of db stops on a (san is not started)",
        "         web on a: ip ::1 restarts",
        "Warning: web cannot fail over to b, c: /srv is missing",
        "         api keeps running while the primary of db is down",
    ]
    assert find_internal_names("\n".join(render_plan("cluster.conf", plan)))


@pytest.mark.parametrize(
    ("case", "operation", "code", "start", "remedy"),
    [
        (
            "failed stop",
            Operation.ENABLE,
            Code.FAIL,
            "db failed to stop on node3 and may still run",
            "cleanup",
        ),
        ("failed stop", Operation.CLEANUP, Code.ABORT, "db failed to stop on node3", "confirm-stopped"),
        ("frozen", Operation.RESTART, Code.FROZEN, "db is frozen", "unfreeze"),
        ("disabled dependency", Operation.RELOCATE, Code.INVALID, "db is disabled", "enable"),
    ],
)
def test_refusal_has_one_cause_and_one_remedy(case, operation, code, start, remedy):
    request, status = (
        ServiceOperation(operation=operation, service="service:db"),
        get_status(play(*CASES[case][0])),
    )
    cause, command = explain_refusal(request, ServiceOperationResult(code=code), status).split(
        "standfast service "
    )
    assert (cause[: len(start)], command) == (start, f"{remedy} db")


def test_decision_that_too_few_nodes_have_stored_is_not_called_a_refusal():
    request = ServiceOperation(operation=Operation.DISABLE, service="service:db")
    answer = ServiceOperationResult(code=Code.FAIL, text="it may not hold", not_durable=True)
    effect = "the request has taken effect, but it may not hold"
    assert explain_refusal(request, answer, get_status(play(*CASES["frozen"][0]))) == f"db: {effect}"
    assert describe_failure(answer) == f"Failure: {effect}"


@pytest.mark.parametrize("case", CASES)
def test_status_and_planned_moves_have_no_internal_names(case):
    scene = play(*CASES[case][0])
    moves = forecast_moves(scene.state, DrainRequest(id="x", asked_by=1, nodeid=3, drained=True)).moves
    text = render_summary(get_status(scene), SummaryStyle(columns=500)) + render_moves(moves, is_brief=True)
    assert find_internal_names(text) == []


def test_status_does_not_present_a_past_failure_as_the_present():
    text = render_summary(get_status(play(*CASES["crash loop"][0])), SummaryStyle())
    assert ("Cause:" in text, "Last error:" in text, "Now: running on node3" in text) == (False, True, True)


def test_status_says_when_all_services_are_disabled():
    status = get_status(play("ask -d service:web by=1", rm=ROLES))
    assert "all services disabled)" in render_summary(status, SummaryStyle(columns=500))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "service:db is frozen: standfast service unfreeze service:db",
            "db is frozen: standfast service unfreeze db",
        ),
        (
            "primary:db: run: standfast service clear primary:db",
            "the primary of db: run: standfast service clear primary:db",
        ),
        (
            "vm:guest depend=service:db primary:5432 copy:failed",
            "vm:guest depend=service:db primary:5432 copy:failed",
        ),
    ],
)
def test_only_names_are_shortened_and_commands_stay_valid(text, expected):
    assert shorten_names(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            'last error: start on ip "::1" returned 5 (not installed): ip:::1: x does not exist',
            "last error: x does not exist",
        ),
        ('stop on fs "a" returned 1 (generic error)', 'stop on fs "a" returned 1 (generic error)'),
        ("version 9 is not stored on this node", "version 9 is not stored on this node"),
    ],
)
def test_message_of_an_agent_is_reduced_to_its_cause(text, expected):
    assert shorten_names(text) == expected


def test_status_names_the_logs_of_a_failed_monitor():
    status = assess_status(get_status(play(*CASES["crash loop"][0])))
    assert "Logs: standfast service logs db --node node3" in render_summary(status, SummaryStyle())


@pytest.mark.parametrize("case", ["crash loop", "failed stop"])
def test_alert_has_the_words_of_the_status(case):
    problem = assess_status(get_status(play(*CASES[case][0]))).problems[0]
    (alert,) = update_alerts({}, [SimpleNamespace(id="c", name="c", problems=(problem,))], 0)[0].values()
    assert alert.text.startswith(f"{problem.headline}: {problem.cause}; ")
    assert alert.text.endswith("; run: standfast service cleanup db")


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ('<service name="b"><ip address="::1"/></service>', ["rename service a to b"]),
        (
            '<service name="b" priority="1"><ip address="::1"/></service>',
            ["rename service a to b", "set priority of service b to 1"],
        ),
        (
            '<service name="b"><ip address="::2"/></service>',
            ["add service b (ip ::2)", "start c after b", "no longer start c after a", "remove service a"],
        ),
    ],
)
def test_rename_is_one_change_and_hides_no_other(services, expected):
    template = '<cluster><rm>{}<service name="c"><after service="{}"/></service></rm></cluster>'
    texts = (
        template.format('<service name="a"><ip address="::1"/></service>', "a"),
        template.format(services, "b"),
    )
    assert describe_changes(*(parse("cluster.conf", one.encode()) for one in texts)) == expected


def test_debug_start_shows_all_output_of_a_failed_agent():
    record = logging.makeLogRecord({"msg": "agent.failed", "text": "start failed", "output": "one\ntwo\x1b"})
    assert AgentCallFormatter().format(record) == "  start failed\n    one\n    two?"


def test_scripts_run_every_primary_command():
    """The console is a server, and the boot commands need a boot server."""
    lines = [f"{line.lstrip('!? ')} " for name in SCRIPTS for line in read_script(name)]
    names = [
        row[0] for rows in SECTIONS.values() for row in rows if not list_subcommands(f"standfast {row[0]}")
    ]
    missing = [name for name in names if not any(line.startswith(f"{name} ") for line in lines)]
    assert [name for name in missing if not name.startswith(("boot ", "console"))] == []
