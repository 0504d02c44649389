"""Submits a version of cluster.conf to the cluster, and finds out the result even if the connection is lost."""

from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.edit.watchdog_edits import complete_watchdog_timers
from standfast.conf.fencing.fence_agent_quirks import WATCHDOG
from standfast.conf.syntax.parse import parse
from standfast.errors import UnreachableError
from standfast.linux.waiting import poll
from standfast.operations.config.documents import CONF_NAME, get_config_version
from standfast.operations.daemon_client import Ask
from standfast.wire.control.config import (
    GetConfig,
    GetPlan,
    StoredConfig,
    UpdateConfig,
    Updated,
    UpdateRejected,
)
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.protocol import Answer, Failure, GetStatus, Status

RECONNECT_S_MAX = 15.0  # how long to wait for a daemon that has dropped the connection

_POLL_S = 0.2
_OUTDATED_REASONS = frozenset({"not-newer", "lost-race", "moved", "not-synced", "not-received"})


class Rejected(Struct, frozen=True):
    """The daemon did not accept a version. `answer` is an UpdateRejected, a Failure or an unexpected response."""

    answer: Answer

    @property
    def is_outdated(self) -> bool:
        """Whether the version was only unlucky in its timing, so that repeating the edit can succeed."""
        return isinstance(self.answer, UpdateRejected) and self.answer.reason in _OUTDATED_REASONS


class Undetermined(Struct, frozen=True):
    """The daemon was lost after it had received `version`, which may or may not become active on the other nodes."""

    version: int
    cause: UnreachableError

    def make_error(self) -> UnreachableError:
        """Return the error that says how to find out the result."""
        return UnreachableError(
            f"{self.cause.problem}, so it is not known whether version {self.version} is active",
            remedy="check on another node with: standfast config history",
            code=self.cause.code,
        )


def submit_config(ask: Ask, text: str, *, plan_id: str = "") -> Updated | Rejected | Undetermined:
    """Propose `text` as the next cluster.conf, and return the outcome. Raises UnreachableError if nothing was sent.

    With `plan_id`, the version is rejected if the cluster has changed since that plan.
    """
    try:
        answer = ask(UpdateConfig(text, plan_id))
    except UnreachableError as error:
        if error.code == "daemon-timeout":  # the caller does not want to wait any longer
            return Undetermined(_read_version(text), error)
        if error.code != "daemon-died":
            raise
        return _await_outcome(ask, text, error)
    if isinstance(answer, UpdateRejected) and answer.reason == "unknown":
        return _await_outcome(ask, text, UnreachableError("the daemon is shutting down", code="daemon-died"))
    return answer if isinstance(answer, Updated) else Rejected(answer)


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


def _read_version(text: str) -> int:
    return get_config_version(parse(CONF_NAME, text.encode()))


def _await_outcome(ask: Ask, text: str, cause: UnreachableError) -> Updated | Rejected | Undetermined:
    """Wait until the daemon has restarted and rejoined, and ask it what became of the proposal."""
    unknown = Undetermined(_read_version(text), cause)
    for _ in poll(RECONNECT_S_MAX, _POLL_S):
        try:
            outcome = _query_outcome(ask, text, unknown)
        except UnreachableError:
            outcome = None
        if outcome is not None:
            return outcome
    return unknown


def _query_outcome(ask: Ask, text: str, unknown: Undetermined) -> Updated | Rejected | Undetermined | None:
    """Return the outcome, or None if it is too early to tell. Raises UnreachableError."""
    status, version = ask(GetStatus()), unknown.version
    if not isinstance(status, Status) or not (status.synced and status.quorate):
        return None
    if status.config_version < version:
        plan = ask(GetPlan(text))  # its dry run includes the requests that the cluster has yet to decide
        if isinstance(plan, Plan) and not plan.overtaken:
            finding = (
                f"the daemon restarted before the cluster accepted version {version}; repeat the command"
            )
            return Rejected(UpdateRejected(reason="not-received", findings=(finding,)))
        return unknown if isinstance(plan, Failure) and plan.code != "not-quorate" else None
    stored = ask(GetConfig(version))
    if not isinstance(stored, StoredConfig) or stored.document is None:
        return unknown
    old = max(
        (stored_version for stored_version in stored.versions if stored_version < version),
        default=version - 1,
    )
    if stored.document == text or stored.document == _complete_as_daemon(ask, old, text):
        return Updated(old=old, new=version)
    finding = f"another update has become version {version}"
    return Rejected(
        UpdateRejected(
            reason="lost-race",
            current=old,
            proposed=version,
            winning=status.config_version,
            findings=(finding,),
        )
    )


def _complete_as_daemon(ask: Ask, old: int, text: str) -> str:
    """Return what the daemon makes of a text that replaces version `old` without a plan. Raises UnreachableError."""
    base = ask(GetConfig(old)) if WATCHDOG in text else None
    if not isinstance(base, StoredConfig) or base.document is None:
        return text
    return complete_watchdog_timers(base.document, text)
