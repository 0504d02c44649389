"""The actions that change the role of a site: follow an upstream, or promote a standby cluster. Pure."""

from collections.abc import Iterator

from standfast.console.pages.actions.action import Action, ActionField, Values
from standfast.wire.control.replicas import ReplicaStatus

_LOSS = ActionField(
    name="loss", label="If writes could be lost", choices={"": "Refuse", "accept": "Accept the loss"}
)


def iter_site_actions(clone: ReplicaStatus, values: Values) -> Iterator[Action]:
    """Yield the actions for the present role of a replicated PostgreSQL database."""
    label = clone.service.removeprefix("service:")
    options = ("--force", "--yes") if values.get("loss") == "accept" else ("--yes",)
    port = (f"--upstream-port={values['port']}",) if values.get("port") else ()
    if clone.upstream:
        yield Action(
            key="promote-site",
            name=clone.service,
            verb="Promote site",
            title=f"Make the standby cluster {label} the active site",
            arguments=("standfast", "replica", "promote", label, "--site", *options),
            fields=(_LOSS,),
            notes=("For a planned switch, first let the other site follow this one.",),
            is_grave=True,
            has_slow_checks=True,
        )
    yield Action(
        key="follow",
        name=clone.service,
        verb="Change upstream" if clone.upstream else "Follow another site",
        title=f"Make {label} a standby cluster of another site",
        arguments=(
            "standfast",
            "replica",
            "follow",
            label,
            f"--upstream={values.get('upstream', '')}",
            *port,
            *options,
        ),
        fields=(
            ActionField(
                name="upstream",
                label="Nodes of the other site",
                hint="east1,east2,east3",
                is_required=True,
                is_free_text=True,
            ),
            ActionField(name="port", label="Their port, if it differs", hint="5432"),
            _LOSS,
        ),
        notes=("This site then accepts no writes.",),
        is_grave=True,
        has_slow_checks=True,
    )
