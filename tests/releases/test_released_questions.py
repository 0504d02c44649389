"""A command line that any release ran without a question asks none, because scripts inherit terminals."""

import re
from pathlib import Path

import standfast

SOURCE = Path(standfast.__file__).parent
QUESTION = re.compile(
    r"(?<!def )(?:(?:args|self|run|context|operation)\.confirm\b"
    r"|\b(?:confirm_moves|confirm_plan|prompt_for_confirmation)\()"
)

# The number of places in each module that ask. Add one only for a new command or a new option.
QUESTIONS = {
    "agents/adopt/creation.py": 1,
    "cli/admin/change.py": 1,
    "cli/admin/editor.py": 2,
    "cli/cluster/maintenance.py": 1,
    "cli/cluster/operation.py": 3,
    "cli/config/offline_reconfigure.py": 1,
    "cli/config/plan.py": 1,
    "cli/fencing/manual_fencing.py": 1,
    "cli/fencing/standfast_fence.py": 1,
    "cli/membership/expected_votes.py": 1,
    "cli/rhcs/fence_ack_manual.py": 1,
    "cli/services/ban.py": 1,
    "cli/services/confirm_stopped.py": 1,
    "cli/services/standby.py": 1,
    "cli/services/node_maintenance.py": 1,
    "cli/services/operation_runner.py": 1,
    "cli/services/replica.py": 1,
    "cli/storage/features.py": 1,
    "cli/storage/quorum_disk.py": 1,
    "cli/storage/running_cluster.py": 2,
    "cli/support/support.py": 1,
    "node/startstop/stop_command.py": 1,
    "operations/cluster/live_change.py": 1,
}


def test_no_question_is_added_to_a_released_command():
    modules = (path for path in SOURCE.rglob("*.py") if "tests" not in path.relative_to(SOURCE).parts)
    counts = {str(path.relative_to(SOURCE)): len(QUESTION.findall(path.read_text())) for path in modules}
    assert {name: count for name, count in counts.items() if count} == QUESTIONS
