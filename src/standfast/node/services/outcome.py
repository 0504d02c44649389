"""How an operation on a service has ended on this node."""

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from standfast.cluster.node_work import REASON_CHARS_MAX
from standfast.decoding import collapse_to_line
from standfast.wire.health import AgentFailure


class Outcome(Struct, frozen=True, kw_only=True):
    """The result of a start, a stop, a check or a probe. A probe fails if the service cannot be stopped."""

    ok: bool
    text: str = ""  # for the log: why it failed, or a warning
    call: AgentFailure | None = None  # the first failed agent call
    is_adopted: bool = False  # a probe has found the service running, and has left it so
    is_withdrawn: bool = False  # a start was undone, although nothing has failed
    is_blocked: bool = False  # a stop has failed because storage hangs or a process cannot be killed

    @property
    def is_stopped(self) -> bool:
        """For a probe: whether nothing of the service runs here."""
        return self.ok and not self.is_adopted

    @property
    def agent_failure(self) -> AgentFailure | None:
        """The failed call in the form that accompanies `text` in a report to the cluster."""
        if self.call is None:
            return None
        return replace(
            self.call,
            text=collapse_to_line(self.text, REASON_CHARS_MAX),
            agent_message=collapse_to_line(self.call.agent_message, REASON_CHARS_MAX),
        )

    def add_prefix(self, prefix: str) -> Outcome:
        """Return this outcome with `prefix` before its text."""
        return replace(self, text=prefix + self.text)


SUCCEEDED = Outcome(ok=True)
ADOPTED = Outcome(ok=True, is_adopted=True)


def join_outcomes(outcomes: Iterable[Outcome]) -> Outcome:
    """Combine outcomes into one that has failed if any has. Later messages are added to that of the first failed call."""
    ok, texts = True, list[str]()
    call: AgentFailure | None = None
    for outcome in outcomes:
        ok &= outcome.ok
        texts.append(outcome.text)
        if call is None:
            call = outcome.call
        elif call.agent_message and outcome.text:
            later = outcome.call.to_cause("").text if outcome.call else outcome.text
            call = replace(call, agent_message=f"{call.agent_message}; {later}")
    return Outcome(ok=ok, text="; ".join(filter(None, texts)), call=call)
