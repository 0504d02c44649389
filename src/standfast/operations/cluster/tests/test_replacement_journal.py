"""What the journal of a restore or upgrade shows in the status, and which further operations it allows."""

import pytest
from msgspec.structs import replace

from standfast.alerting.replica_problems import find_replacement_problems
from standfast.alerting.service_problems import find_service_problems
from standfast.cli.services.status import render_warnings_and_notes
from standfast.console.pages.actions.tests.test_action_pages import DB, REPLICA, make_cluster
from standfast.errors import StandfastError
from standfast.operations.cluster.replacement import Database, begin_journal, find_resumable
from standfast.wire.health import Remedy, ServiceCondition, Severity
from standfast.wire.steps.replacements import Replacement, ReplacementKind, build_journal_write

BEGUN = Replacement(
    kind=ReplacementKind.RESTORE, node="a", token="0f", term=1, timeline=2, old_identity=REPLICA.identity
)
FINISHED = replace(
    BEGUN, old_identity="0", replaced=("0",), identity=REPLICA.identity, has_stopped=True, is_finished=True
)


def make_database(journal):
    return Database(
        clone=REPLICA,
        parameters={},
        nodes=("a",),
        standby_nodes=(),
        is_enabled=True,
        journal=journal,
    )


@pytest.mark.parametrize(
    ("journal", "severity", "cause", "command"),
    [
        (BEGUN, Severity.HINT, "the restore is unfinished", "revert db"),
        (replace(BEGUN, has_stopped=True), Severity.DANGER, "the restore is unfinished", "revert db"),
        (
            replace(BEGUN, kind=ReplacementKind.DECLARE),
            Severity.HINT,
            "the declaration is unfinished",
            "declare db a",
        ),
        (
            FINISHED,
            Severity.HINT,
            "the restore is not confirmed",
            "confirm db; to undo it, run: standfast replica revert db",
        ),
        (replace(FINISHED, is_confirmed=True), Severity.HINT, "some nodes still have the data", "confirm db"),
    ],
)
def test_journal_is_a_problem_with_a_remedy(journal, severity, cause, command):
    status = make_cluster(attributes=(build_journal_write(REPLICA.service, journal),)).status
    (problem,) = find_replacement_problems(status, REPLICA)
    assert (problem.severity, problem.cause[: len(cause)]) == (severity, cause)
    assert problem.advice.endswith(f"standfast replica {command}")


@pytest.mark.parametrize(
    "journal", [BEGUN, FINISHED, replace(FINISHED, kind=ReplacementKind.DECLARE, old_paths={"bindir": ""})]
)
def test_open_journal_refuses_another_restore(journal):
    with pytest.raises(StandfastError, match="standfast replica"):
        find_resumable(make_database(journal), ReplacementKind.RESTORE, "another")


def test_old_data_on_an_absent_node_are_left_to_the_next_confirmation():
    database = make_database(replace(FINISHED, is_confirmed=True))
    assert find_resumable(database, ReplacementKind.RESTORE, "another") is None
    assert begin_journal(database, ReplacementKind.RESTORE, "another", "a", {}).replaced == (
        "0",
        REPLICA.identity,
    )


@pytest.mark.parametrize(
    ("journal", "is_advised"), [(BEGUN, True), (replace(BEGUN, has_stopped=True), False), (FINISHED, True)]
)
def test_status_does_not_advise_enabling_a_database_that_a_restore_has_stopped(journal, is_advised):
    disabled = replace(DB, state="disabled", owner=None, condition=ServiceCondition.DISABLED)
    status = make_cluster(services=(disabled,), attributes=(build_journal_write(DB.name, journal),)).status
    remedies = [problem.remedy for problem in find_service_problems(status).problems if problem.remedy]
    assert (Remedy("service enable", (DB.name,)) in remedies) is is_advised
    piped = render_warnings_and_notes(status)
    assert ("standfast service enable" in piped, "the restore is" in piped) == (is_advised, True)
