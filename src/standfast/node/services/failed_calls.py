"""Turns a failed agent call into an outcome, with its fields and its line for the log."""

from msgspec.structs import replace

from standfast.messages.agent_call_line import describe_monitor_result
from standfast.node.agents.executor import AgentOutcome
from standfast.node.agents.output import extract_last_line
from standfast.node.services.outcome import Outcome
from standfast.node.services.process_exit_watch import describe_exit
from standfast.resources.agent_call import NOT_RUNNING, AgentOperation, describe_exit_code, describe_result
from standfast.resources.walk import Failure, RunAgent
from standfast.wire.health import AgentFailure


def build_failed_outcome(
    call: RunAgent, failure: Failure, answer: AgentOutcome, returncode: int | None, nodename: str
) -> Outcome:
    """Return the outcome for a failure that `call` has revealed.

    `returncode` is that of the resource's process, if it is known to have ended.
    """
    line = _build_message(call, answer, returncode)
    if nodename:  # the message is read on other nodes
        line = line.replace(" on this node", f" on {nodename}")
    text = f"{failure.text}: {line}" if line else failure.text
    if (failure.key, failure.operation, failure.exit_code) != (call.key, call.operation, answer.exit_code):
        return Outcome(ok=False, text=text)
    if (
        not line
        and call.operation is AgentOperation.STATUS
        and not answer.timed_out
        and (code := failure.exit_code)
        and code <= NOT_RUNNING
    ):
        line = describe_monitor_result(call.agent, call.name, describe_exit_code(code))
    result = describe_result(call.agent, failure.exit_code, call.timeout_s if answer.timed_out else None)
    fields = AgentFailure(
        text=text,
        action=call.operation.value,
        resource_type=call.agent,
        resource=call.name,
        result=result if returncode is None else f"{result}, and its process {describe_exit(returncode)}",
        agent_message=line.removeprefix(f"{call.agent}:{call.name}: "),
    )
    return Outcome(ok=False, text=text, call=fields)


def _build_message(call: RunAgent, answer: AgentOutcome, returncode: int | None) -> str:
    """Return the agent's message. How its process ended comes first, where no truncation removes it."""
    line, prefix = extract_last_line(answer.output), f"{call.agent}:{call.name}: "
    if returncode is None:
        return line
    how, ended = describe_exit(returncode), answer.program_exit
    if ended is None:
        return f"{prefix}its process {how}{line and f'; {line.removeprefix(prefix)}'}"
    if returncode < 0:  # a killed server's last line is unrelated, and may contain a client's data
        ended = replace(ended, last_line="")
    return prefix + ended.describe(how)
