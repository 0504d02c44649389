"""standfast cluster quorum expect: lets the remaining nodes continue without those that are permanently off."""

from msgspec import json, to_builtins

from standfast.cli.services.operation_runner import CHANGE_NOTHING, run_operation
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation
from standfast.errors import StandfastError
from standfast.messages.overrides import describe_vote_override
from standfast.operations.membership import OverrideExpectedVotes, VotesPlan

_WARNING = (
    "This overrides the quorum rule that prevents split-brain. If an absent node is still running, services can run "
    "twice and corrupt their data."
)


def _parse_votes(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text) > 0):
        raise ValueError("expected a positive integer")
    return int(text)


@Command(
    "standfast cluster quorum expect",
    Argument("<votes>", "The votes of the remaining nodes", convert=_parse_votes),
    CHANGE_NOTHING,
    YES,
    JSON,
    description=f"{_WARNING} Use it only after you have verified that the absent nodes are off. "
    "The command and the status then say what you must ensure until they have rejoined.\n\n"
    "The cluster refuses a value with which the members would have no quorum; a dry run does not predict that.",
)
def _override_votes(args: Invocation) -> int:
    return run_operation(
        args,
        OverrideExpectedVotes(
            args.votes, predicts_refusal=args.is_for_terminal and not (args.yes or args.dry_run)
        ),
        show_plan=lambda args, plan: _show_votes(args, plan) if args.dry_run else 0,
        confirm=_require_consent,
        show_result=lambda args, plan, _: _show_votes(args, plan),
    )


def _show_votes(args: Invocation, plan: VotesPlan) -> int:
    if args.dry_run and plan.absent and plan.new < plan.old:  # after a real change, the daemon says this
        args.print_error(describe_vote_override(plan.absent).text)
    if args.json:
        args.print_line(json.encode({"changed": plan.old != plan.new} | to_builtins(plan)).decode())
    else:
        verb = "would be set" if args.dry_run else "are set"
        args.print_line(
            f"the expected votes {verb} to {plan.new} (previously {plan.old}); {_describe_members(plan)}"
        )
    return 0


def _describe_members(plan: VotesPlan) -> str:
    return f"votes present: {plan.total_votes}; absent nodes: {', '.join(plan.absent) or 'none'}"


def _require_consent(args: Invocation, plan: VotesPlan) -> None:
    question = (
        f"{_WARNING}\nChange the expected votes from {plan.old} to {plan.new} ({_describe_members(plan)})?"
    )
    if not args.yes and (args.json or not args.confirm(question)):
        text = "nothing was changed; verify that the absent nodes are off, then repeat the command with --yes"
        raise StandfastError(text, code="not-confirmed")
