"""The actions that configure, restore or upgrade a replicated PostgreSQL database, or end a replacement. Pure."""

from collections import defaultdict
from collections.abc import Iterator

from standfast.console.pages.actions.action import Action, ActionField, Values
from standfast.wire.control.protocol import Status
from standfast.wire.control.replicas import ReplicaStatus
from standfast.wire.steps.replacements import ReplacementKind, find_journal

_KEPT_NOTE = (
    "The current data are kept until you confirm. After an interruption, repeat this with the same values."
)
_ACCESS_NOTE = "The node that runs the command needs root access to the others, through ssh or a pairing."


def iter_setting_actions(clone: ReplicaStatus, values: Values) -> Iterator[Action]:
    """Yield the actions that show and change the settings of a database."""
    label, name, value = (
        clone.service.removeprefix("service:"),
        values.get("setting", ""),
        values.get("value", ""),
    )
    yield Action(
        key="database-settings",
        name=clone.service,
        verb="Show PostgreSQL settings",
        title=f"Show the settings of {label} and their history",
        arguments=("standfast", "replica", "settings", f"--service={label}"),
        node=clone.primary or "",
        notes=(_ACCESS_NOTE,),
    )
    if clone.primary:
        change = ("--", f"{name}={value}") if value else (f"--reset={name}",)
        yield Action(
            key="database-set",
            name=clone.service,
            verb="Change PostgreSQL setting",
            title=f"Change a setting of {label}",
            arguments=("standfast", "replica", "set", f"--service={label}", *change),
            node=clone.primary,
            fields=(
                ActionField(name="setting", label="Setting", hint="work_mem", is_required=True),
                ActionField(
                    name="value", label="Value, or empty to reset it", hint="64MB", is_free_text=True
                ),
            ),
            notes=("The servers are reloaded, but not restarted.", _ACCESS_NOTE),
            has_slow_checks=True,
        )


def iter_replacement_actions(status: Status, clone: ReplicaStatus, values: Values) -> Iterator[Action]:
    """Yield the actions that apply to a database in its current state."""
    entered, journal = defaultdict(str, values), find_journal(status, clone)
    label, nodes = clone.service.removeprefix("service:"), {copy.node: copy.node for copy in clone.copies}

    def build(
        verb: str, button: str, title: str, acknowledgement: str, *fields: ActionField, note: str
    ) -> Action:
        words = [entered[field.name] for field in fields if field.name == "source"]
        words += [
            "--clone" if field.name == "clone" else f"--{field.name}={entered[field.name]}"
            for field in fields
            if entered[field.name] and field.name != "source"
        ]
        words += [
            f"--{field.name}="
            for field in fields
            if field.is_required and not field.choices and not entered[field.name]
        ]
        return Action(
            key=verb,
            name=clone.service,
            verb=button,
            title=title,
            arguments=("standfast", "replica", verb, clone.service, *words, "--yes"),
            node=clone.primary or "",
            fields=fields,
            notes=(note, _ACCESS_NOTE),
            acknowledgement=acknowledgement,
            is_grave=True,
            has_slow_checks=verb in ("restore", "upgrade"),
        )

    yield build(
        "restore",
        "Restore",
        f"Restore {label} from a backup",
        f"I understand that {label} loses every write after the target",
        ActionField(
            name="command",
            label="Command that restores a backup into %p",
            hint="pgbackrest --stanza=main --pg1-path=%p %t --target-timeline=current restore",
            is_required=True,
        ),
        ActionField(name="restore-command", label="Command that fetches WAL", hint="cp /srv/wal/%f %p"),
        ActionField(name="target-time", label="Target time", hint="2026-03-01 14:02:00+01"),
        ActionField(name="target-name", label="Target restore point"),
        ActionField(name="target-lsn", label="Target WAL position", hint="0/3000060"),
        ActionField(name="target-timeline", label="Timeline, if not the primary's"),
        *(
            ()
            if clone.primary
            else (ActionField(name="node", label="Node", choices={"": "The last primary's"} | nodes),)
        ),
        note=_KEPT_NOTE,
    )
    if clone.primary or journal:
        yield build(
            "upgrade",
            "Upgrade",
            f"Upgrade {label} to a later major version",
            f"I understand that {label} stops while its files are copied",
            ActionField(
                name="bindir",
                label="Programs of the new version",
                hint="/usr/lib/postgresql/18/bin",
                is_required=True,
            ),
            ActionField(name="directory", label="New data directory"),
            ActionField(name="jobs", label="Parallel jobs", hint="1"),
            ActionField(name="clone", label="Files", choices={"": "Copy", "yes": "Clone (needs reflinks)"}),
            note=_KEPT_NOTE,
        )
    if not clone.primary:
        yield build(
            "declare",
            "Declare data",
            f"Make the data on one node the database {label}",
            f"I accept the loss of every write that {entered['source']} lacks",
            ActionField(name="source", label="Node", choices=nodes, is_required=True),
            note="Use this for data that you restored or upgraded by hand, while the service is disabled.",
        )
    if journal is None:
        return
    kind = journal.kind
    if journal.is_finished:
        acknowledgement = f"Delete the data from before the {kind}"
        yield build(
            "confirm",
            f"Confirm {kind}",
            f"Confirm the {kind} of {label}",
            acknowledgement,
            note="This cannot be undone.",
        )
    is_final = journal.is_confirmed or (
        journal.is_finished and kind in (ReplacementKind.DECLARE, ReplacementKind.REVERT)
    )
    if not is_final:
        what = journal.earlier.kind if kind is ReplacementKind.REVERT and journal.earlier else kind
        acknowledgement = f"I understand that {label} loses every write since the {what}"
        yield build(
            "revert", f"Revert {what}", f"Revert the {what} of {label}", acknowledgement, note=_KEPT_NOTE
        )
