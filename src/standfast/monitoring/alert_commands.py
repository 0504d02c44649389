"""standfast alert: edits alerts.toml, installs it on all nodes, and starts the service that sends alerts."""

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import tomlkit

from standfast.alerting.alert_settings import AlertSettings, parse_alert_settings, read_settings_text
from standfast.alerting.mail_settings import MailSettings
from standfast.cli.admin.arguments import REQUIRED_SETTINGS, SETTINGS, parse_settings, print_listing
from standfast.cli.cluster.operation import OPERATION_OPTIONS, CommandRun, run_command
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.decoding import UnreadableError, from_json
from standfast.errors import StandfastError
from standfast.linux.control_client import refuse_on_boot_server
from standfast.linux.diskless_node import are_settings_stored
from standfast.linux.programs import query_program
from standfast.linux.waiting import wait_until
from standfast.operations.cluster import preflight
from standfast.operations.cluster.context import describe_action
from standfast.operations.cluster.transport import NodeAccess
from standfast.text import replace_unprintable
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
from standfast.wire.steps.node_steps import ALERTS_FILE, InstallAlerts

PROGRAM = "standfast alert"
_KIND = Argument("<mail|webhook>", key="kind")
JOURNAL_LINES_MAX = 5000
JOURNAL_S_MAX = 30.0
STORE_S_MAX = 5.0  # for a boot server to confirm the change
LOG_VALUE_BYTES_MAX = 48 * 1024  # journald splits a longer line
_LOG_VALUE = r'"(?:[^"\\]|\\.)*"|[^"\s]+'
_DELIVERY = re.compile(
    rf"(?m)^(?P<time>\S+) \S+ \S+ \S+ INFO alerts.delivered receiver=(?P<receiver>{_LOG_VALUE}) text=(?P<text>{_LOG_VALUE})$"
)

Command(
    PROGRAM,
    description='For the settings, see docs/operate/monitoring.md. "standfast alert test" sends a test.',
)


def add_receiver(text: str, kind: str, settings: Mapping[str, str]) -> str:
    """Return alerts.toml with these settings for the mail server, or for the webhook with their URL."""
    document = tomlkit.parse(text and text.removesuffix("\n") + "\n")
    if kind == "mail":
        table = document.setdefault("mail", tomlkit.table())
    else:
        hooks = document.setdefault("hook", tomlkit.aot())
        if all(hook["url"] != settings.get("url") for hook in hooks):
            hooks.append({"url": settings.get("url", "")})
        table = next(hook for hook in hooks if hook["url"] == settings.get("url", ""))
    for key, word in settings.items():
        value: object = word
        if key == "recipients":
            value = [address.strip() for address in word.split(",")]
        elif key == "port" and word.isdecimal() and len(word) < 10:
            value = int(word)
        if not word:
            table.pop(key, None)
        elif table.get(key) != value:
            table[key] = value
    return tomlkit.dumps(document)


def remove_receiver(text: str, kind: str, settings: Mapping[str, str]) -> str:
    """Return alerts.toml without the mail server or the webhooks with a `url` or `host`; "" if no receiver remains."""
    document = tomlkit.parse(text)
    if kind == "mail":
        document.pop("mail", None)
    hooks = document.get("hook", [])
    for index, hook in reversed(list(enumerate(hooks))):
        if settings in ({"url": hook["url"]}, {"host": urlsplit(hook["url"]).hostname}):
            del hooks[index]
    return tomlkit.dumps(document) if hooks or "mail" in document else ""


@Command(
    f"{PROGRAM} add",
    _KIND,
    REQUIRED_SETTINGS,
    *OPERATION_OPTIONS,
    description="  standfast alert add webhook url@- format=teams\n"
    "  standfast alert add mail host=mail.example.com sender=shop@example.com \\\n"
    "      recipients=operators@example.com",
)
def _add_receiver(args: Invocation) -> int:
    for word in args.setting if args.kind == "mail" else ():
        key, at, file = word.partition("@")
        if at and "=" not in key and key not in MailSettings.__struct_encode_fields__ and "/" not in file:
            raise UsageError(f'"{replace_unprintable(word)}" is not a setting; use recipients=ADDRESS')
    settings = parse_settings(args, args.setting)
    return _change_alerts(args, lambda text: add_receiver(text, args.kind, settings))


@Command(
    f"{PROGRAM} remove",
    _KIND,
    SETTINGS,
    *OPERATION_OPTIONS,
    description="Select one webhook with url=URL, or all webhooks of a server with host=HOST.",
)
def _remove_receiver(args: Invocation) -> int:
    settings = parse_settings(args, args.setting)
    if " ".join((args.kind, *settings)) not in {"mail", "webhook url", "webhook host"}:
        raise UsageError("specify mail, webhook url=URL or webhook host=HOST")
    return _change_alerts(args, lambda text: remove_receiver(text, args.kind, settings))


@Command(f"{PROGRAM} sync", *OPERATION_OPTIONS, description="Run it after editing the file.")
def _sync_receivers(args: Invocation) -> int:
    return _change_alerts(args, lambda text: text)


@Command(f"{PROGRAM} list", Option("--sent", "List the alerts that this node has delivered"), JSON)
def _list_receivers(args: Invocation) -> int:
    refuse_on_boot_server(paths_under(args.environ.get(PREFIX_VARIABLE, "")).control_socket)
    receivers = _describe_receivers(args, _read_text(args))
    if args.sent:
        return _list_deliveries(args)
    return print_listing(args, receivers, receivers.items(), if_empty="No alert receiver is configured.")


def _list_deliveries(args: Invocation) -> int:
    words = ("journalctl", "--unit=standfast-alerts", "--output=short-iso", f"--lines={JOURNAL_LINES_MAX}")
    if (journal := query_program(words, timeout_s=JOURNAL_S_MAX, env=args.environ)) is None:
        args.print_error("cannot read the journal; check it with: journalctl -u standfast-alerts")
        return 1
    sent = parse_deliveries(journal)
    empty = "This node's journal records no delivered alert; another node may have sent them."
    return print_listing(args, sent, (list(delivery.values()) for delivery in sent), if_empty=empty)


def parse_deliveries(journal: str) -> list[dict[str, str]]:
    """Return the time, receiver and text of each delivery in the output of journalctl."""
    return [
        {key: _unquote_value(text) for key, text in match.groupdict().items()}
        for match in _DELIVERY.finditer(journal)
    ]


def _unquote_value(text: str) -> str:
    """Return the value of a log field. One that is not a JSON string stays as it is."""
    try:
        return from_json(text, str, bytes_max=LOG_VALUE_BYTES_MAX)
    except UnreadableError:
        return text


def _get_path(args: Invocation) -> Path:
    return Path(args.environ.get(PREFIX_VARIABLE) or "/", ALERTS_FILE)


def _read_text(args: Invocation) -> str:
    return read_settings_text(_get_path(args), missing_ok=True)


def _describe_receivers(args: Invocation, text: str) -> dict[str, str]:
    """Validate the text, and return a description without secrets for each receiver. Raises ConfError."""
    settings = parse_alert_settings(_get_path(args), text) if text else AlertSettings()
    mail = settings.mail
    return ({"mail": f"{', '.join(mail.recipients)} through {mail.host}"} if mail else {}) | {
        f"hook {number}": f"{urlsplit(hook.url).hostname} ({hook.effective_format})"
        for number, hook in enumerate(settings.hook, 1)
    }


def _change_alerts(args: Invocation, edit: Callable[[str], str]) -> int:
    return run_command(args, lambda operation: _install_alerts(operation, edit))


def install_on_nodes(access: NodeAccess, nodes: Sequence[str], step: InstallAlerts) -> None:
    """Run the step on one node at a time. Raises StandfastError, with a note on the nodes that have the change."""
    # This node is last, so that repeating an interrupted command starts from the same text.
    ordered = sorted(nodes, key=access.is_local)
    for index, node in enumerate(ordered):
        try:
            access.run_step(node, step)
        except StandfastError as error:
            progress = (
                *describe_action("is complete on", ordered[:index]),
                f"may be partly done on {node}",
                *describe_action("has not begun on", ordered[index + 1 :]),
            )
            error.add_note(f"the change to alerts.toml {'; it '.join(progress)}")
            error.add_note("fix the cause, then repeat the command on this node to complete the change")
            raise


def _install_alerts(operation: CommandRun, edit: Callable[[str], str]) -> str:
    args, access = operation.args, operation.access
    before = _describe_receivers(args, old := _read_text(args)).values()
    after = _describe_receivers(args, new := edit(old)).values()
    lines = [f"-{receiver}\n" for receiver in before if receiver not in after]
    operation.result.diff = "".join(
        lines + [f"+{receiver}\n" for receiver in after if receiver not in before]
    )
    cluster = operation.context.coordinator.read_cluster()
    nodes = [node.name for node in cluster.nodes]
    preflight.refuse_problems(
        preflight.list_foreign_nodes(preflight.inspect_nodes(operation.context, nodes), cluster.name)
    )
    replaces = None if args.subcommand == "sync" else old
    checks = access.map(nodes, lambda node: access.run_step(node, InstallAlerts(new, replaces, dry_run=True)))
    outdated = [node for node in nodes if checks[node].changed]
    action = "install alerts.toml and restart" if new else "remove alerts.toml and stop"
    consequence = "overwrites the other nodes' alert settings" if replaces is None else ""
    if operation.approve(describe_action(f"{action} standfast-alerts on", outdated), consequence):
        install_on_nodes(access, outdated, InstallAlerts(new, replaces))
        if not wait_until(
            partial(are_settings_stored, args.environ.get(PREFIX_VARIABLE, "")), STORE_S_MAX, 0.1
        ):
            operation.warn(
                "a changed file exists only in RAM on this diskless node: no boot server has confirmed storing it; "
                "run on the boot server: standfast boot check"
            )
    return "All nodes send alerts; test them with: standfast alert test" if new else "No node sends alerts"
