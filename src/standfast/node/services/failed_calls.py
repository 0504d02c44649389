"""Turns a failed agent call into an outcome, with its fields and its line for the log."""

from standfast.node.agents.executor import AgentOutcome
from standfast.node.agents.output import extract_last_line
from standfast.node.services.outcome import Outcome
from standfast.node.services.process_exit_watch import describe_exit
from standfast.resources.agent_call import describe_result
from standfast.resources.walk import Failure, RunAgent
from standfast.wire.health import AgentFailure


def build_failed_outcome(
    call: RunAgent, failure: Failure, answer: AgentOutcome, returncode: int | None
) -> Outcome:
    """Return the outcome for a failure that `call` has revealed.

    `returncode` is that of the resource's process, if it is known to have ended.
    """
    line = extract_last_line(answer.output)
    if returncode is not None:
        line = "; ".join(filter(None, (line, f"its process {describe_exit(returncode)}")))
    text = f"{failure.text}: {line}" if line else failure.text
    if (failure.key, failure.operation, failure.exit_code) != (call.key, call.operation, answer.exit_code):
        return Outcome(ok=False, text=text)
    fields = AgentFailure(
        text=text,
        action=call.operation.value,
        resource_type=call.agent,
        resource=call.name,
        result=describe_result(call.agent, failure.exit_code, call.timeout_s if answer.timed_out else None),
        agent_message=line.removeprefix(f"{call.agent}:{call.name}: "),
    )
    return Outcome(ok=False, text=text, call=fields)
