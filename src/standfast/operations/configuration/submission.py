"""Asks the daemon to plan or to activate a version of cluster.conf."""

from collections.abc import Iterator

from standfast.wire.config import UpdateRejected
from standfast.wire.control import Answer, Failure


def describe_refusal(where: str, answer: Answer) -> Iterator[str]:
    """Yield the lines that explain why the daemon did not plan or activate a configuration."""
    match answer:
        case UpdateRejected(findings=findings, reason=reason):
            yield from findings
            if reason == "not-newer":
                yield f"{where}: raise config_version to {answer.current + 1} or more"
            elif not findings:
                yield f"{where}: refused ({reason}); nothing was changed"
        case Failure(text=text):
            yield f"{where}: {text}"
        case _:
            yield f"{where}: unexpected response from the daemon; restart it"
