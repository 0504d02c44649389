"""Composes alert emails.

Pure, except for each email's message ID and date.
"""

from collections.abc import Sequence
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from time import localtime, strftime

from standfast.alerting.alerts import Alert, Key, News
from standfast.alerting.mail_settings import MailSettings
from standfast.alerting.problem import Severity
from standfast.decoding import collapse_to_line

_WORDS = {Severity.DOWN: "Down", Severity.DANGER: "At risk", Severity.HINT: "Notice"}
_SUBJECT_CHARS_MAX = 150
_LISTED_MAX = 200  # new problems in one email, and as many resolved ones


def format_subject(news: Sequence[News], unresolved: int = 0) -> str:
    """Return a subject that names the worst new problem, or else a resolved one and the number of `unresolved` ones."""
    begun, over = _split_ongoing_and_resolved(news)
    if begun:
        return _summarize_alerts(begun, "")
    return _summarize_alerts(over, f"{unresolved} still open; resolved: " if unresolved else "resolved: ")


def format_body(news: Sequence[News], link: str) -> str:
    """Return the body: new problems, worst first, then resolved ones. `link` points to the details."""
    begun, over = _split_ongoing_and_resolved(news)
    lines = [
        f"{_WORDS[one.severity]}, since {_format_time(one.since_ms)}:\n  {one.text}\n"
        for one in begun[:_LISTED_MAX]
    ]
    if len(begun) > _LISTED_MAX:
        lines.append(f"New problems that are not listed: {len(begun) - _LISTED_MAX}\n")
    lines += [
        f"Resolved, lasted from {_format_time(one.since_ms)} to {_format_time(one.seen_ms)}:\n  {one.text}\n"
        for one in over[:_LISTED_MAX]
    ]
    if len(over) > _LISTED_MAX:
        lines.append(f"Resolved problems that are not listed: {len(over) - _LISTED_MAX}\n")
    return "\n".join([*lines, link]) + "\n"


def build_email(settings: MailSettings, subject: str, text: str) -> EmailMessage:
    """Build an email addressed to all recipients."""
    mail = EmailMessage()
    mail["Subject"] = collapse_to_line(subject, _SUBJECT_CHARS_MAX)
    mail["From"] = settings.sender
    mail["To"] = ", ".join(settings.recipients)
    mail["Date"] = formatdate(localtime=True)
    mail["Message-ID"] = make_msgid(domain=settings.sender.rpartition("@")[2])
    mail["Auto-Submitted"] = "auto-generated"  # RFC 3834: suppresses out-of-office replies
    mail.set_content(text)
    return mail


def _split_ongoing_and_resolved(news: Sequence[News]) -> tuple[list[Alert], list[Alert]]:
    """Return ongoing problems, worst first, and resolved ones, using the latest notification of each."""
    last: dict[Key, News] = {}
    for one in news:
        last.pop(one.alert.key, None)
        last[one.alert.key] = one
    begun = [one.alert for one in last.values() if not one.is_over]
    over = [one.alert for one in last.values() if one.is_over]
    return sorted(begun, key=lambda one: one.severity), sorted(over, key=lambda one: one.severity)


def _summarize_alerts(alerts: Sequence[Alert], before: str) -> str:
    rest = f", and {len(alerts) - 1} more" if len(alerts) > 1 else ""
    text = alerts[0].text
    room = _SUBJECT_CHARS_MAX - len(alerts[0].cluster) - len(before) - len(rest) - 4
    return f"{alerts[0].cluster}: {before}{text if len(text) <= room else f'{text[:room]}…'}{rest}"


def _format_time(at_ms: int) -> str:
    return strftime("%d %b %H:%M:%S", localtime(at_ms // 1000))
