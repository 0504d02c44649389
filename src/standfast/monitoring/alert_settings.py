"""/etc/cluster/alerts.toml: who gets a node's mails, and which web hooks it calls."""

import tomllib
from pathlib import Path

from msgspec import Struct, ValidationError, convert

from standfast.alerting.hook_delivery import HOOKS_MAX, is_address
from standfast.alerting.mail_settings import MailSettings, faults_of
from standfast.decoding import one_line
from standfast.errors import ConfError

BYTES_MAX = 64 * 1024


class MailTable(MailSettings, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """[mail]"""


class HookTable(Struct, frozen=True, forbid_unknown_fields=True):
    """[[hook]]; its address is often a secret by itself, and is never shown."""

    url: str


class AlertSettings(Struct, frozen=True, forbid_unknown_fields=True):
    """The file."""

    mail: MailTable | None = None
    hook: tuple[HookTable, ...] = ()


def read_settings(path: Path) -> AlertSettings:
    """Return what the file says. Raises ConfError with all that is wrong."""
    try:
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
        if len(data) > BYTES_MAX:
            raise ValueError(f"it is longer than {BYTES_MAX} bytes")
        settings = convert(tomllib.loads(data.decode("utf-8-sig")), AlertSettings)
    except OSError as failure:
        raise _refused(path, failure.strerror or str(failure)) from failure
    except (ValueError, ValidationError, RecursionError) as failure:
        raise _refused(path, one_line(str(failure).replace("`$.", "`"), 300)) from failure
    wrong = [] if settings.mail is None else faults_of(settings.mail)
    wrong += [
        f"the url of hook {number} is no address; it begins with https:// or http://"
        for number, hook in enumerate(settings.hook, 1)
        if not is_address(hook.url)
    ]
    if len(settings.hook) > HOOKS_MAX:
        wrong.append(f"there are more than {HOOKS_MAX} hooks")
    if settings.mail is None and not settings.hook:
        wrong.append("it has neither [mail] nor a [[hook]]")
    if wrong:
        raise _refused(path, one_line("; ".join(wrong), 2000))
    return settings


def _refused(path: Path, fault: str) -> ConfError:
    return ConfError(
        f"{path}: nobody can be alerted by this file: {fault}; there is an example in docs/monitoring.md",
        code="alerts-settings",
    )
